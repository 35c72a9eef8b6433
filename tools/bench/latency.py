"""Latency from the acknowledgement of a write until other nodes and watchers have it.

Writes are spaced so that the rate limit of events does not apply. All nodes share the machine, so their CPU times add
up.
"""

import json
import random
import resource
import selectors
import socket
import statistics
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from tests.lab.http_client import HTTP_PORT
from tools.bench import peers
from tools.bench.documents import LARGE, SMALL, describe
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.tables import table

NODES = 8
WATCHERS = 5000
WRITES_PER_ROUND = 10
POLL_INTERVAL_S = 0.004
WRITE_INTERVAL_S = 0.22
"""A node may broadcast as few as 5 values a second. Faster writes would measure that limit."""

COUNTER_PATH = "/v1/value.json?pointer=/counter"


def key(directory: Path, *, quick: bool) -> str:
    """Propagation of one changed key to all nodes, in a tiny and in a large document."""
    documents = {"a document with one key": b'{"counter": 0}', describe(LARGE): LARGE}
    times_ms: dict[str, list[float]] = {name: [] for name in documents}
    with cluster(NODES, directory) as nodes:
        for _ in range(1 if quick else 3):  # alternate, so that other load on the machine affects both
            for name, document in documents.items():
                times_ms[name] += _propagation_ms(nodes, document, WRITES_PER_ROUND)
    rows = [(name, statistics.median(samples), max(samples)) for name, samples in times_ms.items()]
    return table((f"`PATCH` of one key to the last of {NODES} nodes, ms", "Median", "Worst"), rows)


def delivery(directory: Path, *, quick: bool) -> str:
    """Propagation through external Serf agents, and to many watchers of one node."""
    times_ms = {}
    with peers.cluster_with_serf_agents(NODES, directory) as nodes:
        if nodes:
            times_ms[f"{NODES} nodes with `--engine agent`"] = _propagation_ms(nodes, SMALL, 3 if quick else 20)
    with cluster(1, directory) as [node]:
        node.request("PUT", "/v1/value", SMALL)
        with watchers(node, WATCHERS) as selector:
            times_ms[f"{WATCHERS:,} watchers of one node"] = [
                fan_out_ms(node, selector, value, len(SMALL)) for value in range(1, 4 if quick else 11)
            ]
    rows = [(name, statistics.median(samples), max(samples)) for name, samples in times_ms.items()]
    return table(("`PATCH` of one key in 60 flags to the last receiver, ms", "Median", "Worst"), rows)


def _propagation_ms(nodes: Sequence[Server], document: bytes, writes: int) -> list[float]:
    """Store the document, then increment its counter at random nodes. Return the latency of each write."""
    nodes[0].request("PUT", "/v1/value?force=true", document)
    tag = json.loads(nodes[0].request("GET", "/v1/value"))["tag"]
    for node in nodes:
        node.wait_for("/v1/value", tag.encode())
    times_ms = []
    with ExitStack() as stack:
        connections = {node.host: stack.enter_context(closing(node.connect())) for node in nodes}
        for value in range(1, writes + 1):
            time.sleep(WRITE_INTERVAL_S)
            writer = random.choice(nodes)
            writer.request("PATCH", "/v1/value", b'{"counter": %d}' % value)
            start_s = time.monotonic()
            _poll([connection for host, connection in connections.items() if host != writer.host], b"%d" % value)
            times_ms.append(1000 * (time.monotonic() - start_s))
    time.sleep(WRITE_INTERVAL_S)
    return times_ms


def _poll(connections: list[HTTPConnection], expected: bytes) -> None:
    """Read the counter on all connections at once, until each has returned the expected value."""
    deadline_s = time.monotonic() + TIMEOUT_S
    next_s = time.monotonic() + random.uniform(0, POLL_INTERVAL_S)
    while connections:
        if next_s > deadline_s:
            raise TimeoutError(f"the write {expected.decode()} did not reach {connections[0].host}")
        time.sleep(max(0.0, next_s - time.monotonic()))
        next_s = time.monotonic() + POLL_INTERVAL_S
        for connection in connections:
            connection.request("GET", COUNTER_PATH)
        connections = [connection for connection in connections if connection.getresponse().read() != expected]


def watchers(node: Server, count: int) -> AbstractContextManager[selectors.BaseSelector]:
    """Open `count` event streams at a node that holds SMALL, and read their first events."""
    return streams(node, HTTP_PORT, b"GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n", count, len(SMALL))


@contextmanager
def streams(node: Server, port: int, request: bytes, count: int, size: int) -> Iterator[selectors.BaseSelector]:
    """Send a request on `count` connections, and read a document of `size` bytes from each, unless that is 0."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with selectors.DefaultSelector() as selector, ExitStack() as stack:
        for _ in range(count):
            watcher = stack.enter_context(socket.create_connection((node.host, port), timeout=TIMEOUT_S))
            watcher.sendall(request)
            selector.register(watcher, selectors.EVENT_READ, watcher)
        if size:
            _receive_event(selector, size)
        yield selector


def fan_out_ms(node: Server, selector: selectors.BaseSelector, value: int, size: int) -> float:
    """Write the counter, and return how long a document of `size` bytes took to reach the last stream."""
    time.sleep(0.5)  # the node pauses after each fan-out
    node.request("PATCH", "/v1/value", b'{"counter": %d}' % value)
    start_s = time.monotonic()
    _receive_event(selector, size)
    return 1000 * (time.monotonic() - start_s)


def _receive_event(selector: selectors.BaseSelector, document_size: int) -> None:
    """Read until every stream has delivered the next document. Its size tells it from a keep-alive comment."""
    missing_size = dict.fromkeys(selector.get_map(), document_size)
    deadline_s = time.monotonic() + TIMEOUT_S
    while missing_size:
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"{len(missing_size)} watchers received no event")
        for ready, _ in selector.select(1):
            size = missing_size.pop(ready.fd, 0) - len(ready.data.recv(1 << 16))
            if size > 0:
                missing_size[ready.fd] = size
