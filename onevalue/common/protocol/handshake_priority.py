"""How a TLS client shows that someone waits for it, before the node has spent anything on its handshake."""

from typing import Final

URGENT_PROTOCOL: Final = "onevalue-urgent"
"""Offered with ALPN, after HTTP/1.1. No server chooses it."""

_MARKS: Final = (URGENT_PROTOCOL.encode(), b"\x02h2\x08http/1.1")  # curl and browsers offer HTTP/2, unlike our streams


def is_urgent(client_hello: bytes) -> bool:
    return any(mark in client_hello for mark in _MARKS)
