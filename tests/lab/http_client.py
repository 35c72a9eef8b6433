"""A minimal HTTP client for nodes on this machine or in a network namespace. It is independent of the drills."""

import json
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Any

HTTP_PORT = 8080
RESPONSE_TIME_MAX_S = 5.0
"""Nodes respond in milliseconds, but a busy machine must not fail a drill."""

Place = Callable[[], AbstractContextManager[None]]
"""A context in which new sockets and processes belong to a network namespace."""

HERE: Place = nullcontext


@dataclass(frozen=True, slots=True)
class Response:
    status: int
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode("utf-8", "replace").strip()

    def json(self) -> Any:
        """Return the body as JSON. Raise ValueError if it is none."""
        return json.loads(self.body)


def connect(host: str, place: Place = HERE, timeout_s: float = RESPONSE_TIME_MAX_S) -> HTTPConnection:
    connection = HTTPConnection(host, HTTP_PORT, timeout=timeout_s)
    connection.auto_open = 0  # it would reconnect outside `place`
    with place():
        connection.connect()
    return connection


def request_on(
    connection: HTTPConnection,
    path: str,
    method: str = "GET",
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
) -> Response:
    """Return the response to one request. Raise OSError or HTTPException if there is none."""
    connection.request(method, path, body, headers or {})
    response = connection.getresponse()
    return Response(response.status, response.read())


def request(
    host: str,
    path: str,
    method: str = "GET",
    body: bytes | None = None,
    *,
    place: Place = HERE,
    timeout_s: float = RESPONSE_TIME_MAX_S,
    headers: Mapping[str, str] | None = None,
) -> Response:
    with closing(connect(host, place, timeout_s)) as connection:
        return request_on(connection, path, method, body, headers)
