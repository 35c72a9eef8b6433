"""Envelopes, and an in-memory HTTP connection that can tamper with signed messages."""

import os
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure
from twisted.web.client import ResponseDone
from twisted.web.http_headers import Headers

from onevalue.gossip.wire.encryption import Envelope, Keyring
from tests.support.web.node import Response, WebNode

OLD, NEW = bytes(range(16)), bytes(range(100, 132))
Request = tuple[str, bytes, dict[str, str]]
"""Path, body and headers of a POST."""


def envelope(*keys: bytes, label: bytes = b"", incoming: bool = True, outgoing: bool = True) -> Envelope:
    """Return an envelope with these keys, the primary first."""
    ring = Keyring(keys, os.urandom) if keys else None
    return Envelope(label, ring, incoming, outgoing)


class AgentResponse:
    def __init__(self, response: Response) -> None:
        self.code = response.status
        self.headers = Headers({name: [value] for name, value in response.headers.items()})
        self._body = response.body

    def deliverBody(self, protocol: Protocol) -> None:
        protocol.dataReceived(self._body)
        protocol.connectionLost(Failure(ResponseDone()))


class TamperingConnection:
    """A connection that records all messages. `on_request` and `on_response` may tamper with them."""

    def __init__(self, node: WebNode) -> None:
        self.node = node
        self.on_request: Callable[[Request], Request] = lambda request: request
        self.on_response: Callable[[Response], Response] = lambda response: response
        self.requests: list[Request] = []
        self.responses: list[Response] = []

    def post(self, url: Any, *, data: bytes = b"", headers: Headers | None = None, **_: Any) -> Deferred[Any]:
        lines = {name.decode(): values[0].decode() for name, values in (headers or Headers()).getAllRawHeaders()}
        self.requests.append(("/" + "/".join(url.path), data, lines))
        path, body, lines = self.on_request(self.requests[-1])
        self.responses.append(self.node.request("POST", path, body, lines))
        return succeed(AgentResponse(self.on_response(self.responses[-1])))
