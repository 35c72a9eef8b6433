"""Tell a host that has vanished from a program that is frozen or has exited, by the kernel's record of a connection.

The kernel of a frozen program still acknowledges packets, and that of an exited one closes the connection. Only Linux
provides the record. Elsewhere no host counts as silent.
"""

import socket
import struct
import sys
from contextlib import suppress
from typing import Final

KEEPALIVE_IDLE_S: Final = 30
KEEPALIVE_INTERVAL_S: Final = 10
KEEPALIVE_PROBES: Final = 3

SILENT_AFTER_S: Final = 45.0  # longer than a live host can go without a keepalive probe

_ESTABLISHED: Final = b"\x01"  # tcpi_state, the first field
_TCP_INFO: Final = struct.Struct("=2xBB52xI")  # tcpi_retransmits, tcpi_probes and tcpi_last_ack_recv


def shorten_keepalive(transport: object) -> None:
    """Make the kernel close an idle connection about a minute after its peer has vanished, instead of two hours."""
    if (handle := _socket_of(transport)) is not None:
        with suppress(OSError):  # the connection is already closed
            handle.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
            handle.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
            handle.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, KEEPALIVE_PROBES)


def disable_user_timeout(transport: object) -> None:
    """Keep a connection whose peer does not read. TCP_USER_TIMEOUT would close it, as if that peer had exited."""
    if (handle := _socket_of(transport)) is not None:
        with suppress(OSError):
            handle.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 0)


def silence_s(transport: object) -> float:
    """Return how long the peer's host has been ignoring packets; 0 unless that is at least SILENT_AFTER_S.

    This also works for a lost connection, in its producer's `stopProducing`. Twisted closes the socket only after that.
    """
    if (handle := _socket_of(transport)) is None:
        return 0.0
    try:
        info = handle.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        retransmits, probes, last_ack_ms = _TCP_INFO.unpack(info)
    except OSError, struct.error:
        return 0.0
    # A peer that does not read gets a probe only every two minutes, so its last acknowledgement may be old too.
    is_unanswered = retransmits > 0 or probes > 1
    last_ack_s: float = last_ack_ms / 1000
    return last_ack_s if is_unanswered and last_ack_s >= SILENT_AFTER_S else 0.0


def is_closed_by_peer(transport: object) -> bool:
    """Return whether the kernel has seen the peer's close. Twisted reports that only after all data before it."""
    if (handle := _socket_of(transport)) is not None:
        with suppress(OSError):
            return handle.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, len(_ESTABLISHED)) != _ESTABLISHED
    return False


def peek(transport: object, size_max: int) -> bytes:
    """Return the data that has arrived, without taking it."""
    if (handle := _socket_of(transport)) is not None:
        with suppress(OSError):
            return handle.recv(size_max, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    return b""


def _socket_of(transport: object) -> socket.socket | None:
    handle = getattr(transport, "socket", None)  # not getHandle(), which may be a TLS object
    is_tcp = isinstance(handle, socket.socket) and handle.family != socket.AF_UNIX
    return handle if is_tcp and sys.platform == "linux" else None
