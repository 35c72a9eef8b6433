"""The cost of one percentage check in our Python client, and in the Python SDKs of other products if installed."""

import json
import logging
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import onevalue
from tests.lab.http_client import HTTP_PORT
from tools.bench.processes import addresses, cluster
from tools.bench.tables import table

PERCENT = 25
ROUNDS = 7

Check = Callable[[str], bool]


@contextmanager
def ours(directory: Path) -> Iterator[Check]:
    with cluster(1, directory) as (node,):
        nodes = onevalue.Nodes([f"{node.host}:{HTTP_PORT}"])
        nodes.set({"shop": {"nav": {"enabled": True, "enabled_for": {"percent": PERCENT}}}})
        flags = nodes.watch()
        yield lambda user: flags.enabled("shop.nav", user=user)
        flags.stop()


@contextmanager
def launchdarkly(directory: Path) -> Iterator[Check]:
    from ldclient import Config, Context, LDClient  # noqa: PLC0415  # optional
    from ldclient.integrations import Files  # noqa: PLC0415

    shares = [{"variation": 0, "weight": 1000 * PERCENT}, {"variation": 1, "weight": 1000 * (100 - PERCENT)}]
    flag = {"key": "nav", "version": 1, "on": True, "salt": "s", "variations": [True, False], "offVariation": 1}
    path = directory / "launchdarkly.json"
    path.write_text(json.dumps({"flags": {"nav": {**flag, "fallthrough": {"rollout": {"variations": shares}}}}}))
    source = Files.new_data_source(paths=[str(path)])
    with LDClient(Config("none", update_processor_class=source, send_events=False, diagnostic_opt_out=True)) as client:
        yield lambda user: client.variation("nav", Context.create(user), False)


@contextmanager
def unleash(directory: Path) -> Iterator[Check]:
    from UnleashClient import UnleashClient  # noqa: PLC0415  # optional
    from UnleashClient.cache import FileCache  # noqa: PLC0415

    parameters = {"rollout": str(PERCENT), "stickiness": "userId", "groupId": "nav"}
    flag = {"name": "nav", "enabled": True, "strategies": [{"name": "flexibleRollout", "parameters": parameters}]}
    cache = FileCache("bench", directory=str(directory))
    cache.bootstrap_from_dict({"version": 1, "features": [flag]})
    url = f"http://{addresses(1)[0]}"  # never contacted, since the client is not started
    client = UnleashClient(url, "bench", cache=cache, disable_metrics=True, disable_registration=True)
    yield lambda user: client.is_enabled("nav", {"userId": user})


@contextmanager
def growthbook(_directory: Path) -> Iterator[Check]:
    from growthbook import GrowthBook  # noqa: PLC0415  # optional

    rule = {"force": True, "coverage": PERCENT / 100, "hashAttribute": "id"}
    client = GrowthBook(features={"nav": {"defaultValue": False, "rules": [rule]}})

    def check(user: str) -> bool:
        client.set_attributes({"id": user})
        return client.is_on("nav")

    yield check
    client.destroy()


CLIENTS = {"OneValue": ours, "LaunchDarkly": launchdarkly, "Unleash": unleash, "GrowthBook": growthbook}


def checks(directory: Path, *, quick: bool) -> str:
    """One percentage check in a Python program."""
    users = [f"user-{number}" for number in range(1_000 if quick else 20_000)]
    logging.disable(logging.WARNING)
    with ExitStack() as stack:
        clients = {}
        for name, start in CLIENTS.items():
            try:
                clients[name] = stack.enter_context(start(directory))
            except ModuleNotFoundError:
                continue
        rounds = [{name: _cost_us(name, check, users) for name, check in clients.items()} for _ in range(ROUNDS)]
    costs = {name: statistics.median(one_round[name] for one_round in rounds) for name in clients}
    cheapest = min((cost for name, cost in costs.items() if name != "OneValue"), default=None)
    ratio = cheapest and f"{costs['OneValue'] / cheapest:.2f} of the cheapest"
    return table(["CPU microseconds", *CLIENTS, "Ratio"], [["a percentage check", *map(costs.get, CLIENTS), ratio]])


def _cost_us(name: str, check: Check, users: list[str]) -> float:
    began_s = time.process_time()
    share = 100 * sum(map(check, users)) / len(users)
    spent_s = time.process_time() - began_s
    if abs(share - PERCENT) > 5:
        raise RuntimeError(f"{name} selected {share:.0f}% of the users instead of {PERCENT}%")
    return 1e6 * spent_s / len(users)
