"""An in-memory network in virtual time for Swim and Serf: packets and streams with delay, partitions and loss.

A seed determines the run. The engines see only bytes, addresses and `now`; streams are really encoded and decoded.
"""

import heapq
import random
from collections.abc import Callable
from typing import Protocol

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Address
from onevalue.gossip.settings import LAN, SwimSettings
from onevalue.gossip.swim.core import Swim
from onevalue.gossip.swim.members import MemberRecord
from onevalue.gossip.swim.stream_requests import StreamRequest
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import NodeStatus, StreamMessage
from onevalue.gossip.wire.streams import Outgoing, StreamDecoder

PORT = 7946
VSN = bytes([1, 5, 2, 2, 5, 5])
IP_AND_UDP_HEADERS = 28


class Engine(Protocol):
    def start(self, now: float) -> None: ...
    def receive_datagram(self, data: bytes, source: Address, now: float) -> None: ...
    def receive_stream(self, message: StreamMessage, now: float) -> Outgoing | None: ...
    def handle_timer(self, now: float) -> None: ...
    def next_deadline(self) -> float | None: ...
    def datagrams_to_send(self) -> list[tuple[bytes, Address]]: ...
    def streams_to_open(self) -> list[StreamRequest]: ...
    def stream_completed(self, request_id: int, message: StreamMessage, now: float) -> None: ...
    def stream_failed(self, request_id: int, reason: str, now: float, *, refused: bool = False) -> None: ...
    def next_event(self) -> object | None: ...


class Node:
    """An engine at an address, with its events and traffic counters."""

    def __init__(self, name: str, engine: Engine, address: Address, envelope: Envelope) -> None:
        self.name = name
        self.envelope = envelope
        self.engine = engine
        self.address = address
        self.up = True
        self.paused_until = 0.0
        self.events: list[object] = []
        self.packets_sent = 0
        self.bytes_sent = 0

    def read(self, data: Outgoing, *, is_request: bool) -> StreamMessage | None:
        """Return the message on a stream, or None if the node refuses it."""
        try:
            message = StreamDecoder(self.envelope, is_request=is_request).feed(data.encode())
        except RemoteProtocolError:
            return None
        assert message is not None, "a whole message"
        return message


class Net:
    """The network: nodes by name, and a queue of scheduled events."""

    def __init__(self, seed: int = 1, delay_max_s: float = 0.002, loss: float = 0.0) -> None:
        self.rng = random.Random(seed)
        self.now = 100.0
        self.loss = loss
        self.delay_max_s = delay_max_s
        self.nodes: dict[str, Node] = {}
        self._by_address: dict[Address, Node] = {}
        self._cut: set[tuple[str, str]] = set()
        self._heap: list[tuple[float, int, Callable[[], None]]] = []
        self._count = 0

    def add(self, name: str, engine: Engine, address: Address, envelope: Envelope | None = None) -> Node:
        node = Node(name, engine, address, envelope or Envelope())
        self.nodes[name] = self._by_address[address] = node
        engine.start(self.now)
        self.drain(node)
        return node

    def crash(self, name: str) -> None:
        self.nodes[name].up = False

    def readdress(self, name: str, address: Address) -> None:
        """Change a node's address without notifying it."""
        node = self.nodes[name]
        del self._by_address[node.address]
        node.address = address
        self._by_address[address] = node

    def pause(self, name: str, seconds: float) -> None:
        """Stall a node. It processes what arrived in the meantime when it resumes."""
        self.nodes[name].paused_until = self.now + seconds

    def cut(self, left: list[str], right: list[str]) -> None:
        """Partition the two sides in both directions."""
        self._cut |= {(a, b) for a in left for b in right} | {(b, a) for a in left for b in right}

    def heal(self) -> None:
        self._cut = set()

    def call(self, name: str, action: Callable[[Engine, float], object]) -> None:
        """Call `action(engine, now)` on a node, and send its output."""
        action(self.nodes[name].engine, self.now)
        self.drain(self.nodes[name])

    def drain(self, node: Node) -> None:
        for data, address in node.engine.datagrams_to_send():
            node.packets_sent += 1
            node.bytes_sent += len(data) + IP_AND_UDP_HEADERS
            self._send(node, data, address)
        for request in node.engine.streams_to_open():
            self._connect(node, request)
        while (event := node.engine.next_event()) is not None:
            node.events.append(event)

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while (step := self._next_step()) is not None and step[0] <= end:
            at, action = step
            self.now = max(self.now, at)
            action()
        self.now = end

    def run_until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Advance time until the condition holds, for at most `seconds`. Return whether it holds."""
        end = self.now + seconds
        while not holds() and self.now < end:
            self.run(min(0.1, end - self.now))
        return holds()

    def _next_step(self) -> tuple[float, Callable[[], None]] | None:
        best = (self._heap[0][0], self._deliver_next) if self._heap else None
        for node in self.nodes.values():
            deadline = node.engine.next_deadline() if node.up else None
            if deadline is None:
                continue
            at = max(deadline, node.paused_until, self.now)
            if best is None or at < best[0]:
                best = (at, self._timer_of(node))
        return best

    def _timer_of(self, node: Node) -> Callable[[], None]:
        def fire() -> None:
            node.engine.handle_timer(self.now)
            self.drain(node)

        return fire

    def _deliver_next(self) -> None:
        _, _, action = heapq.heappop(self._heap)
        action()

    def _later(self, at: float, action: Callable[[], None]) -> None:
        self._count += 1
        heapq.heappush(self._heap, (at, self._count, action))

    def _delay_s(self) -> float:
        return self.rng.uniform(0.0001, self.delay_max_s)

    def _reaches(self, a: Node, b: Node | None) -> bool:
        return b is not None and a.up and b.up and (a.name, b.name) not in self._cut

    def _send(self, sender: Node, data: bytes, address: Address) -> None:
        receiver = self._by_address.get(address)
        if receiver is None or not self._reaches(sender, receiver) or self.rng.random() < self.loss:
            return

        def arrive() -> None:
            if receiver.paused_until > self.now:
                self._later(receiver.paused_until, arrive)
            elif receiver.up:
                receiver.engine.receive_datagram(data, sender.address, self.now)
                self.drain(receiver)

        self._later(self.now + self._delay_s(), arrive)

    def _connect(self, sender: Node, request: StreamRequest) -> None:
        receiver = self._by_address.get(request.address)

        def fail(reason: str) -> None:
            if sender.up:
                sender.engine.stream_failed(request.request_id, reason, self.now)
                self.drain(sender)

        def arrive() -> None:
            if receiver is None or not receiver.up:
                fail("connection refused")
            elif not self._reaches(sender, receiver) or receiver.paused_until > request.deadline:
                self._later(request.deadline, lambda: fail("no answer in time"))
            elif receiver.paused_until > self.now:
                self._later(receiver.paused_until, arrive)
            else:
                message = receiver.read(request.data, is_request=True)
                response = None if message is None else receiver.engine.receive_stream(message, self.now)
                self.drain(receiver)
                self._later(self.now + self._delay_s(), lambda: reply(response))

        def reply(response: Outgoing | None) -> None:
            message = None if response is None else sender.read(response, is_request=False)
            if message is None:
                fail("closed without an answer")
            elif sender.up:
                sender.engine.stream_completed(request.request_id, message, self.now)
                self.drain(sender)

        self._later(self.now + self._delay_s(), arrive)


def decode_stream(data: bytes | Outgoing | None) -> StreamMessage:
    assert data is not None, "there is a message"
    message = StreamDecoder().feed(data if isinstance(data, bytes) else data.encode())
    assert message is not None, "a whole message"
    return message


class QuietDelegate:
    """A Swim delegate that sends only what the test puts in its lists."""

    def __init__(self) -> None:
        self.urgent: list[bytes] = []
        self.other: list[bytes] = []
        self.state = b""
        self.payload: bytes | None = None

    def broadcasts(self, overhead: int, space: int) -> list[bytes]:
        return _fitting(self.other, overhead, space)

    def urgent_broadcasts(self, overhead: int, space: int) -> list[bytes]:
        return _fitting(self.urgent, overhead, space)

    def has_broadcasts(self) -> bool:
        return bool(self.urgent or self.other)

    def ack_payload(self) -> bytes | None:
        return self.payload

    def user_state(self) -> bytes:
        return self.state


def _fitting(bodies: list[bytes], overhead: int, space: int) -> list[bytes]:
    taken = []
    for body in bodies:
        if len(body) + overhead <= space:
            taken.append(body)
            space -= len(body) + overhead
    return taken


def make_swim(
    name: str,
    addr: bytes,
    settings: SwimSettings = LAN,
    *,
    seed: int = 1,
    meta: bytes = b"",
    port: int = PORT,
    delegate: QuietDelegate | None = None,
) -> Swim:
    return Swim(
        name=name,
        addr=addr,
        port=port,
        meta=meta,
        vsn=VSN,
        settings=settings,
        rng=random.Random(f"{seed} {name}"),
        delegate=delegate or QuietDelegate(),
    )


class SwimNet(Net):
    """A network of Swims, named n1, n2 and so on, at 10.0.0.1, 10.0.0.2 and so on."""

    def __init__(self, size: int, settings: SwimSettings = LAN, seed: int = 1, loss: float = 0.0) -> None:
        super().__init__(seed, loss=loss)
        self.swims: dict[str, Swim] = {}
        self.names = [f"n{index}" for index in range(1, size + 1)]
        for index, name in enumerate(self.names, 1):
            swim = make_swim(name, bytes([10, 0, 0, index]), settings, seed=seed)
            self.swims[name] = swim
            self.add(name, swim, (f"10.0.0.{index}", PORT))

    def join(self, name: str, other: str) -> None:
        address = self.nodes[other].address
        self.call(name, lambda _, now: self.swims[name].join(address, now))

    def join_all(self) -> None:
        for name in self.names[1:]:
            self.join(name, self.names[0])
        assert self.run_until(self.all_alive, 40.0), "all nodes find each other"

    def record(self, at: str, name: str) -> MemberRecord | None:
        return self.swims[at].member(name)

    def status(self, at: str, name: str) -> NodeStatus | None:
        record = self.record(at, name)
        return None if record is None else record.status

    def all_see(self, status: NodeStatus, names: list[str]) -> bool:
        return all(self.status(node.name, name) is status for node in self.nodes.values() if node.up for name in names)

    def all_alive(self) -> bool:
        return self.all_see(NodeStatus.ALIVE, self.names)

    def emitted(self, kind: type) -> list[tuple[str, object]]:
        return [(node.name, event) for node in self.nodes.values() for event in node.events if isinstance(event, kind)]
