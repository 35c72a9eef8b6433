"""Nodes with scripted responses, for client tests, in memory or on a real port.

They reproduce rare or invalid node behaviour. In memory, `Net` is the client's reactor and `Peer` is the node's end of
a connection. On a real port, `scripted_node` passes each connection to a test function in a thread.
"""

import json
import socket
import ssl
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast
from unittest.mock import patch

from twisted.internet.address import IPv4Address
from twisted.internet.error import ConnectionLost, ConnectionRefusedError  # noqa: A004  # Twisted's own
from twisted.internet.interfaces import IReactorPluggableNameResolver, IResolutionReceiver
from twisted.internet.protocol import Protocol
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.client.streams import standby
from onevalue.common.protocol.usage_report import USAGE_PATH
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import State
from tests.lab.certificates import Authority, Pair

ATTEMPT_DELAY_S = 0.3
NEVER_S = 1e6


def state_json(generation: int, value: Value, time: float = 12.5) -> dict[str, Any]:
    """Return a state as a node sends it. `time` is when it was written, in seconds since 1970."""
    state = State(Generation(generation), value, "n1", time)
    return {**state.to_json(), "tag": state.tag}


def event(generation: int, value: Value) -> bytes:
    body = state_json(generation, value)
    return f"id: {body['tag']}\ndata: {json.dumps(body)}\n\n".encode()


class Peer(StringTransport):
    def __init__(self, client: Protocol, address: IPv4Address | None = None) -> None:
        super().__init__(peerAddress=address, lenient=True)
        self.client = client
        self.lost = False
        client.makeConnection(self)

    @property
    def request(self) -> bytes:
        data: bytes = self.value()
        return data

    @property
    def closed(self) -> bool:
        return self.disconnecting or self.disconnected

    def respond(self, status: int, obj: object, **headers: str) -> None:
        """Send this JSON as the complete response, and close the connection."""
        body = json.dumps(obj).encode()
        lines = {"Content-Length": str(len(body)), **headers}
        self.send(f"HTTP/1.1 {status} X\r\n" + "".join(f"{k}: {v}\r\n" for k, v in lines.items()) + "\r\n", body)
        self.lose()

    def stream(self, *pieces: bytes) -> None:
        """Send the headers and the first bytes of a streaming response."""
        self.send("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n", *pieces)

    def send(self, head: str, *pieces: bytes) -> None:
        for piece in (head.encode(), *pieces):
            if piece:
                self.client.dataReceived(piece)

    def lose(self) -> None:
        if not self.lost:
            self.lost = True
            self.client.connectionLost(Failure(ConnectionLost()))


class Loopback:
    """Resolves every name at once. The MemoryReactor of older releases of Twisted would use a thread."""

    def resolveHostName(self, receiver: IResolutionReceiver, _host: str, portNumber: int = 0, **_: object) -> None:
        receiver.addressResolved(IPv4Address("TCP", "127.0.0.1", portNumber))
        receiver.resolutionComplete()


@implementer(IReactorPluggableNameResolver)
class Net(MemoryReactorClock):
    """A reactor on which the test advances time and accepts, refuses, serves and drops connections."""

    def __init__(self) -> None:
        super().__init__()
        self.taken = 0
        self.nameResolver = cast("Any", Loopback())

    @property
    def attempts(self) -> list[int]:
        """The port of each connection attempt. Host names are ignored."""
        return [port for _, port, *_ in self.tcpClients]

    def accept(self) -> Peer:
        self.advance(0)
        host, port, factory, _, _ = self.tcpClients[self.taken]
        self.taken += 1
        peer = Peer(cast("Protocol", factory.buildProtocol(None)), IPv4Address("TCP", host, port))
        self.advance(0)  # the body follows the headers in the next turn
        return peer

    def refuse(self, error: Exception | None = None) -> None:
        self.advance(0)
        factory = self.tcpClients[self.taken][2]
        self.taken += 1
        factory.clientConnectionFailed(cast("Any", None), Failure(error or ConnectionRefusedError()))
        self.advance(ATTEMPT_DELAY_S)  # Twisted looks then whether the name has another address


REQUEST_SIZE_MAX = 1_000_000
TIME_MAX_S = 30.0


def raw_response(status: int, obj: object) -> bytes:
    body = json.dumps(obj).encode()
    return f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n".encode() + body


STREAM_HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n"


Script = Callable[[socket.socket, bytes], None]


@dataclass
class ScriptedNode:
    """A server on a loopback port, running in threads of this process.

    Attributes:
        script: called with the connection and the request, once a request is complete.
        tls: None serves plain HTTP.
        hides_reports: accept reports of checks without the script. A client sends them at random times.
        port: the listening port.
        requests: all requests that the script has received.
    """

    script: Script
    tls: ssl.SSLContext | None = None
    hides_reports: bool = False
    port: int = 0
    requests: list[bytes] = field(default_factory=list)
    _open: list[socket.socket] = field(default_factory=list)

    @property
    def url(self) -> str:
        return f"http{'' if self.tls is None else 's'}://127.0.0.1:{self.port}"

    def serve(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                connection, _ = listener.accept()
                connection.settimeout(TIME_MAX_S)
                self._open.append(connection)
                threading.Thread(target=self._serve, args=[connection], daemon=True).start()

    def close(self) -> None:
        for connection in self._open:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
            connection.close()

    def _serve(self, connection: socket.socket) -> None:
        if self.tls is not None:
            try:
                connection = self.tls.wrap_socket(connection, server_side=True)
            except OSError:  # the client does not trust us
                return
            self._open.append(connection)
        with suppress(OSError), connection:
            request = read_request(connection)
            if self.hides_reports and not request:  # a process has exited just before it could send its last report
                return
            if self.hides_reports and request.startswith(f"POST {USAGE_PATH} ".encode()):
                connection.sendall(raw_response(200, {}))
                return
            self.requests.append(request)
            self.script(connection, request)


@contextmanager
def scripted_node(script: Script, tls: ssl.SSLContext | None = None) -> Generator[ScriptedNode]:
    node = ScriptedNode(script, tls, hides_reports=True)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        node.port = listener.getsockname()[1]
        serving = threading.Thread(target=node.serve, args=[listener], daemon=True)
        serving.start()
        try:
            yield node
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            node.close()
    serving.join(TIME_MAX_S)


def read_request(connection: socket.socket) -> bytes:
    data = b""
    while b"\r\n\r\n" not in data and len(data) < REQUEST_SIZE_MAX:
        piece = connection.recv(65536)
        if not piece:
            return data
        data += piece
    head = data.partition(b"\r\n\r\n")[0].lower()
    _, found, length = head.partition(b"content-length: ")
    whole = len(head) + 4 + (int(length.split(b"\r\n")[0]) if found else 0)
    while len(data) < whole:
        piece = connection.recv(65536)
        if not piece:
            break
        data += piece
    return data


def certified(directory: Path) -> tuple[ssl.SSLContext, Path]:
    """Return a TLS context for a server on 127.0.0.1, and the certificate file that clients must trust."""
    authority = Authority.new(directory)
    return server_context(authority.pair("scripted", "127.0.0.1")), authority.file


def server_context(pair: Pair) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.certificate, pair.key)
    return context


def without_standbys() -> Any:
    """Return a context in which a test that plays the nodes sees only the program's own streams."""
    return patch.object(standby, "OPENS_AFTER_S", (NEVER_S, NEVER_S))
