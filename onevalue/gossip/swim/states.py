"""What happens to members: alive, suspect, dead or left, and the refutation of what is wrong about this node.

`MemberStates` has one method for each kind of news: `alive`, `suspect` and `dead`. Each asks state_rules.py for a
verdict and carries it out: it changes the member table, gossips the news on and emits an event. A suspect that does not
refute until its suspicion timer ends is declared dead in `_declare_dead`.

Follows gossip-wire.md 4.5 and memberlist's state.go.
"""

import math
from dataclasses import replace
from functools import partial
from typing import Final

from onevalue.common.types import Incarnation, SequenceNumber
from onevalue.gossip.swim.broadcast_queue import BroadcastQueue
from onevalue.gossip.swim.common import SwimShared
from onevalue.gossip.swim.events import (
    LeaveSent,
    MemberGone,
    MemberJoined,
    MemberSuspected,
    MemberUpdated,
    NameConflict,
    Refuted,
    SuspicionEnded,
)
from onevalue.gossip.swim.members import MemberRecord, MemberTable, is_addr
from onevalue.gossip.swim.state_rules import (
    Transition,
    may_reclaim,
    next_incarnation,
    transition_for_alive,
    transition_for_dead,
    transition_for_suspect,
)
from onevalue.gossip.swim.suspicion import Awareness, Suspicion, confirmations_wanted, timeout_min_s
from onevalue.gossip.wire.memberlist_messages import Alive, Dead, NodeStatus, Ping, Suspect
from onevalue.gossip.wire.packets import encode_message

QUEUE_MAX: Final = 4096
"""Messages that wait to be gossiped; above it those sent most often are dropped.

DEPARTURE (queue-max): memberlist's own queue has no bound.
"""

FORMER_MAX: Final = 8
"""Former addresses of this node that are remembered. News of an older one counts as that of another node."""

_REFUTATION_SLOT: Final = "refutation"
_OWN_LEAVE: Final = "own leave"


class MemberStates:
    """The member table, the running suspicions, the health score and the queue of memberlist messages."""

    def __init__(self, local: MemberRecord, common: SwimShared) -> None:
        self.table = MemberTable()
        self.queue = BroadcastQueue(common.settings.retransmit_mult, QUEUE_MAX)
        self.awareness = Awareness(common.settings.awareness_max_multiplier)
        self.leaving = False
        self.local_name = local.name
        self._common = common
        self._suspicions: dict[str, Suspicion] = {}
        self._forget_at = math.inf  # when the first member that is dead or left is forgotten
        self._leave_sent = False
        self._former: tuple[tuple[bytes, int], ...] = ()  # addresses that this node had since its start
        self.table.put(local, common.rng)

    @property
    def local(self) -> MemberRecord:
        """The record of this node."""
        record = self.table.get(self.local_name)
        assert record is not None, "the own record is never forgotten"
        return record

    @property
    def suspicions(self) -> int:
        """Number of members that this node suspects."""
        return len(self._suspicions)

    def is_live_peer(self, record: MemberRecord) -> bool:
        """Return whether the record is of another member that is alive or suspect."""
        return record.name != self.local_name and not record.is_gone

    # News about any member

    def alive(self, news: Alive, now: float, *, own: bool = False, is_old: bool = False) -> None:
        """Handle an alive message.

        Args:
            news: the message.
            now: seconds.
            own: this node says so itself, at its start or with new meta.
            is_old: the other members know it already, so it is not gossiped on.
        """
        if not news.node or not is_addr(news.addr):
            self._common.counters["malformed"] += 1
            return
        news = replace(news, port=news.port or self.local.port)
        known = self.table.get(news.node)
        local = news.node == self.local_name
        if (known is None and self.table.is_full) or (not local and self._common.screening.refuses(news)):
            self._common.counters["members_refused"] += 1
            return
        if local and self.was_at(news.addr, news.port) and news.incarnation <= self.local.incarnation:
            return  # whoever says so has not heard yet that this node has moved
        reclaim = known is not None and may_reclaim(known, self._common.settings.dead_node_reclaim_s, now)
        verdict = transition_for_alive(known, news, local=local, own=own, leaving=self.leaving, reclaim=reclaim)
        if verdict is Transition.CONFLICT and known is not None:
            self._report_conflict(known, news.addr, news.port)
        elif verdict is Transition.REFUTE:
            self._refute(news.incarnation, "")
        elif verdict is Transition.ACCEPT:
            if not is_old:
                self._gossip(news)
            self._accept_alive(known, news, now)

    def suspect(self, news: Suspect, now: float) -> None:
        """Handle a suspect message: begin a suspicion, confirm a running one, refute, or ignore the message."""
        known = self.table.get(news.node)
        local, suspected = news.node == self.local_name, news.node in self._suspicions
        verdict = transition_for_suspect(known, news, local=local, suspected=suspected)
        if verdict is Transition.CONFIRM:
            self._confirm(news)
        elif verdict is Transition.REFUTE:
            self._refute(news.incarnation, news.accuser)
        elif verdict is Transition.ACCEPT and known is not None:
            self._gossip(news)
            record = replace(known, incarnation=news.incarnation, status=NodeStatus.SUSPECT, changed=now)
            self.table.put(record, self._common.rng)
            self._common.counters["suspicions"] += 1
            self._begin_suspicion(record, news.accuser, now)
            self._common.emit(MemberSuspected(record, news.accuser))

    def dead(self, news: Dead, now: float) -> None:
        """Handle a dead message: the member is dead, or left if it says so itself; refute, or ignore the message."""
        known = self.table.get(news.node)
        local = news.node == self.local_name
        verdict = transition_for_dead(known, news, local=local, leaving=self.leaving)
        if verdict is Transition.REFUTE:
            self._refute(news.incarnation, news.accuser)
        elif verdict is Transition.ACCEPT and known is not None:
            self._end_suspicion(news.node)
            self._gossip(news, token=_OWN_LEAVE if local else None)
            status = NodeStatus.LEFT if news.node == news.accuser else NodeStatus.DEAD
            record = replace(known, incarnation=news.incarnation, status=status, changed=now)
            self.table.put(record, self._common.rng)
            self._common.emit(MemberGone(record))
            self._forget_at = min(self._forget_at, self._forget_time(record))

    def _accept_alive(self, known: MemberRecord | None, news: Alive, now: float) -> None:
        self._end_suspicion(news.node)
        was_gone = known is None or known.is_gone
        record = MemberRecord(
            name=news.node,
            addr=news.addr,
            port=news.port,
            meta=news.meta,
            vsn=news.vsn if known is None else news.vsn or known.vsn,
            incarnation=news.incarnation,
            status=NodeStatus.ALIVE,
            changed=known.changed if known is not None and known.status is NodeStatus.ALIVE else now,
        )
        self.table.put(record, self._common.rng)
        self._common.unreadable.forget(record.address)
        if known is not None and known.status is NodeStatus.SUSPECT:
            self._common.emit(SuspicionEnded(record))
        if was_gone:  # row 10
            self._common.emit(MemberJoined(record))
        elif known is not None and known.meta != record.meta:
            self._common.emit(MemberUpdated(record))

    def _gossip(self, news: Alive | Suspect | Dead, token: str | None = None) -> None:
        self.queue.add(encode_message(news), slot=f"member {news.node}", token=token)

    def _report_conflict(self, existing: MemberRecord, addr: bytes, port: int) -> None:
        self._common.counters["conflicts"] += 1
        self._common.emit(NameConflict(existing, addr, port))

    # Suspicions, from the first accuser to the end

    def _begin_suspicion(self, record: MemberRecord, accuser: str, now: float) -> None:
        nodes, settings = len(self.table), self._common.settings
        min_s = timeout_min_s(settings.suspicion_mult, nodes, settings.probe_interval_s)
        suspicion = Suspicion(
            accuser,
            wanted=confirmations_wanted(settings.suspicion_mult, nodes),
            min_s=min_s,
            max_s=settings.suspicion_max_timeout_mult * min_s,
            now=now,
        )
        self._suspicions[record.name] = suspicion
        self._set_timer(record.name, suspicion.deadline)

    def _confirm(self, news: Suspect) -> None:
        suspicion = self._suspicions[news.node]
        if suspicion.confirm(news.accuser):
            self._gossip(news)
            self._set_timer(news.node, suspicion.deadline)

    def mark_refused(self, name: str, now: float) -> None:
        """Shorten the suspicion about this member: its host has refused a connection to its port."""
        suspicion = self._suspicions.get(name)
        if suspicion is not None:
            suspicion.mark_refused()
            self._set_timer(name, max(now, suspicion.deadline))

    def put_off_suspicions(self, until: float) -> None:
        """Let no running suspicion end before `until`, except those that were put off PUT_OFFS_MAX times."""
        for name, suspicion in self._suspicions.items():
            if suspicion.put_off(until):
                self._set_timer(name, suspicion.deadline)

    def _set_timer(self, name: str, deadline: float) -> None:
        # A partial needs less memory than a closure, and thousands of members may be suspect at once.
        self._common.timers.set(_timer(name), deadline, partial(self._declare_dead, name))

    def _declare_dead(self, name: str, now: float) -> None:
        """Declare a suspect dead: it has not refuted until the end of its suspicion."""
        known = self.table.get(name)
        if known is not None:
            self.dead(Dead(known.incarnation, name, self.local_name), now)

    def _end_suspicion(self, name: str) -> None:
        if self._suspicions.pop(name, None) is not None:
            self._common.timers.cancel(_timer(name))

    # Members that are gone

    def forget_gone(self, now: float) -> None:
        """Forget other members that have been dead or left for `gossip_to_the_dead_s`.

        DEPARTURE (forget-in-time): memberlist forgets them at the end of a round of probes. That takes hours after
        somebody has forged thousands of members, and until then a real member that was called dead would stay dead.
        """
        if now < self._forget_at:
            return
        gone = {each.name: self._forget_time(each) for each in self.table.records() if each.is_gone}
        gone.pop(self.local_name, None)
        forgotten = [name for name, forget_at in gone.items() if forget_at <= now]
        self.table.forget(forgotten)
        self._forget_at = min((forget_at for forget_at in gone.values() if forget_at > now), default=math.inf)

    def _forget_time(self, gone: MemberRecord) -> float:
        return gone.changed + self._common.settings.gossip_to_the_dead_s

    # This node

    def announce(self, meta: bytes, now: float) -> None:
        """Gossip that this node is alive with this meta, with a new incarnation; do nothing while leaving."""
        if self.leaving:
            return
        local = self.local
        incarnation = next_incarnation(local.incarnation, local.incarnation)
        self.alive(Alive(incarnation, local.name, local.addr, local.port, meta, local.vsn), now, own=True)

    def repeat_alive(self) -> None:
        """Gossip again that this node is alive, with the same incarnation; do nothing while leaving."""
        if not self.leaving:
            self.queue.add(self.alive_message(), slot=_REFUTATION_SLOT)

    def alive_message(self, former: tuple[bytes, int] | None = None, incarnation: Incarnation | None = None) -> bytes:
        """Return the encoded alive message about this node; with `former`, one that says that it is still there."""
        own = self.local
        addr, port = former or (own.addr, own.port)
        return encode_message(Alive(incarnation or own.incarnation, own.name, addr, port, own.meta, own.vsn))

    def was_at(self, addr: bytes, port: int) -> bool:
        """Return whether this node had this address before it moved: such news is old, and no other node."""
        return (addr, port) in self._former

    def move(self, addr: bytes, port: int, meta: bytes) -> Incarnation:
        """Give this node another address, and return the incarnation with which it leaves the former one."""
        local = self.local
        left = next_incarnation(local.incarnation, local.incarnation)
        record = replace(local, addr=addr, port=port, meta=meta, incarnation=next_incarnation(left, left))
        known = [each for each in (*self._former, (local.addr, local.port)) if each != (addr, port)]
        self._former = tuple(known[-FORMER_MAX:])
        self.table.put(record, self._common.rng)
        self._common.emit(MemberUpdated(record))
        return left

    def ping(self, seq_no: SequenceNumber, name: str) -> Ping:
        """Return a ping from this node to the node of this name."""
        own = self.local
        return Ping(seq_no, name, own.addr, own.port, own.name)

    def _refute(self, accused: Incarnation, by: str) -> None:
        """Gossip that this node is alive, with a larger incarnation than the accusation has."""
        local = self.local
        record = replace(local, incarnation=next_incarnation(local.incarnation, accused))
        self.table.put(record, self._common.rng)
        self.awareness.adjust(1)
        self._common.counters["refutations"] += 1
        self.queue.add(self.alive_message(), slot=_REFUTATION_SLOT)
        self._common.emit(Refuted(by))

    def check_own_address(self, addr: bytes, port: int) -> None:
        """Report a name conflict if another member knows this node's name at another address, as suspect or dead.

        A push/pull carries that address, but the suspect message that its entry is merged as does not.
        """
        port = port or self.local.port
        is_here = (addr, port) == (self.local.addr, self.local.port)
        if not (is_here or self.leaving or self.was_at(addr, port)):
            self._report_conflict(self.local, addr, port)

    def leave(self, now: float) -> None:
        """Mark this node as left and gossip that; `LeaveSent` follows, at once if no other member is alive."""
        if self.leaving:
            return
        self.leaving = True
        self.dead(Dead(self.local.incarnation, self.local_name, self.local_name), now)
        if not any(self.is_live_peer(record) for record in self.table.records()):
            self._emit_leave_sent()

    def check_leave_sent(self) -> None:
        """Emit `LeaveSent` if the own leave was gossiped as often as it should be; call this after building packets."""
        if _OWN_LEAVE in self.queue.take_finished():
            self._emit_leave_sent()

    def _emit_leave_sent(self) -> None:
        if not self._leave_sent:
            self._leave_sent = True
            self._common.emit(LeaveSent())


def _timer(name: str) -> str:
    return f"suspicion {name}"
