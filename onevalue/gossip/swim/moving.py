"""This node has got another address: tell the members (gossip-wire.md 4.10).

A member takes another address only from a node that has left. So this node leaves under its former address, and a
moment later it is alive at the new one. These are two packets, because agents read alive messages before dead ones. The
members are told directly: who heard only the second message, by gossip, would see two nodes of one name.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from onevalue.common.types import Address, Incarnation
from onevalue.gossip.swim.common import SwimShared
from onevalue.gossip.swim.members import MemberRecord
from onevalue.gossip.swim.packets import Outbox
from onevalue.gossip.swim.states import MemberStates
from onevalue.gossip.swim.timers import Work, WorkBacklog
from onevalue.gossip.wire.memberlist_messages import Dead, NodeStatus
from onevalue.gossip.wire.packets import encode_message

AWAY_S: Final = 0.1
"""Time between the two packets, so that they arrive in this order."""

REPEATED_AFTER_S: Final = (1.0, 3.0)
"""Pauses after which all members are told again: packets may be lost. Who knows the new address ignores both."""

TELLING_S: Final = 5.0
"""Time that all this takes. Who then still has a former address is told alone, when it says so."""

PACKET_COST: Final = 1.0
"""Cost of a packet in the slices of a `WorkBacklog`."""

_TIMER: Final = "moving"


class Moving:
    """Changes the address of this node, and tells the members."""

    def __init__(self, states: MemberStates, outbox: Outbox, common: SwimShared) -> None:
        self._states = states
        self._outbox = outbox
        self._common = common
        self._backlog = WorkBacklog(common.timers, "moving backlog")
        self._left = Incarnation(0)  # with which this node left its former address
        self._told_at = float("-inf")  # until then all members are told

    def move(self, addr: bytes, port: int, meta: bytes, now: float) -> None:
        """Be at this address from now on, with this meta, and tell all members; do nothing while leaving."""
        former = self._states.local
        if self._states.leaving or (former.addr, former.port) == (addr, port):
            return
        self._left = self._states.move(addr, port, meta)
        self._told_at = now + TELLING_S
        self._leave([self._alive_at((former.addr, former.port))], REPEATED_AFTER_S, now)

    def correct(self, at: Address, believed: tuple[bytes, int], now: float) -> None:
        """Tell the member at `at`, which still believes that this node is at a former address."""
        if now < self._told_at or self._states.leaving:  # it may have heard the truth since it said so
            return
        self._outbox.send_alone([self._alive_at(believed), self._dead()], at)
        self._common.timers.set(f"{_TIMER} {at}", now + AWAY_S, lambda _: self._outbox.send_alone([self._alive()], at))

    def _leave(self, before: Sequence[bytes], pauses_s: Sequence[float], now: float) -> None:
        """Tell all members that this node has left. What stands `before` that brings it back where it is dead."""
        if not self._states.leaving:
            self._tell([*before, self._dead()], now)
            self._common.timers.set(_TIMER, now + AWAY_S, partial(self._return, pauses_s))

    def _return(self, pauses_s: Sequence[float], now: float) -> None:
        """Tell all members that this node is alive where it is now, and the whole again after each of the pauses."""
        if self._states.leaving:
            return
        self._tell([self._alive()], now)
        if pauses_s:
            pause_s, *later = pauses_s
            self._common.timers.set(_TIMER, now + pause_s, partial(self._leave, [], later))

    def _tell(self, messages: Sequence[bytes], now: float) -> None:
        # After a time without network this node takes the others for dead, and they may be there all the same.
        members = [each for each in self._states.table.records() if each.status is not NodeStatus.LEFT]
        others = [each for each in members if each.name != self._states.local_name]
        self._backlog.add(len(others), lambda _: self._telling(messages, others), now)

    def _telling(self, messages: Sequence[bytes], members: Sequence[MemberRecord]) -> Work:
        for member in members:
            self._outbox.send_alone(messages, member.address)
            yield PACKET_COST

    def _alive(self) -> bytes:
        return self._states.alive_message()

    def _alive_at(self, former: tuple[bytes, int]) -> bytes:
        return self._states.alive_message(former, self._left)

    def _dead(self) -> bytes:
        return encode_message(Dead(self._left, self._states.local_name, self._states.local_name))
