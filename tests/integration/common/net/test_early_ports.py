"""Ports wait for an address that the host does not have yet."""

import errno
import socket
import sys
from collections.abc import Callable
from typing import Any
from unittest import skipIf

import pytest
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import DatagramProtocol, Factory
from twisted.internet.ssl import CertificateOptions
from twisted.internet.testing import MemoryReactorClock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.net.early_ports import EarlyPorts

HOST = "127.0.0.1"


class Refusing(MemoryReactorClock):
    """A reactor on which every listen call fails with this error."""

    error = errno.EADDRNOTAVAIL

    def _refuse(self, port: int, _protocol: object, interface: str = "") -> Any:
        raise CannotListenError(interface, port, OSError(self.error, "no"))

    listenTCP = listenUDP = _refuse


@skipIf(sys.platform != "linux", reason="only there a port can wait")
class EarlyPortsTests(SynchronousTestCase):
    def listeners(self) -> list[Callable[[], Any]]:
        reactor = EarlyPorts(Refusing())
        return [
            lambda: reactor.listenTCP(0, Factory(), interface=HOST),
            lambda: reactor.listenSSL(0, Factory(), CertificateOptions(), interface=HOST),
            lambda: reactor.listenUDP(0, DatagramProtocol(), interface=HOST),
        ]

    def test_a_port_opens_although_its_address_is_missing(self) -> None:
        for listen in self.listeners():
            with capturedLogs() as written:
                port = listen()
            self.addCleanup(port.socket.close)
            assert port.socket.getsockopt(socket.IPPROTO_IP, socket.IP_FREEBIND) == 1
            assert [event["where"] for event in written if "where" in event] == [f"{HOST}:0"]

    def test_a_port_in_use_is_an_error(self) -> None:
        self.patch(Refusing, "error", errno.EADDRINUSE)
        for listen in self.listeners():
            with pytest.raises(CannotListenError):
                listen()
