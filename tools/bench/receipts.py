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
from typing import NamedTuple

from onevalue.common.net.tcp_keepalive import KEEPALIVE_IDLE_S
from tools.bench.documents import SMALL
from tools.bench.processes import FLAGD_PORT, TIMEOUT_S, Server, cluster, loopback_size
from tools.bench.sync_clients import read_for, sync_request, sync_streams
from tools.bench.tables import table

HEADER = (
    *("Streams that confirm, with 60 flags", "`/v1/fleet` counts all, ms", "`status` has printed it, ms"),
    *("Memory per stream, KiB", "CPU per write, ms", "Idle CPU per 1,000 streams, %", "Idle traffic, KB/s"),
)


def receipts(directory: Path, *, quick: bool) -> str:
    """Receipts of 10,000 sync streams on one of three nodes."""
    writes = 2 if quick else 6
    idle_s = 1 if quick else KEEPALIVE_IDLE_S
    count = 500 if quick else 10_000
    return table(HEADER, [(f"{count:,} on 1 of 3 nodes", *_row(directory, count, writes, idle_s))])


def _row(directory: Path, count: int, writes: int, idle_s: float) -> Sequence[float]:
    """Measure a cluster whose first node has `count` streams."""
    with cluster(3, directory, flagd_port=FLAGD_PORT) as nodes, ExitStack() as stack:
        nodes[0].request("PUT", "/v1/value?ack=all", SMALL)
        empty_mib = sum(node.rss_mib() for node in nodes)
        empty = _idle(nodes, idle_s / 6)
        selector = stack.enter_context(sync_streams(nodes[0].host, FLAGD_PORT, [sync_request()] * count))
        stack.enter_context(_answering(selector))
        _wait_for_status(nodes[0], count)
        times_ms = []
        busy_ms = []
        for value in range(1, writes + 1):
            cpu_s = _cpu_s(nodes)
            times_ms.append(_write_time_ms(nodes[0], value, count))
            time.sleep(1.5)  # the node pauses after each fan-out, and shares the receipts within a second
            busy_ms.append(1000 * (_cpu_s(nodes) - cpu_s))
        full = _idle(nodes, idle_s)
        size_kib = 1024 * (sum(node.rss_mib() for node in nodes) - empty_mib) / count
    return (
        statistics.median(times_ms[::2]),
        statistics.median(times_ms[1::2]),
        size_kib,
        statistics.median(busy_ms),
        (full.cpu_percent - empty.cpu_percent) * 1000 / count,
        (full.size_per_s - empty.size_per_s) / 1000,
    )


def _write_time_ms(node: Server, value: int, count: int) -> float:
    """Write, and wait for the count: by /v1/fleet after an odd value, and by the command after an even one."""
    start_s = time.monotonic()
    node.request("PATCH", "/v1/value", b'{"counter": %d}' % value)
    if value % 2:
        node.wait_for("/v1/fleet?programs=true", b"%d of %d have the value" % (count, count))
    else:
        _wait_for_status(node, count)
    return 1000 * (time.monotonic() - start_s)


def _cpu_s(nodes: Sequence[Server]) -> float:
    return sum(node.cpu_s() for node in nodes)


class Idle(NamedTuple):
    cpu_percent: float
    size_per_s: float


def _idle(nodes: Sequence[Server], time_s: float) -> Idle:
    cpu_s = _cpu_s(nodes)
    size = loopback_size()
    time.sleep(time_s)
    return Idle(100 * (_cpu_s(nodes) - cpu_s) / time_s, (loopback_size() - size) / time_s)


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
