"""Measure node response times from a separate process: `python -m tests.support.load.prober FILE HOST=PID...`.

Each host gets a UDP ping every PING_PERIOD_S, whether or not it responded to the last one, and a `GET /get` on one
connection every GET_PERIOD_S, unless a request is pending. FILE gets one line per response. Times come from the
monotonic clock, which all processes share.
"""

import os
import selectors
import socket
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path

from onevalue.common.types import SequenceNumber
from onevalue.gossip.wire.memberlist_messages import Ack, Ping
from onevalue.gossip.wire.packets import decode_packet, encode_message
from tests.lab.http_client import HTTP_PORT
from tests.lab.nodes import GOSSIP_PORT

PING_PERIOD_S = 0.01
GET_PERIOD_S = 0.02
FLUSH_S = 0.1
SCAN_PERIOD_S = 0.5
RECEIVE_BUFFER = 65536
STOLEN_FIELD = 8
"""The field of the first line of /proc/stat with the time that the host of this machine took (proc(5))."""

UDP, HTTP = "udp", "http"


@dataclass(frozen=True, slots=True)
class Sample:
    """One request and its response.

    Attributes:
        host: the host that was probed.
        protocol: UDP or HTTP.
        sent: when the request was sent.
        received: when the response arrived.
        queued_s: the run queue wait and steal time of the node's threads in between.
    """

    host: str
    protocol: str
    sent: float
    received: float
    queued_s: float

    @property
    def took_s(self) -> float:
        """The latency in seconds."""
        return self.received - self.sent


def read_samples(path: Path) -> list[Sample]:
    text = path.read_text(encoding="ascii") if path.exists() else ""
    lines = text[: text.rfind("\n") + 1].splitlines()
    split = (line.split() for line in lines)
    return [
        Sample(host, protocol, float(sent), float(received), float(queued))
        for host, protocol, sent, received, queued in split
    ]


class RunQueue:
    """The total time that the threads of a process have waited in the kernel's run queue.

    Steal time of a virtual machine is added, whichever process it affected. It usually has a resolution of 10 ms.
    """

    def __init__(self, pid: int) -> None:
        self._directory = Path(f"/proc/{pid}/task")
        self._files: dict[str, int] = {}
        self._processors = os.open("/proc/stat", os.O_RDONLY)
        self._ticks_per_s = os.sysconf("SC_CLK_TCK")

    def scan(self) -> None:
        """Include threads that have started since the last call."""
        for thread in self._directory.iterdir():
            if thread.name not in self._files:
                with suppress(OSError):  # it has ended already, or the kernel has no schedstat
                    self._files[thread.name] = os.open(thread / "schedstat", os.O_RDONLY)

    def total_s(self) -> float:
        total_ns = 0
        for file in self._files.values():
            with suppress(OSError):  # the thread has ended
                total_ns += int(os.pread(file, 80, 0).split()[1])
        stolen = int(os.pread(self._processors, 200, 0).split()[STOLEN_FIELD])
        return total_ns / 1e9 + stolen / self._ticks_per_s


@dataclass
class Host:
    """One host under measurement.

    Attributes:
        pending: for each ping, its send time and the run queue wait up to then.
        pending_get: the same for the pending HTTP request.
    """

    name: str
    udp: socket.socket
    http: socket.socket
    queue: RunQueue
    pending: dict[int, tuple[float, float]] = field(default_factory=dict)
    pending_get: tuple[float, float] | None = None

    @classmethod
    def connected(cls, name: str, pid: int) -> Host:
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp.connect((name, GOSSIP_PORT))
        http = socket.create_connection((name, HTTP_PORT))
        udp.setblocking(False)
        http.setblocking(False)
        return cls(name, udp, http, RunQueue(pid))

    def ping(self, number: int) -> None:
        """Send a ping without a node name, so that any node responds."""
        self.pending[number] = time.monotonic(), self.queue.total_s()
        with suppress(OSError):
            self.udp.send(encode_message(Ping(SequenceNumber(number), "")))

    def get(self) -> None:
        """Send a request, unless one is in flight."""
        if self.pending_get is None:
            self.pending_get = time.monotonic(), self.queue.total_s()
            self.http.send(b"GET /get HTTP/1.1\r\nHost: localhost\r\n\r\n")

    def receive(self, sock: socket.socket) -> list[Sample]:
        try:
            data = sock.recv(RECEIVE_BUFFER)
        except OSError:  # the port is closed
            return []
        received, queued_s = time.monotonic(), self.queue.total_s()
        if sock is self.http:
            pending, self.pending_get = [self.pending_get], None
        else:
            acks = [message for message in decode_packet(data).messages if isinstance(message, Ack)]
            pending = [self.pending.pop(ack.seq_no, None) for ack in acks]
        protocol = HTTP if sock is self.http else UDP
        return [
            Sample(self.name, protocol, each[0], received, queued_s - each[1]) for each in pending if each is not None
        ]


class Every:
    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self.due_at = 0.0

    def is_due(self, now: float) -> bool:
        """Return whether the interval has elapsed, and if so start the next."""
        over = now >= self.due_at
        if over:
            self.due_at = now + self._period_s
        return over


def main(path: Path, names: Sequence[str]) -> None:
    hosts = [Host.connected(name, int(pid)) for name, _, pid in (each.partition("=") for each in names)]
    selector = selectors.DefaultSelector()
    for host in hosts:
        selector.register(host.udp, selectors.EVENT_READ, host)
        selector.register(host.http, selectors.EVENT_READ, host)
    ping, get, scan, flush = Every(PING_PERIOD_S), Every(GET_PERIOD_S), Every(SCAN_PERIOD_S), Every(FLUSH_S)
    number = 0
    with path.open("w", encoding="ascii") as file:
        while True:
            now = time.monotonic()
            due: list[Callable[[Host], None]] = [lambda host: host.queue.scan()] if scan.is_due(now) else []
            if ping.is_due(now):
                number += 1
                due.append(lambda host, number=number: host.ping(number))
            if get.is_due(now):
                due.append(Host.get)
            for act, host in product(due, hosts):
                act(host)
            if flush.is_due(now):
                file.flush()
            for key, _ in selector.select(max(0.0, ping.due_at - time.monotonic())):
                file.writelines(map(line_of, key.data.receive(key.fileobj)))


def line_of(sample: Sample) -> str:
    return f"{sample.host} {sample.protocol} {sample.sent:.6f} {sample.received:.6f} {sample.queued_s:.6f}\n"


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
