"""The fleet as this node knows it: which hosts should be there, which are, and what each of them holds.

Whoever tells of the fleet asks here: the live page, `GET /v1/fleet`, `/v1/status`, metrics and systemd. Members that
run another program, such as a Serf agent, have no value, and do not count as hosts.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.members import Member, Status
from onevalue.common.types import Generation
from onevalue.health.hosts import Absences, Hosts, is_ours
from onevalue.health.node_status import HostStatus
from onevalue.store.reports import Report, fails_on
from onevalue.store.state import State, generation_of
from onevalue.store.store import Change, Store

if TYPE_CHECKING:
    from onevalue.common.membership import IMembership
    from onevalue.replication.core import Replicator

ALL_ASKED_MAX = 100
"""Largest number of hosts that are all asked what they hold. Of more hosts some speak for all."""

HEARD_MAX = 1000
"""Hosts whose last answer is kept."""

HEARD_TIME_MAX_S = 60.0
"""Seconds for which the trouble that a host has told counts. While somebody looks, hosts are asked more often."""

FOLLOWING_S = 1.0
"""Seconds after a write of a host has come in which it may be ahead. One that writes all the time always is."""


@dataclass(frozen=True, slots=True)
class LastResponse:
    """The last answer of a host.

    Attributes:
        holding: what it said.
        generation: of the state that it held.
        at: when the answer came, in seconds of the reactor.
        since: when the host got that state; None if it did not say.
    """

    holding: HostStatus
    generation: Generation
    at: float
    since: float | None

    def holds(self, state: State) -> bool:
        """Return whether the host held this state, or one of a higher generation."""
        return self.holding.tag == state.tag or self.generation > state.generation


class Fleet:
    """Knows the hosts.

    Args:
        seconds: of the reactor.
        store, spread, membership: those of this node.
        report: returns what a program on this host has said last; None if none has.
        cluster_size: how many hosts there should be (`--cluster-size`); None if not given.

    Attributes:
        spokesmen: the hosts of a large cluster that are asked for all.
    """

    def __init__(
        self,
        *,
        seconds: Callable[[], float],
        store: Store,
        replicator: "Replicator",
        membership: "IMembership",
        report: Callable[[], Report | None],
        cluster_size: int | None = None,
    ) -> None:
        self.cluster_size = cluster_size
        self.spokesmen: Collection[str] = ()
        self._seconds = seconds
        self._store = store
        self._replicator = replicator
        self._membership = membership
        self._report = report
        self._absences = Absences()
        self._heard: dict[str, LastResponse] = {}
        self._since_s = -inf  # when the newest state came
        store.observe(self._changed)
        membership.observe_members(self._members_changed)

    def _changed(self, _: Change) -> None:
        self._since_s = self._seconds()

    def _members_changed(self) -> None:
        members = self._membership.members()
        self._absences.look([*members, *self._membership.lost()], self._seconds())
        if self._heard:
            self._heard = {each.name: self._heard[each.name] for each in members if each.name in self._heard}

    # What each host holds ---------------------------------------------------------------------------------------------

    def hear(self, name: str, holding: HostStatus, at: float, trip_s: float = 0.0) -> None:
        """Take the answer of a host, which came at `at` and was `trip_s` on its way. Ignore a malformed tag."""
        try:
            generation = generation_of(holding.tag)
        except RemoteProtocolError:
            return
        before = self._heard.get(name)
        if before is not None and before.holding.tag != holding.tag and before.at > at:
            return  # an old answer: answers are handled all at once, and the host has sent a newer state since
        # Without the trip of the answer, a change would seem to need no time from its origin to here.
        since = None if holding.held_s is None else at - holding.held_s - trip_s
        if before is not None and before.holding.tag == holding.tag and before.since is not None:
            since = before.since if since is None else min(since, before.since)
        if before is not None or len(self._heard) < HEARD_MAX:
            self._heard[name] = LastResponse(holding, generation, at, since)

    def heard_of(self, name: str) -> LastResponse | None:
        """Return the last answer of a host; None if there is none."""
        return self._heard.get(name)

    def holds(self, member: Member) -> bool | None:
        """Return whether a member has the newest state; None if that is not known."""
        if not member.is_present or self._replicator.learning:
            return None
        if member.name == self._membership.local_name:
            return True
        current, heard, exchanged = (
            self._store.current,
            self._heard.get(member.name),
            self._replicator.holds(member.name),
        )
        if exchanged or (heard is not None and heard.holding.tag == current.tag):
            return True
        # A higher generation says nothing: it may be that of another side, which lacks what was written here.
        lacks = heard is not None and heard.at >= self._since_s and heard.generation <= current.generation
        if exchanged is False or lacks:
            return False
        return True if member.name == current.origin and not current.is_merged else None

    def condition(self, member: Member) -> str:
        """Return how a member is, a word of CONDITIONS."""
        match member.status:
            case Status.FAILED:
                return "down"
            case Status.ALIVE if member.suspect:
                return "suspect"
            case Status.ALIVE if not self._is_host(member):
                return "other"
            case Status.ALIVE:
                return {True: "has it", False: "behind", None: "unknown"}[self.holds(member)]
            case Status.LEAVING | Status.LEFT:
                return "leaving" if member.is_present else "left"

    # Who is there -----------------------------------------------------------------------------------------------------

    def up(self) -> list[Member]:
        """Return the hosts that are up, this one among them."""
        return [member for member in self._membership.members() if member.is_present and self._is_host(member)]

    def _is_host(self, member: Member) -> bool:
        return is_ours(member) or member.name == self._membership.local_name

    def members(self) -> list[Member]:
        """Return all members, and those that are down and only remembered."""
        down = self._absences.missing(self._seconds())
        return [*self._membership.members(), *(member for member in self._membership.lost() if member.name in down)]

    def away_s(self, name: str) -> float | None:
        """Return for how many seconds a member has been down or gone; None if that is not known."""
        return self._absences.away_s(name, self._seconds())

    def hosts(self) -> Hosts:
        """Return how the hosts are."""
        now, up = self._seconds(), self.up()
        asked = up if len(up) <= ALL_ASKED_MAX else [member for member in up if self._speaks(member.name)]
        held: dict[bool | None, list[str]] = {True: [], False: [], None: []}
        for member in asked:
            held[self.holds(member)].append(member.name)
        stage = self._store.current.stage
        down, left = self._absences.missing(now), self._absences.missing(now, Status.LEFT)
        ours = {member.name for member in self.members() if is_ours(member)} if down or left else set()
        others = {member.name for member in up} - {self._membership.local_name}
        fresh = {name: a.holding for name, a in self._heard.items() if name in others and now - a.at < HEARD_TIME_MAX_S}
        return Hosts(
            have=len(held[True]),
            behind=held[False],
            silent=held[None],
            ahead=[name for name in fresh if self._is_ahead(name, now)],
            suspect=[member.name for member in up if member.suspect],
            down={name: for_s for name, for_s in down.items() if name in ours},
            left={name: for_s for name, for_s in left.items() if name in ours},
            absent=self._membership.absent(),
            namesakes=self._membership.namesakes(),
            failing={member.name: why for member in asked if (why := self.why_failed(member.name)) is not None},
            stuck={name: each.problem for name, each in fresh.items() if each.problem},
            uneasy={name: each.warning for name, each in fresh.items() if each.warning},
            in_stage=0 if stage is None else len(stage.on),
            cluster_size=self.cluster_size,
            unasked=len(up) - len(asked),
        )

    def _is_ahead(self, name: str, now: float) -> bool:
        """Return whether a host has named a newer state than that of this node, and its writes do not keep coming."""
        current = self._store.current
        follows = name == current.origin and now - self._since_s < FOLLOWING_S
        return self._heard[name].generation > current.generation and not follows

    def _speaks(self, name: str) -> bool:
        """Return whether a host of a large cluster is asked, or has spoken since the newest state came."""
        heard = self._heard.get(name)
        return (
            name == self._membership.local_name
            or name in self.spokesmen
            or (heard is not None and heard.at >= self._since_s)
        )

    def why_failed(self, name: str) -> str | None:
        """Return why a program on a host has failed with the value that it reads now; None if none has."""
        heard = self._heard.get(name)
        report = (
            self._report() if name == self._membership.local_name else None if heard is None else heard.holding.report
        )
        return report.reason if report is not None and fails_on(self._store.current, name, report) else None
