"""The cost of checking a flag in our Python client, and in the Python SDKs of other products if installed."""

import json
import logging
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import onevalue
from tests.lab.http_client import HTTP_PORT
from tests.lab.releases import PREVIOUS, VERSIONS, module_of
from tools.bench.processes import addresses, cluster
from tools.bench.tables import table

PERCENT = 25
ROUNDS = 7

ATTRIBUTES = {"plan": "pro", "country": "DE", "app": "2.11.0"}  # these meet all three conditions
RULE = {"plan": ["pro", "team"], "country": "DE", "app": {"version_at_least": "2.10.0"}, "percent": PERCENT}
ROWS = ("a percentage check", "three conditions and a percentage")
OLDER = f"OneValue {VERSIONS[PREVIOUS]}"

Check = Callable[[str], bool]
Checks = Iterator[tuple[Check, ...]]
"""Yields a check for each of the ROWS that a client can evaluate."""


@contextmanager
def ours(url: str) -> Checks:
    flags = onevalue.Nodes([url]).watch()
    yield (
        lambda user: flags.enabled("shop.nav", user=user),
        lambda user: flags.enabled("shop.ruled", user=user, plan="pro", country="DE", app="2.11.0"),
    )
    flags.stop()


@contextmanager
def previous_release(url: str) -> Checks:
    flags = module_of(PREVIOUS, "client.nodes").Nodes([url]).watch()
    yield (lambda user: flags.enabled("shop.nav", user=user),)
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
    path.write_text(json.dumps({"flags": {"nav": {**flag, "fallthrough": rollout}, "ruled": ruled}}))
    source = Files.new_data_source(paths=[str(path)])
    with LDClient(Config("none", update_processor_class=source, send_events=False, diagnostic_opt_out=True)) as client:
        yield (
            lambda user: client.variation("nav", Context.create(user), False),
            lambda user: client.variation("ruled", Context("user", user, attributes=ATTRIBUTES), False),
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
    cache = FileCache("bench", directory=str(directory))
    cache.bootstrap_from_dict({"version": 1, "features": [flag, ruled]})
    url = f"http://{addresses(1)[0]}"  # never contacted, since the client is not started
    client = UnleashClient(url, "bench", cache=cache, disable_metrics=True, disable_registration=True)
    yield (
        lambda user: client.is_enabled("nav", {"userId": user}),
        lambda user: client.is_enabled("ruled", {"userId": user, "properties": ATTRIBUTES}),
    )


@contextmanager
def growthbook(_directory: Path) -> Checks:
    from growthbook import GrowthBook  # noqa: PLC0415  # optional

    rule = {"force": True, "coverage": PERCENT / 100, "hashAttribute": "id"}
    condition = {"plan": {"$in": ["pro", "team"]}, "country": "DE", "app": {"$vgte": "2.10.0"}}
    ruled = {"defaultValue": False, "rules": [{**rule, "condition": condition}]}
    client = GrowthBook(features={"nav": {"defaultValue": False, "rules": [rule]}, "ruled": ruled})

    def check_percentage(user: str) -> bool:
        client.set_attributes({"id": user})
        return client.is_on("nav")

    def check_rule(user: str) -> bool:
        client.set_attributes({"id": user, **ATTRIBUTES})
        return client.is_on("ruled")

    yield check_percentage, check_rule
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
        onevalue.Nodes([url]).set({"shop": {"nav": nav, "ruled": {**nav, "enabled_for": {"rules": {"r": RULE}}}}})
        clients = {"OneValue": stack.enter_context(ours(url)), OLDER: stack.enter_context(previous_release(url))}
        for name, start in PEERS.items():
            with suppress(ModuleNotFoundError):
                clients[name] = stack.enter_context(start(directory))
        rows = []
        for index, title in enumerate(ROWS):
            able = {name: client[index] for name, client in clients.items() if index < len(client)}
            rows.append([title, *_cells(able, users)])
    return table(["CPU microseconds", "OneValue", OLDER, *PEERS, "Ratio"], rows)


def _cells(clients: dict[str, Check], users: list[str]) -> list[object]:
    rounds = [{name: _cost_us(name, check, users) for name, check in clients.items()} for _ in range(ROUNDS)]
    costs = {name: statistics.median(one_round[name] for one_round in rounds) for name in clients}
    cheapest = min((cost for name, cost in costs.items() if name in PEERS), default=None)
    ratio = cheapest and f"{costs['OneValue'] / cheapest:.2f} of the cheapest peer"
    return [*map(costs.get, ("OneValue", OLDER, *PEERS)), ratio]


def _cost_us(name: str, check: Check, users: list[str]) -> float:
    began_s = time.process_time()
    share = 100 * sum(map(check, users)) / len(users)
    spent_s = time.process_time() - began_s
    if abs(share - PERCENT) > 5:
        raise RuntimeError(f"{name} selected {share:.0f}% of the users instead of {PERCENT}%")
    return 1e6 * spent_s / len(users)
