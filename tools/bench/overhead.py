"""The cost of reads, of a write to many programs, and of many flags, against the previous release.

A shared machine's speed varies by more than the difference. So both clusters run at the same time, on the same core,
and get their requests together.
"""

import multiprocessing
import os
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from multiprocessing.synchronize import Event
from pathlib import Path

from tests.lab.releases import PREVIOUS, ROOT, code_of
from tools.bench.capacity import LARGEST, create_flags
from tools.bench.documents import SMALL
from tools.bench.flag_delivery import FLAGD_PORT
from tools.bench.load import Load
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.sync_clients import read_for, sync_request, sync_streams
from tools.bench.tables import median_ratio, ratio_table

STREAMS = 3000
RATIO_MAX = 1.05

IDLE_SHARE_MAX = 0.05
"""A node that uses less of a core than this has finished sending a write."""

SHARING_TIME_S = 2.0  # members share and save the receipts within a second


def overhead(directory: Path, *, quick: bool) -> str:
    """Reads, fan-out and memory, in this release and the previous one."""
    codes = (ROOT, Path(code_of(PREVIOUS)))
    rounds = range(2 if quick else 7)
    with ExitStack() as stack:
        clusters = [stack.enter_context(_serving(directory, code)) for code in codes]
        writes_ms = [_write_cpu_ms(clusters, number + 1) for number in rounds]
        with_streams_mib = [nodes[0].rss_mib() for nodes in clusters]
        with ThreadPoolExecutor(len(clusters)) as pool:
            reads_us = [[*pool.map(_read_cpu_us, [nodes[1] for nodes in clusters])] for _ in rounds]
    with_flags_mib = [_memory_with_flags_mib(directory, code) for code in codes]
    ratios = [
        median_ratio("a read of 60 flags, CPU µs", reads_us, RATIO_MAX),
        median_ratio(f"a write to {STREAMS:,} streams on 1 of 3 nodes, CPU ms", writes_ms, RATIO_MAX),
        median_ratio("the memory of that node, MiB", [with_streams_mib], RATIO_MAX),
        median_ratio(f"the memory of a single node with {LARGEST.label}, MiB", [with_flags_mib], RATIO_MAX),
    ]
    return ratio_table("Against the previous release", ratios)


def _read_cpu_us(node: Server) -> float:
    result = Load(node, "GET", "/v1/value.json").run()
    assert result is not None
    return 1e6 / result.per_cpu_s


def _memory_with_flags_mib(directory: Path, code: Path) -> float:
    with cluster(1, directory, flagd_port=FLAGD_PORT, code=code) as [node]:
        create_flags(node, LARGEST, batch_size=25)
        node.request("GET", "/metrics")  # its health checks read all flags
        return node.rss_mib()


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
