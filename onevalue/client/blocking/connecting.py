"""Look up a URL, and connect to the best of its addresses within a deadline."""

import errno
import os
import selectors
import socket
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from typing import Any, cast
from urllib.parse import urlsplit

from onevalue.client.blocking.fork_safety import delaying_forks_briefly
from onevalue.client.blocking.transports import Deadline, TlsTransport, Transport
from onevalue.client.blocking.trust import context_for
from onevalue.client.node_choice.addresses import LOOKUP_LIFETIME_S, URLS_MAX, Addresses
from onevalue.client.urls import PORTS

ATTEMPT_PAUSE_S = 0.25  # delay before also trying a host's next address (Happy Eyeballs, RFC 8305)

ADDRESSES = Addresses()
"""Shared by all blocking clients of the process."""

_CONNECTING = (errno.EINPROGRESS, errno.EWOULDBLOCK)

_LOOKUPS: dict[str, tuple[Sequence[Any], float]] = {}
"""For each URL, the result of its last lookup, and when that expires."""


class NotNeededError(ConnectionAbortedError):
    """The client has given up a connection that it was opening."""


def look_up(url: str, address: str | None = None) -> Sequence[Any]:
    """Return the results of `getaddrinfo` in the order to try. With an IP address, there is no lookup."""
    parts = urlsplit(url)
    port = parts.port or PORTS[parts.scheme]
    with delaying_forks_briefly():
        found = socket.getaddrinfo(address or parts.hostname, port, type=socket.SOCK_STREAM)
    if address is not None:
        return found
    if len(_LOOKUPS) >= URLS_MAX:
        _LOOKUPS.clear()
    _LOOKUPS[url] = (found, time.monotonic() + LOOKUP_LIFETIME_S)
    return in_order(url, found)


def recent_lookup(url: str) -> Sequence[Any]:
    found, expires_s = _LOOKUPS.get(url, ((), 0.0))
    return found if time.monotonic() < expires_s else ()


def forget_lookup(url: str) -> None:
    _LOOKUPS.pop(url, None)


def in_order(url: str, found: Sequence[Any]) -> list[Any]:
    by_address = {result[4][0]: result for result in found}
    return [by_address[address] for address in ADDRESSES.ordered(url, by_address)]


def connect(
    url: str,
    deadline: Deadline,
    ca_file: str | None,
    addresses: Sequence[Any] = (),
    on_connected: Callable[[socket.socket], None] = lambda _: None,
    *,
    is_urgent: bool = False,
) -> Transport:
    """Connect to a node, using TLS for https. Raise OSError or ValueError if all its addresses fail.

    `on_connected` gets the socket before the handshake, for which a busy node may keep the client waiting.
    """
    parts = urlsplit(url)
    name = (parts.hostname or "").removesuffix(".")  # a final dot is only for DNS, and no certificate has one
    refused = OSError("the host name has no address")
    addresses = addresses or look_up(url)
    began_s = time.monotonic()
    with closing(_attempts(addresses, deadline)) as attempts:
        for sock, error, address in attempts:
            try:
                if error:
                    raise OSError(error, os.strerror(error))  # noqa: TRY301  # handle all failures alike
                ADDRESSES.note_connection(url, time.monotonic() - began_s)
                deadline.left_s()  # a later timeout would leave in doubt whether the request was sent
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                on_connected(sock)
                if parts.scheme != "https":
                    return Transport(sock)
                transport = TlsTransport(sock, context_for(ca_file, is_urgent=is_urgent), name)
                transport.handshake(deadline)
            except OSError as reason:
                sock.close()
                if isinstance(reason, NotNeededError):  # the address is not at fault
                    raise
                ADDRESSES.note_failure(url, address)
                refused = reason
            else:
                return transport
    raise refused


def _attempts(addresses: Sequence[Any], deadline: Deadline) -> Generator[tuple[socket.socket, int, str]]:
    """Connect to the addresses concurrently. As each completes, yield its socket, its errno (or 0) and its IP address.

    The next attempt starts after ATTEMPT_PAUSE_S, or when the caller resumes the generator.
    """
    waiting = list(addresses)
    with selectors.DefaultSelector() as pending:
        try:
            while waiting or pending.get_map():
                if waiting:
                    family, kind, protocol, _, address = waiting.pop(0)
                    sock = socket.socket(family, kind, protocol)
                    sock.setblocking(False)
                    error = sock.connect_ex(address)
                    if error not in _CONNECTING:
                        yield sock, error, address[0]
                        continue
                    pending.register(sock, selectors.EVENT_WRITE, address[0])
                left_s = deadline.left_s()
                for key, _ in pending.select(min(ATTEMPT_PAUSE_S, left_s) if waiting else left_s):
                    sock = cast("socket.socket", key.fileobj)
                    pending.unregister(sock)
                    yield sock, sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR), key.data
        finally:
            for key in pending.get_map().values():
                cast("socket.socket", key.fileobj).close()
