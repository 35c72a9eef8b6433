"""Cached and uncached responses over real sockets: order, backpressure and half-closed connections.

The sockets are on loopback. The reactor is the test's own, and turns only when the test says.
"""

import gc
import socket
import weakref

from twisted.internet.address import IPv4Address
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.internet.tcp import Server
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from tests.fuzz.fuzz_reads import GET, VALUE
from tests.support.web.node import WebNode

NONE = b"GET /none HTTP/1.1\r\nHost: n1\r\n\r\n"
REQUESTS = 1800
"""Requests whose responses exceed Twisted's limit plus the kernel's buffers."""


class Turns(Clock):
    """The part of a reactor that a transport needs. It writes and closes only in `turn`."""

    def __init__(self) -> None:
        super().__init__()
        self.readers: list[Server] = []
        self.writers: list[Server] = []

    def addReader(self, reader: Server) -> None:
        if reader not in self.readers:
            self.readers.append(reader)

    def addWriter(self, writer: Server) -> None:
        if writer not in self.writers:
            self.writers.append(writer)

    def removeReader(self, reader: Server) -> None:
        if reader in self.readers:
            self.readers.remove(reader)

    def removeWriter(self, writer: Server) -> None:
        if writer in self.writers:
            self.writers.remove(writer)

    def turn(self) -> None:
        self.advance(0)
        for transport, work in [*((w, w.doWrite) for w in self.writers), *((r, r.doRead) for r in self.readers)]:
            why = work() if transport.connected else None
            if why is None:
                continue
            self.removeReader(transport)
            if work == transport.doRead and isinstance(why, ConnectionDone):
                transport.readConnectionLost(Failure(why))  # as Twisted's reactors do
            else:
                self.removeWriter(transport)
                transport.connectionLost(Failure(why))


class SendingTests(SynchronousTestCase):
    def setUp(self) -> None:
        """Connect and read the value, so that the response is cached."""
        self.turns = Turns()
        self.node = WebNode(clock=self.turns)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.client = socket.socket()
            self.client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            self.client.connect(listener.getsockname())
            ours, _ = listener.accept()
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        self.addCleanup(self.client.close)
        self.client.settimeout(10)
        address = IPv4Address("TCP", "127.0.0.1", 40000)
        channel = self.node.site.buildProtocol(address)
        assert channel is not None
        self.channel = channel
        self.transport = Server(ours, self.channel, ("127.0.0.1", 40000), None, 1, self.turns)
        self.channel.makeConnection(self.transport)
        self.addCleanup(self.close)
        self.responses = {}
        for request in (VALUE, GET, NONE):
            self.client.sendall(request)
            self.turns.turn()
            self.turns.turn()
            self.responses[request] = self.client.recv(4096)

    def close(self) -> None:
        if self.transport.connected:
            self.transport.connectionLost(Failure(ConnectionDone()))

    def receive(self, size: int) -> bytes:
        received = b""
        while len(received) < size:
            self.turns.turn()
            received += self.client.recv(1 << 16)
        return received

    @property
    def count(self) -> int:
        return self.node.site.traffic.requests_remembered

    def test_a_cached_response_does_not_overtake_a_pending_one(self) -> None:
        self.channel.dataReceived(NONE)
        self.channel.dataReceived(GET)
        self.turns.turn()
        assert self.client.recv(4096) == self.responses[NONE] + self.responses[GET]
        assert self.count == 1

    def test_a_slow_client_gets_responses_in_order_with_bounded_memory(self) -> None:
        requests = [(GET, VALUE, NONE)[number % 3] for number in range(REQUESTS)]
        for request in requests:
            self.client.sendall(request)  # the system holds what the server does not read
            self.turns.turn()
        assert self.turns.readers == [], "the server reads no more"
        waiting = len(self.transport.dataBuffer) + self.transport._tempDataLen
        assert 0 < waiting < self.transport.bufferSize + 4096
        expected = b"".join(self.responses[request] for request in requests)
        assert self.receive(len(expected)) == expected
        assert self.count > REQUESTS / 10

    def test_the_buffer_of_a_lost_connection_is_freed_without_garbage_collection(self) -> None:
        gc.disable()
        self.addCleanup(gc.enable)
        channel = self.node.site.buildProtocol(IPv4Address("TCP", "127.0.0.1", 40001))
        channel.makeConnection(Server(self.transport.socket.dup(), channel, ("127.0.0.1", 40001), None, 2, self.turns))
        channel.dataReceived(b"GET /v1/status HTTP/1.1\r\nHost: n1\r\n\r\n")
        transport = weakref.ref(channel.transport)
        channel.transport.connectionLost(Failure(ConnectionDone()))
        del channel
        assert transport() is None

    def test_a_half_closed_client_gets_its_responses(self) -> None:
        self.client.sendall(GET + NONE + VALUE)
        self.client.shutdown(socket.SHUT_WR)
        self.turns.turn()
        expected = self.responses[GET] + self.responses[NONE] + self.responses[VALUE]
        assert self.receive(len(expected)) == expected
        self.turns.turn()
        self.turns.turn()
        assert self.client.recv(4096) == b""
        assert self.node.site.traffic.connections == 0

    def test_a_rejected_client_gets_its_response_while_still_sending(self) -> None:
        """The server keeps reading, because a reset would discard the response in flight."""
        self.client.sendall(b"nonsense\r\n\r\n")
        for _ in range(3):
            self.turns.turn()
            self.client.sendall(b"more")
        assert self.client.recv(4096).startswith(b"HTTP/1.1 400 ")
        assert self.node.site.traffic.connections == 1
        self.client.close()
        self.turns.turn()
        self.turns.turn()
        assert self.node.site.traffic.connections == 0
