"""Sends and receives the packets and streams of gossip.

The engine uses the interface `Transport`. `Sockets` implements it with real UDP and TCP ports; the simulator has an
implementation of its own.
"""

import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from typing import Protocol as TypingProtocol

from twisted.internet.defer import Deferred, DeferredList, maybeDeferred
from twisted.internet.endpoints import TCP4ClientEndpoint, TCP6ClientEndpoint
from twisted.internet.error import MessageLengthError
from twisted.internet.protocol import DatagramProtocol
from twisted.internet.udp import Port
from twisted.python.failure import Failure

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.net.early_ports import EarlyPorts
from onevalue.common.scheduling.deferreds import InFlight
from onevalue.common.scheduling.scheduler import Worker
from onevalue.common.types import Address, Reactor
from onevalue.gossip.free_port import FreePort
from onevalue.gossip.streams import InboundStream, MessageReader, OutboundStream, StreamContext, StreamFactory, TakeCall
from onevalue.gossip.swim.stream_requests import StreamRequest
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import StreamMessage
from onevalue.gossip.wire.streams import Outgoing

RECEIVE_BUFFER = 65536  # the size of the largest datagram that can be received without truncation, in bytes

UDP_BUFFER = 2 * 1024 * 1024
"""The UDP receive buffer to request, as in memberlist. The default 208 KiB hold only about 200 packets.

The kernel caps it at `net.core.rmem_max`.
"""

ACCEPT_QUEUE_MAX = 1024  # The listen backlog. After a power loss, all hosts dial the same few join addresses at once.

TURN_TIME_MAX_S = 0.01
"""The time spent on packets per reactor turn, plus at most one packet. Twisted limits only the bytes."""

INBOUND_STREAMS_MAX = 128
"""The maximum number of inbound connections. Further ones are closed unread, as in memberlist."""


class Receiver(TypingProtocol):
    """The callbacks to which a transport delivers its input. They must not raise."""

    def datagram_received(self, data: bytes, source: Address) -> None:
        """Handle a packet."""

    def stream_received(self, message: StreamMessage) -> Outgoing | None:
        """Return the response to a request on an inbound stream, or None to close the stream."""

    def stream_malformed(self, error: RemoteProtocolError, host: str) -> None:
        """Record that `host` sent an invalid message on a stream."""

    def stream_ended(self, request_id: int, result: StreamMessage | Failure) -> None:
        """Handle the response on an outbound stream, or its failure."""


class Transport(TypingProtocol):
    @property
    def inbound(self) -> int:
        """Number of open streams that other nodes opened."""

    def open(self, receiver: Receiver) -> None:
        """Open the ports, and deliver all input to `receiver`.

        Raises:
            CannotListenError: a port is in use. All ports are left closed.
        """

    def send(self, data: bytes, address: Address) -> None:
        """Send a packet, which may be lost."""

    def ask(self, request: StreamRequest) -> None:
        """Open a stream. The receiver is notified of its result by the request's deadline."""

    def close(self) -> Deferred[Any]:
        """Fail the pending streams and close the ports. Fire when everything is closed."""


class Sockets:
    """The transport of a real node: one UDP and one TCP port of the same number.

    Args:
        bind: numeric host, and port.
        stream_time_max_s: seconds that a stream opened by another node may take.
        free_port: sockets that are already bound to `bind`, unless an earlier node has used them.

    Attributes:
        take_call: builds the protocol for HTTP calls from other nodes. If None, an HTTP call counts as malformed.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        bind: Address,
        envelope: Envelope,
        stream_time_max_s: float,
        free_port: FreePort | None = None,
    ) -> None:
        self._reactor = reactor
        self._bind = bind
        self._free_port = free_port
        self._envelope = envelope
        self._stream_time_max_s = stream_time_max_s
        self.take_call: TakeCall | None = None
        self._ports: list[Any] = []  # IListeningPort of UDP and TCP, which annotate stopListening differently
        self._udp: Udp | None = None
        self._connections: Connections | None = None

    @property
    def inbound(self) -> int:
        return 0 if self._connections is None else self._connections.inbound

    def open(self, receiver: Receiver) -> None:
        host, _ = self._bind
        udp = Udp(self._reactor, receiver.datagram_received, ipv6=":" in host)
        connections = Connections(
            reactor=self._reactor,
            envelope=self._envelope,
            time_max_s=self._stream_time_max_s,
            receiver=receiver,
            take_call=self.take_call,
        )
        if self._free_port is not None and self._free_port.is_open:
            self._adopt(self._free_port, udp, connections.factory)
        else:
            self._listen(udp, connections.factory)
        with suppress(OSError):  # some systems refuse what is above their limit
            self._ports[0].getHandle().setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, UDP_BUFFER)
        self._udp = udp
        self._connections = connections

    def _listen(self, udp: Udp, factory: StreamFactory) -> None:
        host, port = self._bind
        listener = EarlyPorts(self._reactor)
        self._ports.append(listener.listenUDP(port, udp, interface=host, maxPacketSize=RECEIVE_BUFFER))
        try:
            self._ports.append(listener.listenTCP(port, factory, ACCEPT_QUEUE_MAX, host))
        except Exception:
            self._ports.pop().stopListening()
            raise

    def _adopt(self, port: FreePort, udp: Udp, factory: StreamFactory) -> None:
        port.tcp.listen(ACCEPT_QUEUE_MAX)
        self._ports.append(self._reactor.adoptDatagramPort(port.udp.fileno(), port.udp.family, udp, RECEIVE_BUFFER))
        self._ports.append(self._reactor.adoptStreamPort(port.tcp.fileno(), port.tcp.family, factory))
        port.close()  # the reactor has duplicated the descriptors

    def send(self, data: bytes, address: Address) -> None:
        if self._udp is not None:
            self._udp.send(data, address)

    def ask(self, request: StreamRequest) -> None:
        if self._connections is not None:
            self._connections.open(request)

    def close(self) -> Deferred[Any]:
        ports, self._ports = self._ports, []
        closing = [] if self._connections is None else [self._connections.close()]
        return DeferredList([*closing, *(maybeDeferred(port.stopListening) for port in ports)], consumeErrors=True)


class Udp(DatagramProtocol):
    """The UDP socket.

    Args:
        received: called with each packet, and the numeric host and port of its sender.
        ipv6: whether it is an IPv6 socket. It reaches IPv4 hosts by their mapped addresses, like ::ffff:10.0.0.2.
    """

    noisy = False

    def __init__(self, reactor: Reactor, received: Callable[[bytes, Address], None], *, ipv6: bool) -> None:
        self._reactor = reactor
        self._received = received
        self._ipv6 = ipv6
        self._turn_end: float | None = None

    def datagramReceived(self, datagram: bytes, addr: Address) -> None:
        """Deliver a packet, and stop reading for this reactor turn if its time is used up."""
        if self._turn_end is None:
            self._turn_end = self._reactor.seconds() + TURN_TIME_MAX_S
            self._reactor.callLater(0, self._begin_turn)
        self._received(datagram, (addr[0], addr[1]))
        if self._reactor.seconds() >= self._turn_end:
            self._set_bytes_per_turn(0)

    def _begin_turn(self) -> None:
        self._turn_end = None
        self._set_bytes_per_turn(Port.maxThroughput)

    def _set_bytes_per_turn(self, size: int) -> None:
        port: Any = self.transport
        if port is not None:
            port.maxThroughput = size

    def send(self, data: bytes, address: Address) -> None:
        """Send a packet, or drop it if that fails. Gossip tolerates loss."""
        if self.transport is None:
            return
        host, port = address
        if self._ipv6 and ":" not in host:
            host = f"::ffff:{host}"
        try:
            self.transport.write(data, (host, port))
        except OSError, ValueError, OverflowError, MessageLengthError:
            # No route, a full buffer, an unsupported address family, a closed port, or too large a packet.
            return


class Connections:
    """The TCP connections of one node, in both directions.

    Args:
        time_max_s: seconds that a stream opened by another node may take.
        take_call: builds the protocol for HTTP calls from other nodes.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        envelope: Envelope,
        time_max_s: float,
        receiver: Receiver,
        take_call: TakeCall | None = None,
    ) -> None:
        self.factory = StreamFactory(self._open_inbound)
        self._reactor = reactor
        self._context = StreamContext(reactor, envelope, Worker(reactor))
        self._time_max_s = time_max_s
        self._receiver = receiver
        self._take_call = take_call
        self._inbound: list[MessageReader] = []
        self._outbound: list[MessageReader] = []
        self._in_flight = InFlight()  # outbound streams, from dialling to the response
        self._closed = False

    @property
    def inbound(self) -> int:
        """Number of open connections that others opened."""
        return len(self._inbound)

    def open(self, request: StreamRequest) -> None:
        """Open a stream and send the request. After `close` the stream fails at once."""
        if self._closed:
            self._receiver.stream_ended(request.request_id, Failure(ConnectionError("this node has stopped")))
            return
        time_s = max(0.0, request.deadline - self._reactor.seconds())
        host, port = request.address
        endpoint = (TCP6ClientEndpoint if ":" in host else TCP4ClientEndpoint)(self._reactor, host, port, time_s)
        stream = OutboundStream(self._context, time_s, self._outbound, request.data)
        pending: Deferred[Any] = endpoint.connect(StreamFactory(lambda: stream)).addCallback(lambda _: stream.done)
        pending.addTimeout(time_s, self._reactor)
        self._in_flight.add(pending).addBoth(lambda result: self._receiver.stream_ended(request.request_id, result))

    def close(self) -> Deferred[Any]:
        """Abort all connections and accept no more. The Deferred fires once all are closed."""
        self._closed = True
        streams = self._inbound + self._outbound
        gone = [stream.gone for stream in streams]
        for stream in streams:
            stream.abort()
        self._in_flight.cancel()
        return DeferredList(gone)

    def _open_inbound(self) -> InboundStream | None:
        if self._closed or len(self._inbound) >= INBOUND_STREAMS_MAX:
            return None
        receiver = self._receiver
        return InboundStream(
            self._context,
            self._time_max_s,
            self._inbound,
            receiver.stream_received,
            receiver.stream_malformed,
            self._take_call,
        )
