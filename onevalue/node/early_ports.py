"""Open ports at addresses that this host does not have yet: it may have booted before its network is up.

A port of the system can wait for its address on Linux. Elsewhere a node without the address does not start.
"""

import errno
import socket
import sys
from collections.abc import Callable
from typing import Any

from twisted.internet import tcp, udp
from twisted.internet.error import CannotListenError
from twisted.logger import Logger

from onevalue.common.types import Reactor, host_port

_IP_FREEBIND = 15
"""The number of this option of Linux, which serves IPv6 too. Python before 3.14 has no name for it."""

_LOG = Logger(namespace="onevalue")


class _EarlyTcp(tcp.Port):
    def createInternetSocket(self) -> socket.socket:
        return _freed(super().createInternetSocket())


class _EarlyUdp(udp.Port):
    def createInternetSocket(self) -> socket.socket:
        return _freed(super().createInternetSocket())


def open_ports_early(reactor: Reactor) -> None:
    """Have the reactor open each port now, and let it wait where this host does not have the address yet."""
    if sys.platform == "linux":
        reactor.listenTCP = _early(reactor, type(reactor).listenTCP, _EarlyTcp)
        reactor.listenUDP = _early(reactor, type(reactor).listenUDP, _EarlyUdp)


def _early(reactor: Reactor, usual: Callable[..., Any], kind: Callable[..., Any]) -> Callable[..., Any]:
    """Return a method that does what the `usual` one does, and has a port of this kind where there is no address."""

    def listen(*args: Any, **keywords: Any) -> Any:
        try:
            return usual(reactor, *args, **keywords)
        except CannotListenError as error:
            if getattr(error.socketError, "errno", 0) != errno.EADDRNOTAVAIL:
                raise
            where = host_port(error.interface, error.port)
        port = kind(*args, **keywords, reactor=reactor)
        port.startListening()
        _LOG.warn("this host does not have the address of {where} yet: the port waits for it", where=where)
        return port

    return listen


def _freed(handle: socket.socket) -> socket.socket:
    handle.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
    return handle
