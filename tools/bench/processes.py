"""Start nodes and other servers on loopback addresses, send them requests, and read their resource usage."""

import mmap
import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any, NamedTuple

from onevalue.client.blocking.trust import context_for
from tests.lab.http_client import HTTP_PORT, request_on
from tests.lab.namespaces import LOCAL, Namespace
from tests.lab.network import Network
from tests.lab.nodes import NodeProcess
from tests.lab.processes import BaseProcess, Process, environment
from tests.lab.releases import ROOT
from tests.support.waiting import until
from tools.loopback import reserve_address

TIMEOUT_S = 60.0
POLL_S = 0.005  # some waits are measured
FLAGD_PORT = 8015
WRITE_INTERVAL_S = 0.22
"""A node may broadcast as few as 5 values a second. Faster writes would measure that limit."""


class Credentials(NamedTuple):
    """The CA that has signed a server's certificate, and the header `Authorization` for that server, if any."""

    ca_file: str
    authorization: str = ""


class _SecureConnection(HTTPSConnection):
    def __init__(self, host: str, credentials: Credentials) -> None:
        super().__init__(host, HTTP_PORT, timeout=TIMEOUT_S, context=context_for(credentials.ca_file))
        self._authorization = credentials.authorization

    def putrequest(self, *arguments: Any, **options: Any) -> None:
        super().putrequest(*arguments, **options)
        if self._authorization:
            self.putheader("Authorization", self._authorization)


class Server(NamedTuple):
    """A process that serves HTTP at `host`, on HTTP_PORT. With `credentials`, that is HTTPS."""

    host: str
    process: BaseProcess
    credentials: Credentials | None = None

    def connect(self) -> HTTPConnection:
        """Return a new keep-alive connection."""
        if self.credentials is not None:
            return _SecureConnection(self.host, self.credentials)
        return HTTPConnection(self.host, HTTP_PORT, timeout=TIMEOUT_S)

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Return the body of the response. Raise ConnectionError unless the status is 200."""
        with closing(self.connect()) as connection:
            response = request_on(connection, method, path, body)
        if response.status != 200:
            raise ConnectionError(f"{method} {path} at {self.host} returned {response.status}: {response.body[:200]!r}")
        return response.body

    def wait_for(self, path: str, containing: bytes = b"") -> None:
        """Wait until `GET path` succeeds."""
        until(lambda: containing in self.request("GET", path), TIMEOUT_S, f"GET {path} at {self.host}", POLL_S)

    def cpu_s(self) -> float:
        return cpu_s_of(self.process.pid)

    def rss_mib(self) -> float:
        """Return the resident set size."""
        return int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]) * mmap.PAGESIZE / 2**20


def cpu_s_of(pid: int) -> float:
    """Return the CPU time of all threads. This reads Linux's clock of the process; /proc has 10 ms steps."""
    return time.clock_gettime(~pid << 3 | 2)


def loopback_size() -> int:
    """Return the bytes that have crossed the loopback interface, with their IP headers."""
    interfaces = dict(line.split(":") for line in Path("/proc/net/dev").read_text("ascii").splitlines()[2:])
    return next(int(counters.split()[0]) for name, counters in interfaces.items() if name.strip() == "lo")


def addresses(count: int) -> list[str]:
    return [reserve_address() for _ in range(count)]


def machines(count: int, network: Network | None) -> dict[str, Namespace]:
    """Return places for servers, by address: new hosts of the network, or else addresses on loopback."""
    if network is None:
        return dict.fromkeys(addresses(count), LOCAL)
    hosts = [network.host() for _ in range(count)]
    return {host.address: host for host in hosts}


@contextmanager
def serving(host: str, process: BaseProcess) -> Iterator[Server]:
    """Kill a server after the block. If the benchmark fails, show the end of the server's output."""
    with closing(process):  # the data is discarded, and a graceful leave takes seconds
        try:
            yield Server(host, process)
        except Exception as error:
            error.add_note(f"{process.name} at {host}: {process.output[-500:]}")
            raise


def running(
    command: Sequence[str], host: str, directory: Path, machine: Namespace = LOCAL
) -> AbstractContextManager[Server]:
    """Run a server other than a node, which listens at `host`."""
    name = Path(command[0]).name
    log = directory / f"{name}-{host}.log"
    return serving(host, Process(name, command, environment(directory), directory, machine=machine, stdout=log))


@contextmanager
def piped(command: Sequence[str], environ: Mapping[str, str], directory: Path) -> Iterator[tuple[Process, int]]:
    """Run a program, and yield it with the descriptor of its output. A reading thread would add to the latency."""
    ours, theirs = os.pipe()
    environ = {**environment(directory), **environ}
    process = Process("program", command, environ, directory, stdout=theirs, stderr=sys.stderr.fileno())
    os.close(theirs)
    try:
        yield process, ours
    finally:
        process.close()
        os.close(ours)


@contextmanager
def cluster(
    count: int,
    directory: Path,
    *options: str,
    strict: bool = False,
    flagd_port: int = 0,
    public_port: int = 0,
    network: Network | None = None,
    environ: Mapping[str, str] | None = None,
) -> Iterator[list[Server]]:
    """Run a cluster, and wait until all nodes are ready. With `strict`, all nodes are voters."""
    places = machines(count, network)
    hosts = [*places]
    names = [f"n{number}" for number in range(count)]
    with ExitStack() as stack:
        nodes: list[Server] = []
        for host, name in zip(hosts, names, strict=True):
            node = NodeProcess(name, host, directory / host, options=options, environ={"PYTHONPATH": str(ROOT)})
            node.environ |= environ or {}
            node.machine = places[host]
            node.directory.mkdir()
            if strict:
                node.join = hosts
                node.options += ("--voters", ",".join(names))
            elif nodes:
                node.join = hosts[:1]
            if flagd_port:
                node.options += ("--flagd", f"{host}:{flagd_port}")
            if public_port:
                node.options += ("--ofrep-public", f"{host}:{public_port}")
            nodes.append(stack.enter_context(serving(host, node.spawn())))
            if not strict:  # a voter is not ready before a majority runs
                nodes[-1].wait_for("/readyz")
        for server in nodes:
            server.wait_for("/readyz")
        yield nodes
