"""How fast `onevalue status` counts the programs that have a write, and what each of their streams costs."""

import selectors
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tools.bench.documents import SMALL
from tools.bench.flag_delivery import FLAGD_PORT
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.sync_clients import read_for, sync_request, sync_streams
from tools.bench.tables import table

HEADER = (
    *("Streams that confirm, with 60 flags", "`/v1/fleet` counts all, ms", "`status` has printed it, ms"),
    *("Memory per stream, KiB", "Idle CPU per 1,000 streams, %"),
)
IDLE_S = 3.0


def receipts(directory: Path, *, quick: bool) -> str:
    """Receipts of 3,000 sync streams on three members, and of 10,000 on one."""
    return table(HEADER, [_row(directory, *each, writes=2 if quick else 14) for each in ((3, 1000), (1, 10_000))])


def _row(directory: Path, members: int, streams_each: int, *, writes: int) -> Sequence[object]:
    count = members * streams_each
    with cluster(members, directory, flagd_port=FLAGD_PORT) as nodes, ExitStack() as stack:
        nodes[0].request("PUT", "/v1/value?ack=all", SMALL)
        empty_mib, empty_s = sum(node.rss_mib() for node in nodes), _idle_cpu_s(nodes)
        for node in nodes:
            selector = stack.enter_context(sync_streams(node.host, FLAGD_PORT, [sync_request()] * streams_each))
            stack.enter_context(_answering(selector))
        _wait_for_status(nodes[0], count)
        idle_s = _idle_cpu_s(nodes) - empty_s
        times_ms: list[float] = []
        for value in range(1, writes + 1):
            time.sleep(0.5)  # the node pauses after each fan-out
            start_s = time.monotonic()
            nodes[0].request("PATCH", "/v1/value", b'{"counter": %d}' % value)
            if value % 2:
                nodes[0].wait_for("/v1/fleet?programs=true", b"%d of %d have the value" % (count, count))
            else:
                _wait_for_status(nodes[0], count)
            times_ms.append(1000 * (time.monotonic() - start_s))
        size_kib = 1024 * (sum(node.rss_mib() for node in nodes) - empty_mib) / count
    name = f"{count:,} on {members} member{'s' * (members > 1)}"
    costs = size_kib, 100 * idle_s / IDLE_S * 1000 / count
    return name, statistics.median(times_ms[::2]), statistics.median(times_ms[1::2]), *costs


def _cpu_s(nodes: Sequence[Server]) -> float:
    return sum(node.cpu_s() for node in nodes)


def _idle_cpu_s(nodes: Sequence[Server]) -> float:
    before_s = _cpu_s(nodes)
    time.sleep(IDLE_S)
    return _cpu_s(nodes) - before_s


def _wait_for_status(node: Server, count: int) -> None:
    command, deadline_s = [sys.executable, "-m", "onevalue", "status", "--url", node.host], time.monotonic() + TIMEOUT_S
    while f"{count} of {count} have the value" not in (output := subprocess.check_output(command, text=True)):
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"`onevalue status` did not count {count} programs:\n{output}")


@contextmanager
def _answering(selector: selectors.BaseSelector) -> Iterator[None]:
    """Read the streams in a thread."""
    stopped = threading.Event()

    def respond() -> None:
        while not stopped.is_set():
            read_for(selector, 0.2)

    thread = threading.Thread(target=respond)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()
