"""What a node costs: its start, and its memory, CPU and traffic while idle."""

import json
import resource
import socket
import statistics
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.lab.http_client import HTTP_PORT
from tools.bench.documents import SMALL
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.tables import table

NODES = 8
WATCHERS = 5000

SETTLE_TIME_S = 5.0
"""Time until the joins and the write have been gossiped."""

IP_UDP_HEADERS_SIZE = 28


def footprint(directory: Path, *, quick: bool) -> str:
    """Start time of a node, and its memory, CPU and traffic in an idle cluster."""
    figures = {"start until `/readyz`, s": [_start_s(directory) for _ in range(1 if quick else 5)]}
    duration_s = 2.0 if quick else 10.0
    with cluster(2 if quick else NODES, directory) as nodes:
        nodes[0].request("PUT", "/v1/value", SMALL)
        time.sleep(0 if quick else SETTLE_TIME_S)
        before = [(_udp_size(node), node.cpu_s()) for node in nodes]
        time.sleep(duration_s)
        cpu = [100 * (node.cpu_s() - cpu_s) / duration_s for node, (_, cpu_s) in zip(nodes, before, strict=True)]
        udp = [(_udp_size(node) - size) / duration_s for node, (size, _) in zip(nodes, before, strict=True)]
        figures["idle: resident memory, MiB"] = [node.rss_mib() for node in nodes]
        figures["idle: CPU, % of one core"] = cpu
        figures["idle: UDP sent, bytes per second"] = udp
        count = 100 if quick else WATCHERS
        with _watchers(nodes[0], count):
            figures[f"resident memory with {count:,} watchers, MiB"] = [nodes[0].rss_mib()]
    rows = [
        (name, statistics.median(samples), max(samples) if len(samples) > 1 else None)
        for name, samples in figures.items()
    ]
    return table(("One node", "Median", "Worst"), rows)


def _start_s(directory: Path) -> float:
    start_s = time.monotonic()
    with cluster(1, directory):
        return time.monotonic() - start_s


@contextmanager
def _watchers(node: Server, count: int) -> Iterator[None]:
    """Open event streams at a node that holds SMALL, and read their first events."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with ExitStack() as stack:
        watchers = []
        for _ in range(count):
            watcher = stack.enter_context(socket.create_connection((node.host, HTTP_PORT), timeout=TIMEOUT_S))
            watcher.sendall(b"GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
            watchers.append(watcher)
        for watcher in watchers:
            with watcher.makefile("rb") as stream:
                if len(stream.read(len(SMALL))) < len(SMALL):
                    raise ConnectionError(f"{node.host} has closed a stream before its first event")
        yield


def _udp_size(node: Server) -> int:
    """Return the bytes that the node has sent over UDP, including IP and UDP headers."""
    counters = json.loads(node.request("GET", "/v1/status"))["engine"]["swim"]["counters"]
    return int(counters["bytes_out"] + IP_UDP_HEADERS_SIZE * counters["packets_out"])
