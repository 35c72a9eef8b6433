"""The CPU time of a write to many programs, against the previous release.

A shared machine's speed varies by more than the difference. So both clusters run at the same time, on the same core,
and get each write together.
"""

import multiprocessing
import os
import statistics
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from multiprocessing.synchronize import Event
from pathlib import Path

from onevalue.common.version import RELEASE
from tests.lab.releases import PREVIOUS, ROOT, VERSIONS, code_of
from tools.bench.documents import SMALL
from tools.bench.flag_delivery import FLAGD_PORT
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.sync_clients import read_for, sync_request, sync_streams
from tools.bench.tables import table

STREAMS = 10_000
HEADER = ("10,000 streams on 1 of 3 nodes", f"Release {RELEASE}", f"Release {VERSIONS[PREVIOUS]}", "Ratio")

IDLE_SHARE_MAX = 0.05
"""A node that uses less of a core than this has finished sending a write."""

SHARING_TIME_S = 2.0  # members share and save the receipts within a second


def overhead(directory: Path, *, quick: bool) -> str:
    """CPU time of a write to 10,000 sync streams, in this release and the previous one."""
    older_code = Path(code_of(PREVIOUS))
    with ExitStack() as stack:
        clusters = [stack.enter_context(_serving(directory, code)) for code in (ROOT, older_code)]
        rounds_ms = [_write_cpu_ms(clusters, value) for value in range(2 if quick else 12)]
    this_ms, previous_ms = (statistics.median(column) for column in zip(*rounds_ms, strict=True))
    ratio = statistics.median(newer_ms / older_ms for newer_ms, older_ms in rounds_ms)
    return table(HEADER, [("CPU per write, ms", this_ms, previous_ms, ratio)])


@contextmanager
def _serving(directory: Path, code: Path) -> Iterator[list[Server]]:
    """Run three nodes, of which the first serves all streams."""
    with cluster(3, directory, flagd_port=FLAGD_PORT, code=code) as nodes:
        nodes[0].request("PUT", "/v1/value?ack=all", SMALL)
        is_connected = multiprocessing.Event()
        clients = multiprocessing.Process(target=_run_clients, args=(nodes[0].host, is_connected))
        clients.start()  # one process may not have the files for both clusters
        try:
            if not is_connected.wait(2 * TIMEOUT_S):
                raise TimeoutError(f"{STREAMS} streams did not connect")
            _wait_for_count(nodes[0])
            for node in nodes:
                os.sched_setaffinity(node.process.pid, {min(os.sched_getaffinity(0))})
            yield nodes
        finally:
            clients.kill()
            clients.join()


def _run_clients(host: str, is_connected: Event) -> None:
    with sync_streams(host, FLAGD_PORT, [sync_request()] * STREAMS) as selector:
        is_connected.set()
        while True:
            read_for(selector, TIMEOUT_S)


def _write_cpu_ms(clusters: Sequence[Sequence[Server]], value: int) -> list[float]:
    """Return what each cluster spends on a write, on its receipts, and on one request for their count."""
    before_s = [_cpu_s(nodes) for nodes in clusters]
    serving = [nodes[0] for nodes in clusters]
    for node in serving:
        node.request("PATCH", "/v1/value", b'{"counter": %d}' % value)
    _wait_until_idle(serving)
    for node in serving:
        _wait_for_count(node)
    time.sleep(SHARING_TIME_S)
    return [1000 * (_cpu_s(nodes) - start_s) for nodes, start_s in zip(clusters, before_s, strict=True)]


def _wait_until_idle(nodes: Sequence[Server]) -> None:
    for _ in range(int(TIMEOUT_S)):
        before_s = _cpu_s(nodes)
        time.sleep(1)
        if _cpu_s(nodes) - before_s < IDLE_SHARE_MAX * len(nodes):
            return
    raise TimeoutError(f"the nodes were still busy {TIMEOUT_S:.0f} s after a write")


def _wait_for_count(node: Server) -> None:
    node.wait_for("/v1/fleet?programs=true", b"%d of %d have the value" % (STREAMS, STREAMS))


def _cpu_s(nodes: Sequence[Server]) -> float:
    return sum(node.cpu_s() for node in nodes)
