"""An in-memory reactor for gossip tests: virtual time, recorded UDP packets, and threads that the test runs."""

from collections.abc import Callable
from typing import Any

from twisted.internet.address import IPv4Address
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IHostResolution, IResolutionReceiver
from twisted.internet.protocol import DatagramProtocol
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure

from onevalue.common.types import Address


class UdpPort:
    """A datagram transport, its port and its socket.

    Attributes:
        fault: raised by every write.
        options: the socket options.
    """

    def __init__(self, reactor: GossipReactor, protocol: DatagramProtocol) -> None:
        self.written: list[tuple[bytes, Address]] = []
        self.fault: Exception | None = None
        self.options: dict[tuple[int, int], int] = {}
        self.open = True
        self.protocol = protocol
        self._reactor = reactor
        protocol.makeConnection(self)

    def write(self, data: bytes, address: Address) -> None:
        if self.fault is not None:
            raise self.fault
        self.written.append((data, address))

    def getHandle(self) -> UdpPort:
        return self

    def setsockopt(self, level: int, option: int, value: int) -> None:
        self.options[level, option] = value

    def stopListening(self) -> None:
        self.open = False


class Pool:
    """A thread pool that runs its jobs only in `run`."""

    def __init__(self) -> None:
        self._work: list[Callable[[], None]] = []

    def callInThreadWithCallback(self, result: Callable[..., None], work: Callable[..., Any], *args: Any) -> None:
        def do() -> None:
            try:
                value = work(*args)
            except Exception:  # noqa: BLE001  # as a thread pool does
                result(False, Failure())
            else:
                result(True, value)

        self._work.append(do)

    def run(self) -> int:
        """Run all pending jobs, and return their number."""
        work, self._work = self._work, []
        for each in work:
            each()
        return len(work)


class GossipReactor(MemoryReactorClock):
    """A reactor whose TCP is that of Twisted's MemoryReactor.

    Attributes:
        tcp_taken: no TCP port is free.
    """

    def __init__(self) -> None:
        super().__init__()
        self.udp_ports: list[UdpPort] = []
        self.tcp_taken = False
        self.pool = Pool()

    def listenUDP(self, port: int, protocol: DatagramProtocol, interface: str = "", maxPacketSize: int = 0) -> UdpPort:
        assert maxPacketSize >= 65535, (port, interface)
        self.udp_ports.append(UdpPort(self, protocol))
        return self.udp_ports[-1]

    def listenTCP(self, port: int, factory: Any, backlog: int = 50, interface: str = "") -> Any:
        if self.tcp_taken:
            raise CannotListenError(interface, port, OSError("Address already in use"))
        return super().listenTCP(port, factory, backlog, interface)

    def callFromThread(self, work: Callable[..., None], *args: Any) -> None:
        work(*args)

    def getThreadPool(self) -> Pool:
        return self.pool


class Names:
    """A resolver whose lookups the test completes."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, IResolutionReceiver]] = []

    def resolveHostName(self, receiver: IResolutionReceiver, host: str) -> IHostResolution | None:
        self.asked.append((host, receiver))
        return None

    def respond(self, index: int, *hosts: str) -> None:
        receiver = self.asked[index][1]
        for host in hosts:
            receiver.addressResolved(IPv4Address("TCP", host, 0))
        receiver.resolutionComplete()
