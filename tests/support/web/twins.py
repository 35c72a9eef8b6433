"""Differential test of the response cache: two nodes get the same requests, one with the cache and one without.

Whatever clients, peers and time do, both must send the same bytes, including Date, and have the same counters apart
from cache hits.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import asdict
from itertools import pairwise

from onevalue.common.types import Generation
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.server.connection import IDLE_TIME_MAX_S, LimitedChannel, Phase
from tests.support.fakes import make_member
from tests.support.web.node import WebNode, Wire

_DIGITS = re.compile(rb"\d+")


class Twins:
    """The two nodes, with identically numbered connections to both.

    Args:
        kind: the kind of client.
    """

    def __init__(self, kind: type[Wire] = Wire) -> None:
        self.ordinary, self.remembering = WebNode(), WebNode()
        self.ordinary.site.protocol = LimitedChannel
        self.sent = b""
        self._kind = kind
        self._wires: list[tuple[Wire | None, Wire | None]] = []

    def connect(self) -> int:
        self._wires.append((self.ordinary.connect(kind=self._kind), self.remembering.connect(kind=self._kind)))
        self.check()
        return len(self._wires) - 1

    def send(self, number: int, data: bytes) -> None:
        for node, wire in zip((self.ordinary, self.remembering), self._wires[number], strict=True):
            if wire is not None and not wire.lost:
                node.send(wire, data)
        self.check()

    def send_cut(self, number: int, data: bytes, cuts: Sequence[int]) -> None:
        for start, end in pairwise(sorted({0, len(data), *(min(cut, len(data)) for cut in cuts)})):
            self.send(number, data[start:end])

    def read(self, number: int) -> None:
        for wire in self._wires[number]:
            if wire is not None and not wire.lost and wire.channel is not None and wire.channel.paused:
                wire.channel.resumeProducing()
        self.check()

    def pass_time(self, seconds: float) -> None:
        self._each(lambda node: node.clock.advance(seconds))

    def learn(self, value: int) -> None:
        generation = Generation(self.ordinary.store.current.generation + 1)
        self._each(lambda node: node.store.merge(State(generation, value), Source.EVENT))

    def set_last_contact(self, contact_s: float | None) -> None:
        """Set the time since the last contact with another member. With None, change the members."""
        for node in (self.ordinary, self.remembering):
            if contact_s is None:
                node.membership.set_members(make_member("n1"), make_member("n2"))
            else:
                node.membership.contact_s = contact_s
        self.check()

    def finish(self) -> None:
        """Let all timeouts expire, and check that no connection remains."""
        for _ in Phase:
            self.pass_time(IDLE_TIME_MAX_S)
            self.pass_time(0.0)
        assert self.ordinary.site.traffic.connections == 0

    def _each(self, action: Callable[[WebNode], object]) -> None:
        for node in (self.ordinary, self.remembering):
            action(node)
        self.check()

    def check(self) -> None:
        """Check that both servers have sent the same bytes and have the same counters."""
        for wires in self._wires:
            ordinary, remembering = (_seen(wire) for wire in wires)
            assert ordinary == remembering
            if wires[0] is not None:
                self.sent += wires[0].take_bytes()
            if wires[1] is not None:
                wires[1].take_bytes()
        counted = [asdict(node.site.traffic) for node in (self.ordinary, self.remembering)]
        for each in counted:
            del each["requests_remembered"]
        assert counted[0] == counted[1]
        assert self.ordinary.store.current == self.remembering.store.current
        assert self.ordinary.site.traffic.requests_remembered == 0


def _seen(wire: Wire | None) -> object:
    """Return everything that a client or a timeout can observe of a connection."""
    if wire is None or wire.channel is None:
        return None
    sent: bytes = wire.value()
    if b"requests_remembered" in sent:  # the status includes the count, in which the two differ
        sent = _DIGITS.sub(b"#", sent)
    channel = wire.channel
    reading = None if wire.disconnecting else wire.producerState  # a closing transport reads nothing, paused or not
    return sent, channel.phase, channel.deadline, channel.paused, wire.lost, wire.disconnecting, reading
