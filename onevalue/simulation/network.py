"""A simulated network for packets, streams and HTTP calls, with latency, loss, duplication and partitions.

A packet may be lost, duplicated or delayed, and therefore reordered. Streams and HTTP calls model TCP: a loss costs a
retransmission delay. A host without a node refuses connections; a powered-off host does not respond at all.
"""

import zlib
from collections.abc import Callable
from dataclasses import dataclass, field
from math import exp, log
from random import Random
from typing import Any, Protocol

from twisted.internet.defer import CancelledError, Deferred, fail, succeed
from twisted.internet.error import CannotListenError, ConnectionRefusedError  # noqa: A004  # Twisted has its own
from twisted.python.failure import Failure

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Address
from onevalue.gossip.swim.stream_requests import StreamRequest
from onevalue.gossip.transport import Receiver
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import StreamMessage
from onevalue.gossip.wire.streams import StreamDecoder
from onevalue.simulation.clock import Clock, NodeClock

IP_AND_UDP_HEADERS = 28  # the overhead per packet, in bytes
SMALL_PACKET_SIZE_MAX = 200  # enough for a probe and its ack
RETRANSMISSION_S = 0.2  # TCP's initial retransmission timeout. It doubles with each loss.
BUFFERED_MAX = 256  # The packets that the kernel buffers for a stalled process. Further ones are dropped.
TRIPS_PER_REQUEST = 3  # one-way trips until a request arrives: two for the handshake, one for the request


@dataclass(frozen=True, slots=True)
class Latency:
    """A distribution of one-way delays: a fixed minimum plus a lognormal part, defined by overall median and sigma."""

    floor_s: float
    median_s: float
    sigma: float

    def draw(self, rng: Random) -> float:
        """Return one delay in seconds."""
        return self.floor_s + rng.lognormvariate(log(self.median_s - self.floor_s), self.sigma)

    @property
    def slow_s(self) -> float:
        """The 99th percentile."""
        return self.floor_s + exp(log(self.median_s - self.floor_s) + 2.326 * self.sigma)


LATENCIES = {
    "lan": Latency(floor_s=0.0001, median_s=0.00025, sigma=0.5),
    "wan": Latency(floor_s=0.010, median_s=0.040, sigma=0.6),
}


@dataclass(frozen=True, slots=True)
class Link:
    """The link between any two hosts.

    Attributes:
        loss: the fraction of packets that are lost, in each direction.
        copies: the fraction of packets that are duplicated.
        spikes: the fraction of packets that get an extra delay of up to `spike_s`.
    """

    latency: Latency
    loss: float = 0.0
    copies: float = 0.0
    spikes: float = 0.0
    spike_s: float = 0.5


HttpResponse = tuple[int, dict[str, str], bytes]  # a simulated HTTP response: status, headers and body


class HttpServer(Protocol):
    def __call__(self, headers: dict[str, str], body: bytes) -> Deferred[HttpResponse]:
        """Handle a request, and fire with the response."""


@dataclass(eq=False)
class Endpoint:
    """A node's attachment to the network, and its gossip Transport.

    Attributes:
        packets, packet_bytes, stream_bytes, http_bytes: totals sent; packets include IP and UDP headers.
        buffered: the packets that have arrived since the process stalled.
    """

    network: Network
    address: Address
    clock: NodeClock
    envelope: Envelope
    http: HttpServer | None = None
    packets: int = 0
    packet_bytes: int = 0
    stream_bytes: int = 0
    http_bytes: int = 0
    buffered: int = 0
    receiver: Receiver | None = field(default=None, repr=False)
    on_packet: Callable[[Endpoint, bytes], None] | None = field(default=None, repr=False)

    @property
    def host(self) -> str:
        return self.address[0]

    @property
    def inbound(self) -> int:
        """See Transport. Return 0: a simulated stream is read and answered in one step."""
        return 0

    @property
    def bytes_sent(self) -> int:
        return self.packet_bytes + self.stream_bytes + self.http_bytes

    def open(self, receiver: Receiver) -> None:
        self.receiver = receiver
        self.network.attach(self)

    def send(self, data: bytes, address: Address) -> None:
        self.packets += 1
        self.packet_bytes += len(data) + IP_AND_UDP_HEADERS
        if self.on_packet is not None:
            self.on_packet(self, data)
        self.network.send(self, data, address)

    def ask(self, request: StreamRequest) -> None:
        self.network.ask(self, request)

    def close(self) -> Deferred[Any]:
        self.network.detach(self)
        return succeed(None)

    def stream_ended(self, request_id: int, result: StreamMessage | Failure) -> None:
        if self.receiver is not None:
            self.receiver.stream_ended(request_id, result)


class Network:
    """All hosts, the nodes that listen on them, and the faults between them.

    Attributes:
        cuts: the (source, destination) pairs of hosts that are partitioned.
        without_udp: hosts whose UDP is blocked in both directions; TCP works.
        without_large_packets: hosts whose link passes only packets up to SMALL_PACKET_SIZE_MAX, and so no stream.
        gone: hosts that are powered off.
        digest: a checksum of all delivered packets and their times, to verify determinism.
    """

    def __init__(self, clock: Clock, rng: Random, link: Link) -> None:
        self.link = link
        self.cuts: dict[tuple[str, str], None] = {}
        self.without_udp: dict[str, None] = {}
        self.without_large_packets: dict[str, None] = {}
        self.gone: dict[str, None] = {}
        self.digest = 0
        self._clock = clock
        self._rng = rng
        self._endpoints: dict[Address, Endpoint] = {}
        self._by_host: dict[str, Endpoint] = {}

    def attach(self, endpoint: Endpoint) -> None:
        """Bind an endpoint to its address. Raise CannotListenError if that is in use."""
        if endpoint.address in self._endpoints:
            raise CannotListenError(*endpoint.address, OSError("Address already in use"))
        self._endpoints[endpoint.address] = self._by_host[endpoint.host] = endpoint

    def detach(self, endpoint: Endpoint) -> None:
        if self._endpoints.get(endpoint.address) is endpoint:
            del self._endpoints[endpoint.address], self._by_host[endpoint.host]

    # Packets

    def send(self, sender: Endpoint, data: bytes, address: Address) -> None:
        """Send a packet, which may be lost or duplicated."""
        link = self.link
        rng = self._rng
        source = sender.host
        target = address[0]
        if (source, target) in self.cuts or source in self.without_udp or target in self.without_udp:
            return
        if self._loses_large_packets(source, target) and len(data) > SMALL_PACKET_SIZE_MAX:
            return
        if link.loss and rng.random() < link.loss:
            return
        self._deliver(sender.address, data, address)
        if link.copies and rng.random() < link.copies:
            self._deliver(sender.address, data, address)

    def _loses_large_packets(self, a: str, b: str) -> bool:
        return a in self.without_large_packets or b in self.without_large_packets

    def _deliver(self, source: Address, data: bytes, address: Address) -> None:
        endpoint = self._endpoints.get(address)
        if endpoint is None:
            return
        if endpoint.clock.stalled_until > self._clock.now:
            endpoint.buffered += 1
        if endpoint.buffered <= BUFFERED_MAX:
            self._clock.call(self._delay_s(), endpoint.clock, self._arrive, endpoint, source, data)

    def _arrive(self, endpoint: Endpoint, source: Address, data: bytes) -> None:
        endpoint.buffered = 0
        if endpoint.receiver is not None and self._endpoints.get(endpoint.address) is endpoint:
            self.digest = zlib.crc32(data, self.digest ^ hash(self._clock.now) & 0xFFFFFFFF)
            endpoint.receiver.datagram_received(data, source)

    def _delay_s(self) -> float:
        delay_s = self.link.latency.draw(self._rng)
        if self.link.spikes and self._rng.random() < self.link.spikes:
            delay_s += self._rng.uniform(0, self.link.spike_s)
        return delay_s

    # Streams and calls

    def ask(self, sender: Endpoint, request: StreamRequest) -> None:
        """Open a stream, and pass its reply to the sender. Timeouts are not reported: the core has its own deadline."""

        def arrived() -> None:
            endpoint = self._endpoints.get(request.address)
            if endpoint is None or endpoint.receiver is None:
                self._carry(request.address[0], sender.host, sender.clock, refused, request.deadline, trips=1)
            else:
                self._clock.call(0.0, endpoint.clock, self._answer, sender, endpoint, request)

        def refused() -> None:
            sender.stream_ended(request.request_id, Failure(ConnectionRefusedError()))

        self._carry(sender.host, request.address[0], None, arrived, request.deadline, trips=TRIPS_PER_REQUEST)

    def _answer(self, sender: Endpoint, endpoint: Endpoint, request: StreamRequest) -> None:
        if endpoint.receiver is None:
            return
        sent = request.data.encode()
        sender.stream_bytes += len(sent)
        back: bytes | None = None
        try:
            message = StreamDecoder(endpoint.envelope, is_request=True).feed(sent)
            assert message is not None, "a stream carries a whole message"
            reply = endpoint.receiver.stream_received(message)
            back = None if reply is None else reply.encode()
        except RemoteProtocolError as error:
            endpoint.receiver.stream_malformed(error, sender.host)

        def answered() -> None:
            sender.stream_ended(request.request_id, _decoded(sender.envelope, back))

        endpoint.stream_bytes += len(back or b"")
        self._carry(endpoint.host, sender.host, sender.clock, answered, request.deadline, trips=1)

    def post(
        self, sender: Endpoint, host: str, headers: dict[str, str], body: bytes, time_max_s: float
    ) -> Deferred[HttpResponse]:
        """Make an HTTP call, and fire with its response. Fail if it is refused, and never fire if it is lost.

        Cancelling disconnects. The server then cancels its handler, as Klein does.
        """
        work: list[tuple[NodeClock, Deferred[None]]] = []
        done: Deferred[HttpResponse] = Deferred(lambda _: self._hang_up(sender.host, host, work))
        deadline = self._clock.now + time_max_s
        if sender.address not in self._endpoints:
            return fail(ConnectionRefusedError())
        sender.http_bytes += len(body)

        def arrived() -> None:
            endpoint = self._by_host.get(host)
            if endpoint is None or endpoint.http is None:
                self._carry(host, sender.host, sender.clock, refused, deadline, trips=1)
            else:
                self._clock.call(0.0, endpoint.clock, handle, endpoint, endpoint.http)

        def handle(endpoint: Endpoint, http: HttpServer) -> None:
            handling = http(headers, body).addCallback(send, endpoint)
            work.append((endpoint.clock, handling.addErrback(lambda failure: failure.trap(CancelledError) and None)))
            if done.called:  # a stalled node reads the request first, and then the disconnect
                self._hang_up(sender.host, host, work)

        def send(response: HttpResponse, endpoint: Endpoint) -> None:
            endpoint.http_bytes += len(response[2])
            self._carry(host, sender.host, sender.clock, lambda: _fire(done, response), deadline, trips=1)

        def refused() -> None:
            _fire(done, Failure(ConnectionRefusedError()))

        self._carry(sender.host, host, None, arrived, deadline, trips=TRIPS_PER_REQUEST)
        return done

    def _hang_up(self, a: str, b: str, work: list[tuple[NodeClock, Deferred[None]]]) -> None:
        if not self.is_cut(a, b):
            for clock, handling in work:
                self._clock.call(0.0, clock, handling.cancel)

    def is_cut(self, a: str, b: str) -> bool:
        """Return whether a partition or other fault prevents a round trip between hosts `a` and `b`."""
        return b in self.gone or (a, b) in self.cuts or (b, a) in self.cuts

    def _carry(
        self, a: str, b: str, owner: NodeClock | None, then: Callable[[], None], until: float, *, trips: int
    ) -> None:
        """Run a callback after `trips` one-way TCP trips between two hosts, unless `until` passes first."""
        is_cut = b in self.gone or (a, b) in self.cuts or (trips > 1 and (b, a) in self.cuts)
        if is_cut or self._loses_large_packets(a, b):
            if self._clock.now + 5 * RETRANSMISSION_S < until:
                self._clock.call(5 * RETRANSMISSION_S, None, self._carry, a, b, owner, then, until, trips=trips)
            return
        delay_s = 0.0
        for _ in range(trips):
            delay_s += self._delay_s()
            pause_s = RETRANSMISSION_S
            while self.link.loss and self._rng.random() < self.link.loss and pause_s < until:
                delay_s += pause_s
                pause_s *= 2
        if self._clock.now + delay_s < until:
            self._clock.call(delay_s, owner, then)


def _decoded(envelope: Envelope, response: bytes | None) -> StreamMessage | Failure:
    if response is None:
        return Failure(RemoteProtocolError("closed without a response"))
    try:
        message = StreamDecoder(envelope, is_request=False).feed(response)
    except RemoteProtocolError:
        return Failure()
    assert message is not None, "a stream carries a whole message"
    return message


def _fire(done: Deferred[HttpResponse], result: Any) -> None:
    if not done.called:
        done.callback(result)
