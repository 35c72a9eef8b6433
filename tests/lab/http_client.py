"""A blocking HTTP client for nodes on this machine or in a network namespace."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Any

from twisted.web.http_headers import Headers

from tests.lab.namespaces import LOCAL, Namespace
from tests.support.web.whole_writes import on_purpose

HTTP_PORT = 8080
RESPONSE_TIME_MAX_S = 5.0
"""Nodes respond in milliseconds, but a busy machine must not fail a drill."""


@dataclass
class Response:
    status: int
    body: bytes
    headers: Headers

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        return json.loads(self.body)

    def header(self, name: str) -> str | None:
        values = self.headers.getRawHeaders(name)
        return values[0] if values else None


def connect(
    host: str, machine: Namespace = LOCAL, timeout_s: float = RESPONSE_TIME_MAX_S, port: int = HTTP_PORT
) -> HTTPConnection:
    connection = HTTPConnection(host.strip("[]"), port, timeout=timeout_s)
    connection.auto_open = 0  # it would reconnect outside the namespace
    with machine.inside():
        connection.connect()
    return connection


def request_on(
    connection: HTTPConnection,
    method: str,
    path: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
) -> Response:
    """Return the response to one request. Raise OSError or HTTPException if there is none."""
    connection.request(method, path, body, on_purpose(method, path, headers))
    response = connection.getresponse()
    received = Headers()
    for name, value in response.getheaders():
        received.addRawHeader(name, value)
    return Response(response.status, response.read(), received)
