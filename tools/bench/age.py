"""What routine requests cost in a young and an old cluster. The clusters run at the same time and take turns.

Each round changes the document before it reads, so the response cache does not apply. /v1/status and /v1/usage grow
with the evaluations of removed flags, which they report for a day. This needs libfaketime.
"""

import json
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPResponse
from pathlib import Path

from tests.drills.scenes.clock import clock_skip_reason
from tools.bench.aged_cluster import AgedCluster
from tools.bench.documents import TEAM_COUNT
from tools.bench.main_job import patch_stream, read_until
from tools.bench.tables import table

AGES = (1, 10)
PAUSE_S = 0.1  # before each write, so that no rate limit applies
READS = (
    "/readyz",
    "/v1/value.json",
    "/v1/fleet",
    "/v1/status",
    "/metrics",
    "/v1/usage",
    "/v1/page/usage",
    "/v1/page/keys?since=",
)


def age(directory: Path, *, quick: bool) -> str:
    """Routine requests in a cluster at 1 and 10 times its age; needs libfaketime."""
    if reason := clock_skip_reason():
        raise RuntimeError(reason)
    with ExitStack() as stack:
        clusters = [AgedCluster(stack, directory / str(each), each) for each in AGES]
        for cluster in clusters:
            cluster.add_programs()
        young, old = median_costs_ms(clusters, range(5 if quick else 41))
    rows = [(label, young[label], old[label], old[label] / young[label]) for label in young]
    return table(("A cluster with a history, CPU ms", *(f"Age {each}" for each in AGES), "Ratio"), rows)


def median_costs_ms(clusters: Sequence[AgedCluster], rounds: range) -> list[dict[str, float]]:
    """Return what each kind of request costs in each cluster, on all its nodes together."""
    samples_s: list[dict[str, list[float]]] = [defaultdict(list) for _ in clusters]
    with ExitStack() as stack:
        streams = [patch_stream(stack.enter_context(closing(cluster.servers[1].connect()))) for cluster in clusters]
        for number in rounds:
            for cluster, stream, costs_s in zip(clusters, streams, samples_s, strict=True):
                for label, request in _round(cluster, stream, number):
                    before_s = _cpu_s(cluster)
                    request()
                    costs_s[label].append(_cpu_s(cluster) - before_s)
    return [{label: 1000 * statistics.median(each) for label, each in costs_s.items()} for costs_s in samples_s]


def _round(cluster: AgedCluster, stream: HTTPResponse, number: int) -> Iterator[tuple[str, partial[object]]]:
    """Yield the requests to measure. The reads follow writes and an exit, so no cache of a whole result helps them."""
    name = f"checkout_step_{number * TEAM_COUNT:04}"
    for label, flag in (("a switch", {"enabled": False}), ("a removal", None)):
        time.sleep(PAUSE_S)
        yield f"{label}, until a watcher receives it", partial(_deliver, cluster, stream, name, flag)
    cluster.run_programs("application00", 1)
    time.sleep(PAUSE_S)
    for path in READS:
        yield f"`GET {path}`", partial(cluster.servers[0].request, "GET", path)


def _deliver(cluster: AgedCluster, stream: HTTPResponse, name: str, flag: object) -> None:
    cluster.servers[0].request("PATCH", "/v1/value", json.dumps({"team00": {name: flag}}).encode())
    read_until(stream, name)


def _cpu_s(cluster: AgedCluster) -> float:
    return sum(server.cpu_s() for server in cluster.servers)
