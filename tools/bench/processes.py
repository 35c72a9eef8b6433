"""Start nodes and other servers on loopback addresses, send them requests, and read their resource usage."""

import mmap
import os
import random
import selectors
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

HTTP_PORT = 8080
TIMEOUT_S = 60.0
TWISTD = str(Path(sys.executable).with_name("twistd"))


class Server(NamedTuple):
    """A process that serves HTTP at `host`, on HTTP_PORT."""

    host: str
    process: subprocess.Popen[bytes]

    def connect(self) -> HTTPConnection:
        """Return a new keep-alive connection."""
        return HTTPConnection(self.host, HTTP_PORT, timeout=TIMEOUT_S)

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Return the body of the response. Raise ConnectionError unless the status is 200."""
        with closing(self.connect()) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            content = response.read()
        if response.status != 200:
            raise ConnectionError(f"{method} {path} at {self.host} returned {response.status}: {content[:200]!r}")
        return content

    def wait_for(self, path: str, containing: bytes = b"") -> None:
        """Wait until `GET path` succeeds."""
        until(lambda: containing in self.request("GET", path), f"GET {path} at {self.host}")

    def cpu_s(self) -> float:
        """Return the CPU time of all threads. This reads Linux's clock of the process; /proc has 10 ms steps."""
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def rss_mib(self) -> float:
        """Return the resident set size."""
        return int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]) * mmap.PAGESIZE / 2**20


def addresses(count: int) -> list[str]:
    """Return addresses in a random loopback subnet, so that all servers can use their default ports."""
    subnet = f"127.{random.randrange(1, 250)}.{random.randrange(1, 250)}"
    return [f"{subnet}.{number + 1}" for number in range(count)]


@contextmanager
def running(command: Sequence[str], host: str, directory: Path, code: Path | None = None) -> Iterator[Server]:
    """Run a server that listens at `host`. If the benchmark fails, show the end of the server's output.

    Args:
        code: a directory from which the server imports OneValue, instead of the installed one.
    """
    environ = None if code is None else os.environ | {"PYTHONPATH": str(code)}
    log = directory / f"{Path(command[0]).name}-{host}.log"
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, cwd=directory, env=environ)
    try:
        yield Server(host, process)
    except Exception as error:
        error.add_note(f"{log.name}: {log.read_text(errors='replace')[-500:]}")
        raise
    finally:
        process.kill()  # the data is discarded, and a graceful leave takes seconds
        process.wait()


@contextmanager
def reporting_program(
    command: Sequence[str], directory: Path, outputs: selectors.BaseSelector, name: str, code: Path | None = None
) -> Iterator[Server]:
    """Run a program that prints a number per line, and register its output under a name."""
    environ = None if code is None else os.environ | {"PYTHONPATH": str(code)}
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=directory, env=environ) as process:
        assert process.stdout is not None
        outputs.register(process.stdout.fileno(), selectors.EVENT_READ, (name, b"%d\n"))
        try:
            yield Server("", process)
        finally:
            process.kill()


def node(host: str, name: str, directory: Path, *options: str) -> list[str]:
    """Return the command line of a node."""
    twistd = [TWISTD, "--nodaemon", "--pidfile=", "onevalue"]
    return [*twistd, "--name", name, "--data-dir", str(directory / host), *options]


@contextmanager
def cluster(
    count: int, directory: Path, *options: str, strict: bool = False, flagd_port: int = 0, code: Path | None = None
) -> Iterator[list[Server]]:
    """Run a cluster, and wait until all nodes are ready. With `strict`, all nodes are voters."""
    hosts, names = addresses(count), [f"n{number}" for number in range(count)]
    with ExitStack() as stack:
        nodes: list[Server] = []
        for host, name in zip(hosts, names, strict=True):
            join = ["--join", hosts[0]] if nodes else []
            if strict:
                join = ["--join", ",".join(hosts), "--voters", ",".join(names)]
            command = node(host, name, directory, "--advertise", host, *join, *options)
            command += ["--flagd", f"{host}:{flagd_port}"] if flagd_port else []
            nodes.append(stack.enter_context(running(command, host, directory, code)))
            if not strict:  # a voter is not ready before a majority runs
                nodes[-1].wait_for("/readyz")
        for server in nodes:
            server.wait_for("/readyz")
        yield nodes


def until(condition: Callable[[], object], what: str) -> None:
    """Poll until `condition` is true. An OSError counts as false: the server may not listen yet."""
    deadline, cause = time.monotonic() + TIMEOUT_S, None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except OSError as error:
            cause = error
        time.sleep(0.005)
    raise TimeoutError(f"waited {TIMEOUT_S:.0f} s for {what}") from cause
