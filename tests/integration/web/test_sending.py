"""Cached and uncached responses over real sockets: order, backpressure and half-closed connections.

The sockets are on loopback. The reactor is the test's own, and turns only when the test says.
"""

import gc
import json
import socket
import tracemalloc
import weakref

from twisted.internet.address import IPv4Address
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import ISSLTransport
from twisted.internet.task import Clock
from twisted.internet.tcp import Server
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from onevalue.store.store import Source
from onevalue.web.server.connection import RESPONSE_PIECE_SIZE, RESPONSE_TIME_MAX_S, WHOLE_COPIES_MAX
from tests.fuzz.fuzz_reads import GET, VALUE
from tests.support.replication.node import state
from tests.support.web.node import PausingWire, WebNode, Wire

NONE = b"GET /none HTTP/1.1\r\nHost: n1\r\n\r\n"
LAST_VALUE = b"GET /v1/value HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n"
LARGE = "".join(map(str, range(150_000)))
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


@implementer(ISSLTransport)
class TlsWire(PausingWire):
    """A slow client that the server takes for a TLS connection."""

    def setTcpNoDelay(self, _enabled: bool) -> None:
        pass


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

    def test_an_event_reaches_the_socket_without_a_turn_of_the_reactor(self) -> None:
        self.client.sendall(b"GET /v1/watch HTTP/1.1\r\nHost: n1\r\n\r\n")
        self.turns.turn()
        self.turns.turn()
        self.client.recv(4096)
        self.node.context.store.merge(state(7, 4711), Source.EVENT)
        assert self.turns.writers == []
        assert b"4711" in self.client.recv(4096)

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

    def add_slow_client(self) -> None:
        wire = self.node.connect(kind=PausingWire)
        self.node.send(wire, b"GET /v1/value?wait=0 HTTP/1.1\r\nHost: n1\r\n\r\n")
        assert wire.value().startswith(b"HTTP/1.1 200 ")

    def request_large_value(self, requests: bytes) -> None:
        """Send the requests after other clients have taken all whole copies."""
        self.node.put(json.dumps(LARGE).encode())
        for _ in range(WHOLE_COPIES_MAX):
            self.add_slow_client()
        self.client.sendall(requests)
        self.turns.turn()

    def bodies_until_closed(self) -> list[bytes]:
        self.client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        self.transport.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        received = Wire(self.turns, "127.0.0.1")
        while True:
            self.turns.turn()
            self.turns.turn()
            data = self.client.recv(1 << 16)
            if not data:
                return [response.body for response in received.take_responses()]
            received.write(data)

    def test_a_client_that_does_not_read_holds_one_piece_of_a_large_response(self) -> None:
        self.request_large_value(VALUE)
        assert 0 < len(self.transport.dataBuffer) + self.transport._tempDataLen < RESPONSE_PIECE_SIZE + 4096

    def test_large_responses_arrive_whole_and_in_order_also_from_the_cache(self) -> None:
        self.request_large_value(VALUE + NONE + VALUE + LAST_VALUE)
        first, missing, cached, last = self.bodies_until_closed()
        assert json.loads(first)["value"] == LARGE
        assert missing == b"no such path\n"
        assert first == cached == last
        assert self.count == 1

    def test_a_half_close_does_not_truncate_a_large_response(self) -> None:
        self.request_large_value(LAST_VALUE)
        self.client.shutdown(socket.SHUT_WR)
        [body] = self.bodies_until_closed()
        assert json.loads(body)["value"] == LARGE

    def test_a_stopping_node_completes_a_large_response(self) -> None:
        self.request_large_value(VALUE)
        stopped = self.node.site.stop(1)
        [body] = self.bodies_until_closed()
        assert json.loads(body)["value"] == LARGE
        self.turns.advance(1)
        self.successResultOf(stopped)
        assert not self.node.site.copy_holders

    def test_an_unread_large_response_is_dropped_at_its_deadline(self) -> None:
        self.request_large_value(LAST_VALUE)
        self.turns.advance(RESPONSE_TIME_MAX_S)
        assert not self.transport.connected

    def test_slow_clients_share_one_copy_of_a_large_value(self) -> None:
        self.request_large_value(VALUE)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        for _ in range(10):
            self.add_slow_client()
        held_size, _ = tracemalloc.get_traced_memory()
        assert held_size < len(LARGE)

    def test_errors_share_that_copy_too(self) -> None:
        too_early = LAST_VALUE.replace(b"/v1/value", b"/v1/value?min_generation=99")
        self.request_large_value(too_early)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        for _ in range(5):
            self.node.send(self.node.connect(kind=PausingWire), too_early)
        held_size, _ = tracemalloc.get_traced_memory()
        assert held_size < len(LARGE)
        [problem] = map(json.loads, self.bodies_until_closed())
        assert problem["status"] == 504
        assert problem["current"]["value"] == LARGE

    def test_a_cached_large_response_is_encrypted_in_pieces(self) -> None:
        self.request_large_value(VALUE)
        self.node.send(self.node.connect(kind=TlsWire), VALUE)
        wire = self.node.connect(kind=TlsWire)
        self.node.send(wire, VALUE)
        assert self.count == 1
        assert len(wire.value()) == RESPONSE_PIECE_SIZE

    def test_a_lost_tls_transport_does_not_refer_back_to_its_connection(self) -> None:
        wire = self.node.connect(kind=TlsWire)
        wire.lose()
        assert wire.producer is None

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
