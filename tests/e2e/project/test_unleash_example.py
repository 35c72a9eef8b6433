"""Compare the result of examples/unleash/convert.py with Unleash's Python SDK, for generated flags and users."""

import json
import re
import subprocess
import sys
from copy import deepcopy
from pathlib import Path
from random import Random

import pytest
import pytest_twisted
from ruamel.yaml import YAML
from UnleashClient import UnleashClient
from UnleashClient.cache import FileCache

import onevalue
from tests.lab.command_process import printed
from tests.support.seeds import seeds
from tools.loopback import refusing_port

EXAMPLE = Path(__file__).parents[3] / "examples" / "unleash"
GUIDE = EXAMPLE / "README.md"
FIELDS = {
    "userId": ["ann", "Ann", "bob", "007", "7", "1e3", "1000", "zoë"],
    "sessionId": ["s1", "s2", "s3"],
    "remoteAddress": ["192.0.2.1", "192.0.2.2", "192.0.2.3"],
    "country": ["DE", "de", "NO", "US"],
    "email": ["ann@shop.example", "BOB@SHOP.EXAMPLE", "ann@other.example"],
    "seats": [-1, 0, 4, 5, "5", 5.5, 6, "many"],
    "app": ["2.9.0", "2.10.0", "2.10.0-rc.1", "2.10", "v3.0.0"],
}
MALFORMED = [
    {"operator": "NUM_GT", "value": "many"},
    {"operator": "DATE_AFTER", "value": "soon"},
    {"operator": "STR_ENDS_WITH", "values": []},
    {"operator": "IN", "values": ["corp\\"]},
    {"operator": "UNKNOWN", "values": ["ann"]},
]


def random_constraint(random):
    name = random.choice(list(FIELDS))
    constraint = {"contextName": name, "inverted": random.random() < 0.2, "caseInsensitive": random.random() < 0.2}
    if random.random() < 0.05:
        return constraint | random.choice(MALFORMED)
    if name == "seats":
        operator = random.choice(["NUM_EQ", "NUM_GT", "NUM_GTE", "NUM_LT", "NUM_LTE"])
        return constraint | {"operator": operator, "value": random.choice(["0", "5", "5.5"])}
    if name == "app":
        return constraint | {"operator": random.choice(["SEMVER_EQ", "SEMVER_GT", "SEMVER_LT"]), "value": "2.10.0"}
    if name == "email":
        operator = random.choice(["STR_STARTS_WITH", "STR_ENDS_WITH", "STR_CONTAINS"])
        return constraint | {"operator": operator, "values": ["ann", "@shop.example"]}
    values = random.sample(FIELDS[name], random.choice([0, 1, 2, 2, 3, 3]))
    return constraint | {"operator": random.choice(["IN", "IN", "NOT_IN"]), "values": values}


def random_strategy(random):
    rollout = {
        "rollout": random.choice(["0", "30", "100", "100"]),
        "stickiness": random.choice(["default", "userId", "country", "random"]),
        "groupId": f"group-{random.randrange(200)}",
    }
    parameters = {
        "default": {},
        "flexibleRollout": rollout,
        "userWithId": {"userIds": ", ".join(random.sample(FIELDS["userId"], 3))},
        "gradualRolloutUserId": {"percentage": "100", "groupId": "group"},
        "gradualRolloutSessionId": {"percentage": "100", "groupId": "group"},
        "gradualRolloutRandom": {"percentage": "100"},
        "remoteAddress": {"IPs": "192.0.2.1, 192.0.2.3"},
        "custom": {},
    }
    [name] = random.choices(list(parameters), [6, 10, 2, 1, 1, 1, 1, 1])
    return {
        "name": name,
        "parameters": parameters[name],
        "constraints": [random_constraint(random) for _ in range(random.choice([0, 0, 1, 1, 2]))],
        "segments": random.sample(range(21), random.choice([0, 0, 0, 1, 2])),  # the last is not defined
    }


def random_export(random):
    features = []
    for number in range(400):
        feature = {"name": f"flag-{number}", "project": "shop", "enabled": random.random() < 0.9}
        feature["strategies"] = [random_strategy(random) for _ in range(random.choice([0, 1, 1, 1, 2, 3]))]
        if random.random() < 0.05:
            feature["dependencies"] = [{"feature": "flag-0"}]
        features.append(feature)
    segments = [{"id": number, "constraints": [random_constraint(random)]} for number in range(20)]
    return {"version": 2, "features": features, "segments": segments}


def run_script(export, directory):
    path = directory / "unleash.json"
    path.write_text(json.dumps(export))
    command = [sys.executable, EXAMPLE / "convert.py", path]
    return subprocess.run(command, capture_output=True, encoding="utf-8", check=False)


def convert(export, directory):
    done = run_script(export, directory)
    assert done.returncode == 0, done.stderr
    return onevalue.FixedFlags(YAML(typ="safe", pure=True).load(done.stdout)), done.stderr


def sdk_with_full_rollouts(export, directory):
    """The hashes differ, so a partial rollout may select any of the users who meet its constraints."""
    export = deepcopy(export)
    for feature in export["features"]:
        for strategy in feature["strategies"]:
            if strategy["parameters"].get("rollout") == "30":
                strategy["parameters"]["rollout"] = "100"
    cache = FileCache("test", directory=str(directory))
    cache.bootstrap_from_dict(export)
    url = f"http://127.0.0.1:{refusing_port()}"  # never contacted, since the client is not started
    return UnleashClient(url, directory.name, cache=cache, disable_metrics=True, disable_registration=True)


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(2))
def test_no_flag_widens_and_each_that_narrows_is_listed(seed, tmp_path):
    random = Random(seed)
    export = random_export(random)
    flags, notes = convert(export, tmp_path)
    sdk = sdk_with_full_rollouts(export, tmp_path)
    listed = {line.partition(":")[0] for line in notes.splitlines() if "programs must pass" not in line}
    assert len(export["features"]) - len(listed) >= 100  # these must agree for every user
    for _ in range(50):
        context = {name: random.choice(values) for name, values in FIELDS.items() if random.random() < 0.8}
        for feature in export["features"]:
            name = f"shop.{feature['name']}"
            theirs = sdk.is_enabled(feature["name"], dict(context))
            ours = flags.enabled(name, user=context.get("userId"), default=True, **context)
            if ours or name not in listed:
                assert ours == theirs, f"{context} {feature}"


@pytest.fixture
def sample():
    return json.loads((EXAMPLE / "sample.json").read_bytes())


def test_not_in_does_not_veto_other_strategies(sample, tmp_path):
    flags, _ = convert(sample, tmp_path)
    assert flags.enabled("shop.wallet", user="ann", country="US")


def test_a_partial_percentage_keeps_its_share_and_is_listed(sample, tmp_path):
    flags, notes = convert(sample, tmp_path)
    assert 200 < sum(flags.enabled("shop.wallet", user=user, country="DE") for user in range(1000)) < 300
    assert "shop.wallet: strategy 2: partial: 25%" in notes


def as_tables(export):
    tables = {"features": [], "featureStrategies": [], "featureEnvironments": [], "segments": export["segments"]}
    for feature in deepcopy(export["features"]):
        key = {"featureName": feature["name"], "environment": "production"}
        tables["featureStrategies"] += [strategy | key for strategy in feature.pop("strategies")]
        tables["featureEnvironments"].append({"enabled": feature.pop("enabled"), **key})
        tables["features"].append(feature)
    return tables


def test_both_formats_give_the_same_flags(sample, tmp_path):
    from_api, _ = convert(sample, tmp_path)
    from_tables, _ = convert(as_tables(sample), tmp_path)
    assert from_tables.value == from_api.value


def test_a_flag_without_enabled_is_off_as_in_unleash(sample, tmp_path):
    del sample["features"][0]["enabled"]
    sample["features"].append({"name": "bare"})
    flags, notes = convert(sample, tmp_path)
    assert not flags.enabled("shop.checkout", default=True)
    assert not flags.enabled("default.bare", default=True)
    assert flags.enabled("shop.wallet", user="ann")
    assert "shop.checkout: off: " in notes


def test_so_is_one_from_the_export_button(sample, tmp_path):
    tables = as_tables(deepcopy(sample))
    del tables["featureEnvironments"][0]["enabled"]
    del sample["features"][0]["enabled"]
    assert convert(tables, tmp_path)[0].value == convert(sample, tmp_path)[0].value


def test_strings_stay_strings_in_each_version_of_yaml(tmp_path):
    users = ["NO", "on", "y", "null", "True", "1e3", "0x1F", "012", "~", "a: b", "x ", "<<", "Grüße", "two\nlines"]
    done = run_script(export_of(a=[constrained(("userId", "IN", users))]), tmp_path)
    for version in ("1.1", "1.2"):
        document = YAML(typ="safe", pure=True).load(f"%YAML {version}\n---\n{done.stdout}")
        assert document["default"]["a"]["enabled_for"]["rules"]["strategy_1"]["users"] == users


def test_a_segment_that_is_only_named_admits_nobody(sample, tmp_path):
    del sample["segments"][0]["constraints"]
    flags, notes = convert(as_tables(sample), tmp_path)
    assert not flags.enabled("shop.wallet", user="ann", country="US")
    assert "shop.wallet: strategy 1: left out" in notes


def test_several_environments_are_refused(sample, tmp_path):
    tables = as_tables(sample)
    tables["featureEnvironments"][0]["environment"] = "development"
    done = run_script(tables, tmp_path)
    assert done.returncode == 1
    assert "several environments" in done.stderr


def export_of(**strategies):
    return {"features": [{"name": name, "enabled": True, "strategies": given} for name, given in strategies.items()]}


def rollout(percent, stickiness="default", group="launch"):
    return {"name": "flexibleRollout", "parameters": {"rollout": percent, "stickiness": stickiness, "groupId": group}}


def constrained(*constraints):
    fields = ("contextName", "operator", "values")
    return {"name": "default", "constraints": [dict(zip(fields, given, strict=True)) for given in constraints]}


def users_of(flags, name):
    return {user for user in range(2000) if flags.enabled(f"default.{name}", user=user, org=f"org-{user}")}


def test_each_field_that_unleash_supplies_gets_a_note(tmp_path):
    office = constrained(("remoteAddress", "IN", ["192.0.2.1"]))
    export = export_of(a=[rollout(100, "sessionId")], b=[rollout(30, "appName")], c=[office], d=[rollout(30)])
    _, notes = convert(export, tmp_path)
    assert "default.a: strategy 1: programs must pass sessionId" in notes
    assert "default.b: strategy 1: programs must pass appName" in notes
    assert "default.c: strategy 1: programs must pass remoteAddress" in notes
    assert "default.d: strategy 1: narrower: a check without a user" in notes


@pytest.mark.parametrize("stickiness", ["default", "org"])
def test_flags_of_one_group_select_the_same_users(stickiness, tmp_path):
    small = [rollout(30, stickiness)]
    flags, _ = convert(export_of(a=small, b=small, large=[rollout(60, stickiness)]), tmp_path)
    assert users_of(flags, "a") == users_of(flags, "b")
    assert users_of(flags, "a") < users_of(flags, "large")
    assert 520 < len(users_of(flags, "a")) < 680
    assert 1120 < len(users_of(flags, "large")) < 1280


def test_two_groups_of_one_flag_select_independently(tmp_path):
    flags, _ = convert(export_of(a=[rollout(50, group="a-b"), rollout(50, group="a.b")]), tmp_path)
    assert 1420 < len(users_of(flags, "a")) < 1580


def test_an_empty_not_in_excludes_nobody(tmp_path):
    flags, notes = convert(export_of(a=[constrained(("org", "NOT_IN", []))]), tmp_path)
    assert flags.enabled("default.a")
    assert notes == ""


def test_several_lists_of_one_field_must_all_hold(tmp_path):
    lists = [("NOT_IN", ["1"]), ("NOT_IN", ["2"]), ("IN", ["1", "2", "3", "4"]), ("IN", ["1", "2", "3", "5"])]
    flags, _ = convert(export_of(a=[constrained(*(("userId", *given) for given in lists))]), tmp_path)
    assert users_of(flags, "a") == {3}


def test_an_export_of_the_whole_state_keeps_its_segments(sample, tmp_path):
    state = as_tables(sample) | {"featureStrategySegments": []}
    for number, strategy in enumerate(state["featureStrategies"]):
        strategy.update(id=number, strategyName=strategy.pop("name"))
        for segment_id in strategy.pop("segments", []):
            state["featureStrategySegments"].append({"featureStrategyId": number, "segmentId": segment_id})
    assert convert(state, tmp_path)[0].value == convert(sample, tmp_path)[0].value


@pytest.mark.parametrize(
    ("export", "words"),
    [
        ({"features": [{"name": "nav", "strategies": []}]}, "no flag has the field 'enabled'"),
        ({"features": [{"name": "nav", "enabled": True}]}, "'nav' lacks the field 'strategies'"),
        ({"features": [{"name": "nav", "enabled": "true", "strategies": []}]}, "'nav' is malformed"),
        ({"features": []}, "no flags"),
        ({"events": []}, "delta API"),
    ],
)
def test_an_error_names_the_flag_or_the_format_and_a_remedy(export, words, tmp_path):
    done = run_script(export, tmp_path)
    assert done.returncode == 1
    assert words in done.stderr
    assert "/api/client/features" in done.stderr


def two_strategies_then_one():
    ann = constrained(("userId", "IN", ["ann"]))
    return [export_of(a=[ann, constrained(("org", "IN", ["acme"]))]), export_of(a=[ann])]


def random_edits_and_reverts():
    return [random_export(Random(seed)) for seed in (0, 1, 0, 1, 2)]


@pytest.mark.parametrize("exports", [two_strategies_then_one, random_edits_and_reverts])
@pytest_twisted.ensureDeferred
async def test_repeating_the_guide_gives_the_newer_export(exports, sandbox):
    [node] = await sandbox.cluster(1)
    await printed(node, sandbox, "set", ".other=1")
    [command] = re.findall(r"^    onevalue (apply [^&\n]*)", GUIDE.read_text(), re.MULTILINE)
    applied = "{}"
    for export in exports():
        converted = run_script(export, sandbox.directory).stdout
        (sandbox.directory / "applied.yaml").write_text(applied, "utf-8")
        (sandbox.directory / "flags.yaml").write_text(converted, "utf-8")
        await printed(node, sandbox, *command.split())
        applied = converted
        expected = YAML(typ="safe", pure=True).load(converted) | {"other": 1}
        assert json.loads(await printed(node, sandbox, "get")) == expected
