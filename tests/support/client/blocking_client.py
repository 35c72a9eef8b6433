"""Tests of the blocking client, against nodes on real ports whose connections the test controls."""

import logging
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from queue import Queue
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.client.streams import reconnection
from onevalue.document.values import Value
from tests.support.client.scripted_node import STREAM_HEAD, event, scripted_node, without_standbys

PATIENCE_S = 20.0
POLL_S = 0.005
FROZEN = b""


def stream_of(generation: int, value: Value) -> bytes:
    return STREAM_HEAD + event(generation, value)


def wait_until(check: Callable[[], object]) -> None:
    end_s = time.monotonic() + PATIENCE_S
    while not check():
        assert time.monotonic() < end_s, f"the condition did not become true within {PATIENCE_S:g} s"
        time.sleep(POLL_S)


@dataclass
class Connection:
    link: socket.socket
    request: bytes
    closed: threading.Event = field(default_factory=threading.Event)


class Member:
    """Sends each connection the next greeting, or else the last one, and keeps it open until the client closes it."""

    url = ""

    def __init__(self, *greetings: bytes) -> None:
        self.connections: list[Connection] = []
        self._greetings = greetings
        self._lock = threading.Lock()

    def __call__(self, link: socket.socket, request: bytes) -> None:
        connection = Connection(link, request)
        with suppress(OSError):
            with self._lock:
                greeting = self._greetings[min(len(self.connections), len(self._greetings) - 1)]
                self.connections.append(connection)
                link.sendall(greeting)
            link.recv(1)
        connection.closed.set()

    def connection(self, index: int = 0) -> Connection:
        """Wait for a connection, and for its greeting to be sent."""
        wait_until(lambda: len(self.connections) > index)
        with self._lock:
            return self.connections[index]

    def send(self, data: bytes, index: int = 0) -> None:
        self.connection(index).link.sendall(data)


class BlockingClientTestCase(SynchronousTestCase):
    hedge_after_s = PATIENCE_S  # so that a busy machine causes no second connection

    def setUp(self) -> None:
        self.enterContext(without_standbys())
        self.patch(reconnection, "HEDGE_AFTER_S", self.hedge_after_s)
        self.logged: Queue[str] = Queue()
        handler: Any = logging.Handler()
        handler.emit = lambda record: self.logged.put(record.getMessage())
        logging.getLogger("onevalue").addHandler(handler)
        self.addCleanup(logging.getLogger("onevalue").removeHandler, handler)

    def member(self, *greetings: bytes) -> Member:
        member = Member(*greetings)
        member.url = self.enterContext(scripted_node(member)).url
        return member

    def watch(self, *urls: str, timeout_s: float = PATIENCE_S, **options: Any) -> onevalue.Watched:
        watched = onevalue.Nodes(urls, timeout_s=timeout_s).watch(**options)
        self.addCleanup(watched.stop)
        return watched

    def take_log(self) -> list[str]:
        """Return the messages of the logger `onevalue` since the last call."""
        return [self.logged.get_nowait() for _ in range(self.logged.qsize())]
