"""Reconnect to failed members, and run the joins that the caller requests (gossip-wire.md 5.12).

`Healing` has two periodic tasks. `_reconnect` dials a random failed or lost member; the resulting push/pull heals a
partition. `_reap` forgets long-departed members, and resends failure notices that a member did not receive. `Joins`
tracks requested joins, and emits a JoinDone for each.
"""

from collections.abc import Callable
from typing import Final

from onevalue.common.members import Status
from onevalue.common.types import Address, LamportTime
from onevalue.gossip.serf.common import SerfShared
from onevalue.gossip.serf.events import JoinDone, MemberFailed, MemberJoin, MemberReap, SerfEvent
from onevalue.gossip.serf.members import SerfMember
from onevalue.gossip.swim.events import PushPullDone
from onevalue.gossip.wire.serf_messages import LeaveIntent, encode_serf

REMINDERS_MAX: Final = 8  # the maximum number of leaving members that are sent their leave intent again in one `_reap`

ACCUSED_MAX: Final = 256
"""The maximum number of failed members that are told again, in one `_reap`, that they are suspected."""

ACCUSED_TIME_S: Final = 60.0
"""How long this node keeps resending the suspect message to a failed member, so that the member can refute it."""


class Healing:
    """Redials failed members, and eventually forgets members that have failed or left.

    Attributes:
        stopped: whether this node is leaving, and so has stopped dialling.
    """

    def __init__(self, common: SerfShared) -> None:
        self.stopped = False
        self._common = common
        self._dial_lost_next = False  # lost and failed members take turns
        self._leaving: dict[str, LamportTime] = {}  # at the last `_reap`, with the times of their intents

    def start(self, now: float) -> None:
        self._common.timers.set("reap", now + self._common.settings.reap_interval_s, self._reap)
        delay_s = self._common.rng.uniform(0, self._common.settings.reconnect_interval_s)  # not all nodes at once
        self._common.timers.set("reconnect", now + delay_s, self._reconnect)

    def notice(self, event: SerfEvent, now: float) -> None:
        """Send a failed member a suspect message that it can refute. Count a quick rejoin as a flap.

        DEPARTURE (defence): in Serf the member learns that it was declared failed only by gossip.
        """
        if isinstance(event, MemberFailed):
            self._common.swim.accuse(event.member.name, event.member.gossip_address, now)
        elif isinstance(event, MemberJoin) and event.failed_s is not None:
            self._common.counters["serf_flaps"] += event.failed_s < self._common.settings.flap_timeout_s

    def _reap(self, now: float) -> None:
        """Forget members that have been gone for long.

        DEPARTURE (keep-failed): a node that sees no other alive member keeps all failed members, because it must dial
        them.
        """
        self._common.timers.set("reap", now + self._common.settings.reap_interval_s, self._reap)
        for member in self._common.roster.reap(now, keep_failed=self._is_alone):
            self._common.emit(MemberReap(member))
        self._remind(now)
        self._accuse_again(now)

    def _remind(self, now: float) -> None:
        """Resend the leave intent to each member that has been leaving since the last `_reap`, so that it can refute.

        DEPARTURE (leave-notice): in Serf, a member that missed the intent is listed as leaving until it fails.
        """
        before = self._leaving
        members = self._others(self._common.roster.with_status(Status.LEAVING))[:REMINDERS_MAX]
        self._leaving = {member.name: member.status_ltime for member in members}
        for member in members:
            if before.get(member.name) == member.status_ltime:
                intent = encode_serf(LeaveIntent(member.status_ltime, member.name))
                self._common.swim.send_user(member.gossip_address, intent, now)

    def _accuse_again(self, now: float) -> None:
        """Resend the suspect message to recently failed members, in case the first one was lost."""
        for member in self._others(self._common.roster.with_status(Status.FAILED)[-ACCUSED_MAX:]):
            if now - member.changed <= ACCUSED_TIME_S:
                self._common.swim.accuse(member.name, member.gossip_address, now)

    def _reconnect(self, now: float) -> None:
        """Dial a random failed or lost member, with probability (missing members) / (present members).

        For example, with 100 members present and 5 failed, each node dials with a probability of 5%, so that all nodes
        together dial about 5 times in each interval. If there are failed and lost members, the two groups take turns,
        at twice the probability: a member that failed just now does not wait behind hundreds that may never come back.

        DEPARTURE (reconnect-alone): a node that sees no other alive member always dials; no other node would.
        """
        self._common.timers.set("reconnect", now + self._common.settings.reconnect_interval_s, self._reconnect)
        failed, lost = (
            self._others(self._common.roster.with_status(Status.FAILED)),
            self._others(self._common.roster.lost()),
        )
        if self.stopped or not (failed or lost):
            return
        is_lost = bool(lost) and (self._dial_lost_next or not failed)
        self._dial_lost_next = not is_lost
        missing = lost if is_lost else failed
        share = 2 if lost and failed else 1
        present = self._common.roster.count(Status.ALIVE) + self._common.roster.count(Status.LEAVING)
        if not self._is_alone and self._common.rng.random() > share * len(missing) / max(1, present):
            return
        self._common.counters["serf_reconnects"] += 1
        member = missing[self._common.rng.randrange(len(missing))]
        self.dial(member.gossip_address, member.name if is_lost else "", _ignore, now)

    def _others(self, members: list[SerfMember]) -> list[SerfMember]:
        """Filter out members at this node's own address, which may be this node under an earlier name."""
        host, port = self._common.swim.local.address
        return [member for member in members if member.port != port or member.address != host]

    def dial(self, address: Address, name: str, begun: Callable[[int | None], object], now: float) -> None:
        """Start a push/pull with the node at `address`, and call `begun` with its id.

        With a `name`, first verify that the node has that name, since a long-departed member's address may have been
        reused. If the name differs, `begun` is called with None.
        """

        def responded(is_there: bool, then: float) -> None:
            begun(self._common.swim.join(address, then) if is_there and not self.stopped else None)

        if name:
            self._common.swim.ping_by_stream(address, name, responded, now)
        else:
            begun(self._common.swim.join(address, now))

    @property
    def _is_alone(self) -> bool:
        return not self._common.swim.alive_others()


def _ignore(_request_id: int | None) -> None:
    """Do nothing: if the push/pull succeeds, the member joins."""


class Joins:
    """The pending joins.

    Args:
        announce: gossips the join intent of this node; called after each successful join, before the JoinDone.
    """

    def __init__(
        self,
        healing: Healing,
        announce: Callable[[float], object],
        emit: Callable[[SerfEvent], object],
    ) -> None:
        self._healing = healing
        self._announce = announce
        self._emit = emit
        self._begun = 0
        self._pending: dict[int, int] = {}  # ids of joins by the ids of their push/pulls

    def begin(self, address: Address, name: str, now: float) -> int:
        """Begin a join and return its id. A JoinDone with that id ends the join, perhaps before this method returns.

        With a `name`, the join fails unless the node there has that name.
        """
        self._begun += 1
        join_id = self._begun

        def begun(request_id: int | None) -> None:
            if request_id is None:
                self._emit(JoinDone(join_id, f"no node named {name} responds there"))
            else:
                self._pending[request_id] = join_id

        self._healing.dial(address, name, begun, now)
        return join_id

    def ended(self, done: PushPullDone, now: float) -> None:
        """Finish the join that started this push/pull, if there is one."""
        join_id = self._pending.pop(done.request_id, None)
        if join_id is not None:
            if done.error is None:
                self._announce(now)
            self._emit(JoinDone(join_id, done.error))
