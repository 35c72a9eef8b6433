"""What the parts of `make bench` share: programs that run, nodes on loopback addresses, and connections to them."""

import contextlib
import random
import socket
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import psutil

HTTP_PORT = 8080
TWISTD = str(Path(sys.executable).with_name("twistd"))


class Connection:
    """One kept-alive HTTP connection; one request at a time."""

    def __init__(self, host: str, port: int = HTTP_PORT) -> None:
        self.host = host
        self.socket = socket.create_connection((host, port), timeout=10)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.waiting = False

    def send(self, method: str, path: str, body: bytes = b"") -> None:
        """Send a request."""
        head = f"{method} {path} HTTP/1.1\r\nHost: {self.host}\r\nContent-Length: {len(body)}\r\n\r\n"
        self.socket.sendall(head.encode() + body)
        self.waiting = True

    def receive(self) -> tuple[int, bytes]:
        """Status and body of the answer."""
        data = b""
        while b"\r\n\r\n" not in data:
            data += self._more()
        head, _, body = data.partition(b"\r\n\r\n")
        headers = dict(line.lower().split(b": ", 1) for line in head.split(b"\r\n")[1:])
        if b"content-length" in headers:
            while len(body) < int(headers[b"content-length"]):
                body += self._more()
        else:  # chunked, as a bare Klein route answers; one chunk
            while not body.endswith(b"0\r\n\r\n"):
                body += self._more()
            body = body.split(b"\r\n")[1]
        self.waiting = False
        return int(head.split()[1]), body

    def ask(self, method: str, path: str, body: bytes = b"") -> tuple[int, bytes]:
        """Send and receive."""
        self.send(method, path, body)
        return self.receive()

    def _more(self) -> bytes:
        data = self.socket.recv(65536)
        if not data:
            raise ConnectionError(f"{self.host} closed the connection")
        return data


class Nodes(NamedTuple):
    """Nodes that run: their addresses, their processes, and the seconds from the start of each until it was ready."""

    hosts: list[str]
    processes: list[psutil.Popen]
    started_s: list[float]


@contextlib.contextmanager
def cluster(
    count: int, folder: Path, *options: str, last: Sequence[str] = (), at_once: bool = False, twistd: str = TWISTD
) -> Iterator[Nodes]:
    """Run nodes n0, n1 and so on that know each other.

    Args:
        count: how many.
        folder: has their data and logs.
        options: of all nodes.
        last: more options of the last one.
        at_once: start all before the first must be ready, as voters need. Else each joins when the one before is ready.
        twistd: the program of the environment that has their code.
    """
    nodes = Nodes(addresses(count), [], [])
    try:
        for i, host in enumerate(nodes.hosts):
            command = [twistd, "--nodaemon", "--pidfile=", f"--logfile={folder / f'n{i}.log'}", "onevalue"]
            command += ["--name", f"n{i}", "--advertise", host, "--data-dir", str(folder / f"n{i}"), *options]
            if i or at_once:
                command += ["--join", ",".join(nodes.hosts) if at_once else nodes.hosts[0]]
            if i == count - 1:
                command += last
            begun = time.monotonic()
            nodes.processes.append(psutil.Popen(command))
            if not at_once:
                wait_for(host, "/readyz")
                nodes.started_s.append(time.monotonic() - begun)
        for host in nodes.hosts:
            wait_for(host, "/readyz")
        yield nodes
    finally:
        for process in nodes.processes:
            process.terminate()
        for process in nodes.processes:
            process.wait()


def addresses(count: int) -> list[str]:
    """Return loopback addresses that nobody else uses, but by a rare chance."""
    net = f"127.{random.randrange(1, 250)}.{random.randrange(1, 250)}"
    return [f"{net}.{number + 1}" for number in range(count)]


@contextlib.contextmanager
def running(command: Sequence[str], log: Path) -> Iterator[psutil.Process]:
    """Run a program with its output in a file, and end it."""
    with log.open("wb") as out:
        process = psutil.Popen(command, stdout=out, stderr=out)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()


def until(ready: Callable[[], bool], what: str, within_s: float = 30.0) -> None:
    """Wait until something is so."""
    deadline = time.monotonic() + within_s
    while not ready():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}, and {within_s:.0f} s are over")
        time.sleep(0.005)


def wait_for(host: str, path: str, port: int = HTTP_PORT) -> None:
    """Wait until GET `path` is answered with 200."""

    def answers() -> bool:
        with contextlib.suppress(OSError):
            return Connection(host, port).ask("GET", path)[0] == 200
        return False

    until(answers, f"http://{host}:{port}{path} does not answer with 200")


def listens(port: int, host: str = "127.0.0.1") -> bool:
    """Return whether somebody listens at this port."""
    with contextlib.suppress(OSError), socket.create_connection((host, port), timeout=1):
        return True
    return False


def free_port() -> int:
    """Return a free port of 127.0.0.1."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def cpu_s(process: psutil.Process) -> float:
    """Return the processor seconds of a process so far, of all threads."""
    return time.clock_gettime(~process.pid << 3 | 2)  # Linux's clock of this process; psutil counts in steps of 10 ms
