"""The cost of checking a flag in our Python client, and in the Python SDKs of other products if installed."""

import json
import logging
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import onevalue
from tests.lab.http_client import HTTP_PORT
from tools.bench.processes import addresses, cluster
from tools.bench.tables import table

PERCENT = 25
SPLIT = {"green": PERCENT, "control": 100 - PERCENT}
ROUNDS = 15

ATTRIBUTES = {"plan": "pro", "country": "DE", "app": "2.11.0"}  # these meet all three conditions
RULE = {"plan": ["pro", "team"], "country": "DE", "app": {"version_at_least": "2.10.0"}, "percent": PERCENT}


class Row(NamedTuple):
    """A kind of flag, and the share of users who get it."""

    title: str
    percent: int


ROWS = (
    Row("a switch", 100),
    Row("a percentage", PERCENT),
    Row("three conditions and a percentage", PERCENT),
    Row("a percentage with a parent", PERCENT),
    Row("a variant of an experiment", PERCENT),
)

Check = Callable[[str], bool]
Checks = Iterator[tuple[Check, ...]]
"""Yields a check for each of the ROWS."""


@contextmanager
def ours(nodes: onevalue.Nodes) -> Checks:
    flags = nodes.watch()
    yield (
        lambda user: flags.enabled("shop.switch", user=user),
        lambda user: flags.enabled("shop.nav", user=user),
        lambda user: flags.enabled("shop.ruled", user=user, plan="pro", country="DE", app="2.11.0"),
        lambda user: flags.enabled("shop.child", user=user),
        lambda user: flags.variant("shop.button", user=user) == "green",
    )
    flags.stop()


@contextmanager
def launchdarkly(directory: Path) -> Checks:
    from ldclient import Config, Context, LDClient  # noqa: PLC0415  # optional
    from ldclient.integrations import Files  # noqa: PLC0415

    shares = [{"variation": 0, "weight": 1000 * PERCENT}, {"variation": 1, "weight": 1000 * (100 - PERCENT)}]
    flag = {"key": "nav", "version": 1, "on": True, "salt": "s", "variations": [True, False], "offVariation": 1}
    clauses = [
        {"attribute": "plan", "op": "in", "values": ["pro", "team"]},
        {"attribute": "country", "op": "in", "values": ["DE"]},
        {"attribute": "app", "op": "semVerLessThan", "values": ["2.10.0"], "negate": True},
    ]
    rollout = {"rollout": {"variations": shares}}
    ruled = {**flag, "key": "ruled", "rules": [{"clauses": clauses, **rollout}], "fallthrough": {"variation": 1}}
    path = directory / "launchdarkly.json"
    switch = {**flag, "key": "switch", "fallthrough": {"variation": 0}}
    nav = {**flag, "fallthrough": rollout}
    child = {**nav, "key": "child", "prerequisites": [{"key": "switch", "variation": 0}]}
    button = {**nav, "key": "button", "variations": ["green", "control"]}
    path.write_text(json.dumps({"flags": {each["key"]: each for each in (switch, nav, ruled, child, button)}}))
    source = Files.new_data_source(paths=[str(path)])
    with LDClient(Config("none", update_processor_class=source, send_events=False, diagnostic_opt_out=True)) as client:
        yield (
            lambda user: client.variation("switch", Context.create(user), False),
            lambda user: client.variation("nav", Context.create(user), False),
            lambda user: client.variation("ruled", Context("user", user, attributes=ATTRIBUTES), False),
            lambda user: client.variation("child", Context.create(user), False),
            lambda user: client.variation("button", Context.create(user), "off") == "green",
        )


@contextmanager
def unleash(directory: Path) -> Checks:
    from UnleashClient import UnleashClient  # noqa: PLC0415  # optional
    from UnleashClient.cache import FileCache  # noqa: PLC0415

    parameters = {"rollout": str(PERCENT), "stickiness": "userId", "groupId": "nav"}
    strategy = {"name": "flexibleRollout", "parameters": parameters}
    constraints = [
        {"contextName": "plan", "operator": "IN", "values": ["pro", "team"]},
        {"contextName": "country", "operator": "IN", "values": ["DE"]},
        {"contextName": "app", "operator": "SEMVER_LT", "value": "2.10.0", "inverted": True},
    ]
    flag = {"name": "nav", "enabled": True, "strategies": [strategy]}
    ruled = {"name": "ruled", "enabled": True, "strategies": [{**strategy, "constraints": constraints}]}
    switch = {"name": "switch", "enabled": True, "strategies": [{"name": "default"}]}
    child = {**flag, "name": "child", "dependencies": [{"feature": "switch"}]}
    variants = [{"name": name, "weight": 10 * weight, "stickiness": "userId"} for name, weight in SPLIT.items()]
    button = {**switch, "name": "button", "variants": variants}
    cache = FileCache("bench", directory=str(directory))
    cache.bootstrap_from_dict({"version": 1, "features": [switch, flag, ruled, child, button]})
    url = f"http://{addresses(1)[0]}"  # never contacted, since the client is not started
    client = UnleashClient(url, "bench", cache=cache, disable_metrics=True, disable_registration=True)
    yield (
        lambda user: client.is_enabled("switch", {"userId": user}),
        lambda user: client.is_enabled("nav", {"userId": user}),
        lambda user: client.is_enabled("ruled", {"userId": user, "properties": ATTRIBUTES}),
        lambda user: client.is_enabled("child", {"userId": user}),
        lambda user: client.get_variant("button", {"userId": user})["name"] == "green",
    )


@contextmanager
def growthbook(_directory: Path) -> Checks:
    from growthbook import GrowthBook  # noqa: PLC0415  # optional

    rule = {"force": True, "coverage": PERCENT / 100, "hashAttribute": "id"}
    condition = {"plan": {"$in": ["pro", "team"]}, "country": "DE", "app": {"$vgte": "2.10.0"}}
    ruled = {"defaultValue": False, "rules": [{**rule, "condition": condition}]}
    nav = {"defaultValue": False, "rules": [rule]}
    parent = {"id": "switch", "condition": {"value": True}, "gate": True}
    child = {"defaultValue": False, "rules": [{**rule, "parentConditions": [parent]}]}
    experiment = {"variations": [*SPLIT], "weights": [weight / 100 for weight in SPLIT.values()]}
    button = {"defaultValue": "off", "rules": [experiment]}
    features = {"switch": {"defaultValue": True}, "nav": nav, "ruled": ruled, "child": child, "button": button}
    client = GrowthBook(features=features)

    def check_percentage(user: str) -> bool:
        client.set_attributes({"id": user})
        return client.is_on("nav")

    def check_rule(user: str) -> bool:
        client.set_attributes({"id": user, **ATTRIBUTES})
        return client.is_on("ruled")

    def check_child(user: str) -> bool:
        client.set_attributes({"id": user})
        return client.is_on("child")

    def check_variant(user: str) -> bool:
        client.set_attributes({"id": user})
        return client.get_feature_value("button", "off") == "green"

    yield lambda _user: client.is_on("switch"), check_percentage, check_rule, check_child, check_variant
    client.destroy()


PEERS = {"LaunchDarkly": launchdarkly, "Unleash": unleash, "GrowthBook": growthbook}


def checks(directory: Path, *, quick: bool) -> str:
    """One check of a flag in a Python program."""
    users = [f"user-{number}" for number in range(1_000 if quick else 20_000)]
    logging.disable(logging.WARNING)
    with ExitStack() as stack:
        [node] = stack.enter_context(cluster(1, directory))
        url = f"{node.host}:{HTTP_PORT}"
        nav = {"enabled": True, "enabled_for": {"percent": PERCENT}}
        ruled = {**nav, "enabled_for": {"rules": {"r": RULE}}}
        child = {**nav, "disabled_for": {"$without": ["shop.switch"]}}
        button = {"enabled": True, "enabled_for": {"percent": 100}, "split": SPLIT}
        flags = {"switch": True, "nav": nav, "ruled": ruled, "child": child, "button": button}
        onevalue.Nodes([url]).set({"shop": flags})
        clients = {"OneValue": stack.enter_context(ours(onevalue.Nodes([url])))}
        for name, start in PEERS.items():
            with suppress(ModuleNotFoundError):
                clients[name] = stack.enter_context(start(directory))
        rows = []
        for index, row in enumerate(ROWS):
            rounds = _rounds(row, {name: client[index] for name, client in clients.items()}, users, quick=quick)
            rows.append(_cells(row, rounds))
    return table(["CPU microseconds", "OneValue", *PEERS, "Ratio"], rows)


def _rounds(row: Row, clients: dict[str, Check], users: list[str], *, quick: bool) -> list[dict[str, float]]:
    def measure() -> dict[str, float]:
        return {name: _cost_us(name, check, users, row.percent) for name, check in clients.items()}

    return [measure() for _ in range(1 if quick else ROUNDS)]


def _cells(row: Row, rounds: list[dict[str, float]]) -> list[object]:
    costs = {name: statistics.median(one_round[name] for one_round in rounds) for name in rounds[0]}
    cheapest = min((cost for name, cost in costs.items() if name in PEERS), default=None)
    to_peer = cheapest and f"{costs['OneValue'] / cheapest:.2f} of the cheapest peer"
    return [row.title, *map(costs.get, ("OneValue", *PEERS)), to_peer]


def _cost_us(name: str, check: Check, users: list[str], percent: int) -> float:
    began_s = time.process_time()
    share = 100 * sum(map(check, users)) / len(users)
    spent_s = time.process_time() - began_s
    if abs(share - percent) > 5:
        raise RuntimeError(f"{name} selected {share:.0f}% of the users instead of {percent}%")
    return 1e6 * spent_s / len(users)
