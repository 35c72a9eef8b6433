"""Tests of the agent RPC of a whole node, on the real reactor and loopback."""

import socket
from typing import Any

import msgpack
import pytest
from twisted.internet import reactor as _reactor
from twisted.internet.defer import inlineCallbacks
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.protocol import Protocol
from twisted.logger import formatEvent, globalLogPublisher

from onevalue.features.serf_rpc.server import RpcService
from onevalue.gossip.agent import flow, rpc
from onevalue.gossip.agent.rpc import encode_request
from onevalue.node.reloading import Reloader
from onevalue.node.service import StartError
from tests.support.node.whole_node import WholeNodeTestCase, build_node, configured
from tests.support.store.open_journal import Steps
from tools.loopback import reserve_port

reactor: Any = _reactor
HOST = "127.0.0.1"
HELLO = encode_request("handshake", 0, rpc.Handshake())


class Collecting(Protocol):
    def __init__(self) -> None:
        self.data = b""

    def dataReceived(self, data: bytes) -> None:
        self.data += data

    @property
    def objects(self) -> list[Any]:
        unpacker = msgpack.Unpacker()
        unpacker.feed(self.data)
        return list(unpacker)


class RpcNodeTests(WholeNodeTestCase):
    def serve(self, *arguments: str) -> tuple[Any, RpcService, int]:
        port = reserve_port()
        node = self.start("n", f"--rpc={HOST}:{port}", *arguments, host="127.0.0.1")
        return node, self.part(node, RpcService), port

    @inlineCallbacks
    def test_a_client_is_served_until_the_node_stops(self) -> Steps:
        """Reload the key on SIGHUP, and disconnect the clients that used the old one."""
        path = self.directory / "auth"
        path.write_text("sesame\n")
        path.chmod(0o600)
        node, service, port = self.serve(f"--rpc-auth-file={path}")
        first = yield connectProtocol(TCP4ClientEndpoint(reactor, HOST, port), Collecting())
        auth = encode_request("auth", 1, rpc.Auth("sesame"))
        first.transport.write(HELLO + auth + encode_request("members", 2))
        yield self.until(lambda: len(first.objects) == 4, "the members are listed")
        assert [each["Name"] for each in first.objects[3]["Members"]] == ["n"]

        self.part(node, Reloader).reload()
        assert len(service.connections) == 1
        path.write_text("\n")
        self.part(node, Reloader).reload()  # it is broken
        assert len(service.connections) == 1
        path.write_text("other\n")
        self.part(node, Reloader).reload()
        yield self.until(lambda: not service.connections, "the client is cut off")

        second = yield connectProtocol(TCP4ClientEndpoint(reactor, HOST, port), Collecting())
        second.transport.write(HELLO + auth + encode_request("auth", 2, rpc.Auth("other")))
        yield self.until(lambda: len(second.objects) == 3, "the keys are checked")
        assert [each["Error"] for each in second.objects] == ["", "Invalid authentication token", ""]
        yield node.stopService()

    @inlineCallbacks
    def test_a_port_in_use_prevents_startup(self) -> Steps:
        with socket.create_server((HOST, 0)) as taken:
            port = taken.getsockname()[1]
            node: Any = build_node(configured("--name=n", "--no-journal", f"--rpc={HOST}:{port}", host="127.0.0.1"))
            with pytest.raises(StartError, match=f"cannot listen on {HOST} port {port}"):
                node.privilegedStartService()
            yield node.stopService()

    @inlineCallbacks
    def test_an_exposed_port_is_logged(self) -> Steps:
        messages: list[str] = []
        observer: Any = lambda event: messages.append(formatEvent(event))  # noqa: E731  # an ILogObserver, if not by type
        globalLogPublisher.addObserver(observer)
        self.addCleanup(globalLogPublisher.removeObserver, observer)
        node: Any = build_node(
            configured("--name=n", "--no-journal", "--rpc=192.0.2.1", "--insecure", host="127.0.0.1")
        )
        assert [line for line in messages if line.startswith("the agent RPC on 192.0.2.1:7373 is open")]
        yield node.stopService()

    @inlineCallbacks
    def test_a_client_that_does_not_read_is_disconnected(self) -> Steps:
        self.patch(flow, "BEHIND_TIME_MAX_S", 0.5)
        node, service, port = self.serve()
        with socket.socket() as slow:
            slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            slow.connect((HOST, port))
            slow.setblocking(False)
            slow.send(HELLO)
            yield self.until(lambda: service.connections, "it is connected")
            [connection] = service.connections
            transport: Any = connection.transport
            transport.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
            slow.send(encode_request("stats", 1) * 2000)
            yield self.until(lambda: connection._outgoing._caught_up, "it does not read")
            unsent = len(transport.dataBuffer) + transport._tempDataLen
            assert unsent < 2 * transport.bufferSize
            yield self.until(lambda: not service.connections, "it is cut off")
        yield node.stopService()

    @inlineCallbacks
    def test_a_client_with_a_growing_backlog_is_disconnected(self) -> Steps:
        """Count what waits, although Twisted pauses the producer again at each write."""
        self.patch(flow, "UNSENT_SIZE_MAX", 1 << 18)
        node, service, port = self.serve()
        with socket.create_connection((HOST, port)):
            yield self.until(lambda: service.connections, "it is connected")
            [connection] = service.connections
            for _ in range(10):
                connection._send_record(1, bytes(1 << 16))
            yield self.until(lambda: not service.connections, "it is cut off")
        assert service.figures().events["clients_too_slow"] == 1
        yield node.stopService()
