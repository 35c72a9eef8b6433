"""Keep a TLS connection of the blocking client for its next request. A handshake costs more than most requests.

This module takes no lock, because a fork could leave it held.
The thread that removes the connection from its deque owns it.
"""

import _socket
import math
import os
import socket
import threading
import time
from collections import deque
from contextlib import suppress
from typing import NamedTuple

from onevalue.client.blocking.transports import Transport
from onevalue.common.protocol.keep_open import KEEPALIVE_INTERVAL_S


class Route(NamedTuple):
    """Where a connection leads, and how its certificate was verified."""

    address: str
    ca_file: str | None


class _Idle(NamedTuple):
    transport: Transport
    route: Route
    since_s: float
    thread_id: int


class KeptConnection:
    """Holds at most one idle connection. Any thread may use it, but only in the process that created it.

    Args:
        idle_max_s: how long after its last response a connection may be reused.
    """

    def __init__(self, idle_max_s: float = math.inf) -> None:
        self._idle_max_s = idle_max_s
        self._idle: deque[_Idle] = deque()
        self._pid = os.getpid()
        self._is_closed = False

    def take(self, route: Route) -> Transport | None:
        """Return the connection if it is still usable. The caller must close it, or put it back."""
        try:
            idle = self._idle.pop()
        except IndexError:
            return None
        if idle.route == route and self._is_usable(idle):
            return idle.transport
        idle.transport.close()
        return None

    def put(self, transport: Transport, route: Route) -> None:
        """Keep a connection whose response has just been read completely."""
        self._idle.append(_Idle(transport, route, time.monotonic(), threading.get_native_id()))
        self._close_all_but(0 if self._is_closed or self._pid != os.getpid() else 1)

    def close(self) -> None:
        """Close the connection, and any that is put later. This sends nothing, so a fork may close its copy."""
        self._is_closed = True
        self._close_all_but(0)

    def _close_all_but(self, count: int) -> None:
        with suppress(IndexError):  # another thread was faster
            while len(self._idle) > count:
                self._idle.popleft().transport.close()

    def _is_usable(self, idle: _Idle) -> bool:
        if self._pid != os.getpid() or time.monotonic() - idle.since_s > self._idle_max_s:
            return False
        is_bound_to_thread = not isinstance(idle.transport.sock, _socket.socket)  # as the sockets of gevent are
        if is_bound_to_thread and idle.thread_id != threading.get_native_id():
            return False
        return idle.transport.is_silent()


def enable_keepalive(sock: socket.socket) -> None:
    with suppress(OSError, AttributeError):  # the connection has ended, or the system lacks the option
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        idle_option = getattr(socket, "TCP_KEEPALIVE", None) or socket.TCP_KEEPIDLE  # the first is macOS's name
        sock.setsockopt(socket.IPPROTO_TCP, idle_option, KEEPALIVE_INTERVAL_S)
