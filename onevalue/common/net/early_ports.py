"""Listen on addresses that this host does not have yet, because it booted before its network was up.

This uses IP_FREEBIND, so it works on Linux only. Elsewhere the node fails to start.
"""

import errno
import socket
import sys
from collections.abc import Callable
from typing import Any

from twisted.internet import tcp, udp
from twisted.internet.error import CannotListenError
from twisted.logger import Logger
from twisted.protocols.tls import TLSMemoryBIOFactory

from onevalue.common.types import Reactor, host_port

_LOG = Logger(namespace="onevalue")


class EarlyPorts:
    """A reactor wrapper for server endpoints. Its ports can bind to an address that the host does not have yet."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor

    def __getattr__(self, name: str) -> Any:
        """Delegate all other attributes, such as `listenUNIX`, to the real reactor."""
        return getattr(self._reactor, name)

    def listenTCP(self, *args: Any, **keywords: Any) -> Any:
        return self._listen(self._reactor.listenTCP, _FreeTcpPort, *args, **keywords)

    def listenSSL(self, port: int, factory: Any, contextFactory: Any, **keywords: Any) -> Any:
        return self.listenTCP(port, _TlsFactory(contextFactory, isClient=False, wrappedFactory=factory), **keywords)

    def listenUDP(self, *args: Any, **keywords: Any) -> Any:
        return self._listen(self._reactor.listenUDP, _FreeUdpPort, *args, **keywords)

    def _listen(self, listen: Callable[..., Any], fallback: Callable[..., Any], *args: Any, **keywords: Any) -> Any:
        try:
            return listen(*args, **keywords)
        except CannotListenError as error:
            if sys.platform != "linux" or getattr(error.socketError, "errno", 0) != errno.EADDRNOTAVAIL:
                raise
            where = host_port(error.interface, error.port)
        port = fallback(*args, **keywords, reactor=self._reactor)
        port.startListening()
        _LOG.warn("this host does not have the address of {where} yet: the port waits for it", where=where)
        return port


class _TlsFactory(TLSMemoryBIOFactory):
    def buildProtocol(self, addr: Any) -> Any:
        """Pass on a full server's refusal. Twisted would wrap the None, and log a traceback."""
        wrapped = self.wrappedFactory.buildProtocol(addr)
        return None if wrapped is None else self.protocol(self, wrapped)


class _FreeTcpPort(tcp.Port):
    def createInternetSocket(self) -> socket.socket:
        return _with_freebind(super().createInternetSocket())


class _FreeUdpPort(udp.Port):
    def createInternetSocket(self) -> socket.socket:
        return _with_freebind(super().createInternetSocket())


def _with_freebind(handle: socket.socket) -> socket.socket:
    handle.setsockopt(socket.IPPROTO_IP, socket.IP_FREEBIND, 1)  # also valid for IPv6
    return handle
