"""What our provider for Node.js costs a program and a node, beside flagd's provider and Unleash's client.

All figures are CPU time, which other load on the machine affects less than wall time.

A change includes the next evaluation of the changed flag. Unleash's client polls a minimal server, saves no file, and
is called without the OpenFeature SDK, in which a provider spends most of an evaluation.
"""

import json
import re
import selectors
import shutil
import socket
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import SimpleQueue
from typing import NamedTuple

from tests.lab.http_client import HTTP_PORT
from tests.lab.processes import Process, environment
from tools.bench.flag_delivery import FLAGD_PORT, NPM_PACKAGES
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.sync_clients import read_for, receive_document, sync_request, sync_streams
from tools.bench.tables import Ratio, ratio_table, table
from tools.build_provider import npm, pack

PROGRAM = Path(__file__).with_name("node_program.mjs")
UNLEASH = "unleash-client@6.12.2"
EQUAL_HEAPS = "--min-semi-space-size=16"  # otherwise a client that has made more garbage collects less often
FEW = 250
MANY = 5000
STREAMS = 1000
CHECKS = 2000
CHECK_ROUNDS = 40  # short rounds in turn, so that a machine which slows down affects all programs
SETTLE_S = 0.3  # for the work that follows a change, such as its receipt
SAVE_S = 1.0  # likewise for the cache file


class Costs(NamedTuple):
    change_ms: float
    check_us: float


def node_provider(directory: Path, *, quick: bool) -> str:
    """CPU time of changes and checks in Node.js programs, and of their streams in the node."""
    npm("install", "--prefix", directory, pack(directory), *NPM_PACKAGES, UNLEASH, cwd=directory)
    shutil.copy(PROGRAM, directory)
    writes = 3 if quick else 9
    with cluster(1, directory, flagd_port=FLAGD_PORT) as [node]:
        many = _programs(node, directory, MANY, writes)
        few = _programs(node, directory, FEW, writes)
        with sync_streams(node.host, FLAGD_PORT, [sync_request("shop")] * STREAMS) as selector:
            flagd_ms = _write_ms(node, selector, writes)
        with _flag_streams(node) as selector:
            our_ms = _write_ms(node, selector, writes)
            for key in selector.get_map().values():
                key.data.confirms = False
            unconfirmed_ms = _write_ms(node, selector, writes)
    header = ("CPU of a Node.js program", "A change among 250 flags, ms", "Among 5,000, ms", "An evaluation, µs")
    rows = [(name, few[name].change_ms, many[name].change_ms, few[name].check_us) for name in few]
    ours = "our provider"
    flagd = "flagd's provider"
    ratios = [
        Ratio("a change among 5,000 flags, and among 250, ms", many[ours].change_ms, few[ours].change_ms, 2),
        Ratio("that change, and flagd's provider, ms", many[ours].change_ms, many[flagd].change_ms, 0.05),
        Ratio("a check, and flagd's provider, µs", few[ours].check_us, few[flagd].check_us, 1),
        Ratio("the node's write to 1,000 streams, and to flagd's, ms", our_ms, flagd_ms, 1),
        Ratio("the same without our receipts, ms", unconfirmed_ms, flagd_ms, 1),
    ]
    streams = [(ours, our_ms), ("the same without receipts", unconfirmed_ms), (flagd, flagd_ms)]
    tables = [
        table(header, rows),
        table((f"A write to {STREAMS:,} streams of", "The node's CPU, ms"), streams),
        ratio_table("CPU with our provider for Node.js", ratios),
    ]
    return "\n\n".join(tables)


def _percents(count: int, first: int) -> dict[str, int]:
    return {f"flag{number}": 1 + number % 99 for number in range(count)} | {"flag0": first}


def _write(node: Server, method: str, percents: dict[str, int]) -> None:
    flags = {name: {"enabled": True, "enabled_for": {"percent": percent}} for name, percent in percents.items()}
    node.request(method, "/v1/value", json.dumps({"shop": flags}).encode())


def _programs(node: Server, directory: Path, count: int, writes: int) -> dict[str, Costs]:
    _write(node, "PUT", _percents(count, 10))
    environ = {"ONEVALUE_URL": node.host, "FLAGD_HOST": node.host, "FLAGD_PORT": str(FLAGD_PORT)}
    environ |= {"FLAGD_RESOLVER": "in-process", "FLAGD_DEADLINE_MS": "60000"}
    with ExitStack() as stack:
        url, publish = stack.enter_context(_unleash_server())
        publish(_percents(count, 10))
        kinds = {
            "our provider": ("ours", environ | {"ONEVALUE_CACHE_DIR": "no"}),
            "with a cache file": ("ours", environ | {"ONEVALUE_CACHE_DIR": str(directory / f"cache{count}")}),
            "flagd's provider": ("flagd", environ),
            "`unleash-client`": ("unleash", {"UNLEASH_URL": url}),
        }
        programs = {name: stack.enter_context(closing(_Program(*kind, directory))) for name, kind in kinds.items()}
        for program in programs.values():
            program.line()
        for percent in range(11, 11 + writes):
            before_s = {program: program.cpu_s() for program in programs.values()}
            _write(node, "PATCH", {"flag0": percent})
            publish(_percents(count, percent))
            for program in programs.values():
                program.line()
            time.sleep(SAVE_S)
            for program in programs.values():
                program.changes_ms.append(1000 * (program.cpu_s() - before_s[program]))
        for program in [*programs.values()] * CHECK_ROUNDS:
            program.check()
        return {name: program.costs() for name, program in programs.items()}


class _Program:
    def __init__(self, kind: str, environ: dict[str, str], directory: Path) -> None:
        self.changes_ms: list[float] = []
        self._checks_us: list[float] = []
        self._lines: SimpleQueue[str] = SimpleQueue()
        command = ["node", EQUAL_HEAPS, PROGRAM.name, kind, "shop.flag0"]
        environ = environment(directory) | environ
        log = directory / f"{kind}.log"
        self._process = Process(kind, command, environ, directory, stderr=log, on_line=self._lines.put)

    def line(self) -> str:
        return self._lines.get(timeout=TIMEOUT_S)

    def cpu_s(self) -> float:
        return Server("", self._process).cpu_s()

    def check(self) -> None:
        self._process.write(b"%d\n" % CHECKS)
        self._checks_us.append(float(self.line()))

    def costs(self) -> Costs:
        return Costs(statistics.median(self.changes_ms), statistics.median(self._checks_us))

    def close(self) -> None:
        self._process.close()


@contextmanager
def _unleash_server() -> Iterator[tuple[str, Callable[[dict[str, int]], None]]]:
    """Yield a URL, and a function that responds to one poll with these percentages in Unleash's format."""
    documents: SimpleQueue[bytes] = SimpleQueue()

    def publish(percents: dict[str, int]) -> None:
        features = []
        for name, percent in percents.items():
            parameters = {"rollout": str(percent), "stickiness": "userId", "groupId": name}
            strategy = {"name": "flexibleRollout", "parameters": parameters}
            features.append({"name": f"shop.{name}", "enabled": True, "strategies": [strategy]})
        documents.put(json.dumps({"version": 2, "features": features}).encode())

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if document := documents.get():
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(document)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/api", publish
        finally:
            documents.put(b"")
            server.shutdown()


class _FlagStream:
    """Counts the events on one connection. Like the provider, it confirms each on a new connection."""

    def __init__(self, node: Server, connection: socket.socket) -> None:
        self.documents = 0
        self.confirms = True
        self._node = node
        self._connection = connection
        self._id = b""
        self._input = b""

    def read(self) -> None:
        self._input = self._input[-100:] + self._connection.recv(1 << 16)
        if found := re.search(rb"event: receipts\ndata: (.*)\n", self._input):
            self._id = found[1]
        if found := re.search(rb'"tag":"([^"]+)"', self._input):
            self._input = b""
            if self.confirms:
                self._node.request("POST", "/v1/heartbeat", b'{"id":"%b","tag":"%b"}' % (self._id, found[1]))
            self.documents += 1


@contextmanager
def _flag_streams(node: Server) -> Iterator[selectors.BaseSelector]:
    headers = f"Host: {node.host}\r\nOneValue-Program: bench\r\nOneValue-Select: shop\r\nContent-Length: 0"
    headers += "\r\nOneValue-Shared-Rules: 1"
    with selectors.DefaultSelector() as selector, ExitStack() as stack:
        for _ in range(STREAMS):
            connection = stack.enter_context(socket.create_connection((node.host, HTTP_PORT), TIMEOUT_S))
            connection.sendall(f"POST /v1/flags HTTP/1.1\r\n{headers}\r\n\r\n".encode())
            selector.register(connection, selectors.EVENT_READ, _FlagStream(node, connection))
        receive_document(selector)
        yield selector


def _write_ms(node: Server, selector: selectors.BaseSelector, writes: int) -> float:
    """Return the node's CPU time for a write, including the receipts of all streams."""
    samples_ms = []
    for percent in range(50, 50 + writes):
        before_s = node.cpu_s()
        _write(node, "PATCH", {"flag0": percent})
        receive_document(selector)
        read_for(selector, SETTLE_S)
        samples_ms.append(1000 * (node.cpu_s() - before_s))
    return statistics.median(samples_ms)
