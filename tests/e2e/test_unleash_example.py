"""Compare the result of examples/unleash/convert.py with Unleash's Python SDK, for generated flags and users."""

import json
import subprocess
import sys
from copy import deepcopy
from pathlib import Path
from random import Random

import pytest
from ruamel.yaml import YAML
from UnleashClient import UnleashClient
from UnleashClient.cache import FileCache

import onevalue
from tools.loopback import refusing_port

EXAMPLE = Path(__file__).parents[2] / "examples" / "unleash"
FIELDS = {
    "userId": ["ann", "Ann", "bob", "007", "7", "1e3", "1000", "zoë"],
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
        "groupId": "group",
    }
    parameters = {
        "default": {},
        "flexibleRollout": rollout,
        "userWithId": {"userIds": ", ".join(random.sample(FIELDS["userId"], 3))},
        "gradualRolloutUserId": {"percentage": "100", "groupId": "group"},
        "custom": {},
    }
    [name] = random.choices(list(parameters), [6, 10, 2, 1, 1])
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


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(1, 5))])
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
