"""Gather how this node is, and have `health.judge` say it. Nobody else looks at these facts to call a node well."""

from collections.abc import Callable, Iterable, Sequence

from onevalue.common.members import Status
from onevalue.common.membership import IMembership
from onevalue.common.problems import Problem
from onevalue.health.checks import Health, LocalHealth, ObservedProblem, judge
from onevalue.health.conflicts import conflict_problems
from onevalue.health.fleet import Fleet
from onevalue.replication.core import Replicator
from onevalue.store.journal.journal import Journal
from onevalue.store.store import Store
from onevalue.store.writer import Writer

ISOLATED_AFTER_S = 10.0
"""A node that has heard no other member for this time is cut off, or all others are down."""

MISSED_AFTER_S = 2.0
"""A node that has heard of a newer state and has not got it after this time has trouble."""

RESTART_TOLD_S = 300.0
"""Seconds for which people are told that this node was started, if it had a value before."""


class HealthReport:
    """Says how this node and its fleet are.

    Args:
        seconds: of the reactor.
        wall_clock: seconds since 1970.
        store, writer, journal, spread, membership, fleet: those of this node.
        expects_others: True if the options or the journal name other nodes.

    Attributes:
        voters: the nodes that decide writes; none in an open cluster.
        checks: functions that return the current problems of other components. They must be cheap and never raise. A
            problem that has `here=True` or is `ObservedProblem` is also reported to other hosts, so it must name this
            host.
    """

    def __init__(
        self,
        *,
        seconds: Callable[[], float],
        wall_clock: Callable[[], float],
        store: Store,
        writer: Writer,
        journal: Journal,
        replicator: Replicator,
        membership: IMembership,
        fleet: Fleet,
        expects_others: bool = False,
    ) -> None:
        self.voters: Sequence[str] = ()
        self.checks: list[Callable[[], Iterable[Problem]]] = [lambda: conflict_problems(store.current)]
        self._seconds = seconds
        self._wall_clock = wall_clock
        self._started_s = seconds()
        self._store = store
        self._writer = writer
        self._journal = journal
        self._replicator = replicator
        self._membership = membership
        self._fleet = fleet
        self._expects_others = expects_others

    def health(self, *, asked: bool = False) -> Health:
        """Return how the node and its fleet are. `asked`: the hosts have just been asked what they hold."""
        return judge(self.here(), self._fleet.hosts(), asked=asked)

    def here(self) -> LocalHealth:
        """Return how this node itself is."""
        up_s, written = self._seconds() - self._started_s, self._store.current.time
        is_news = up_s < RESTART_TOLD_S and 0 < written < self._wall_clock() - up_s
        return LocalHealth(
            name=self._membership.local_name,
            learning=self._replicator.learning,
            not_ready=self._writer.not_ready,
            isolated=self._membership.problem() or self.isolated(),
            missed=self.missed(),
            unreached=self._membership.unreached(),
            disk=self._journal.problem,
            problems=self._problems(),
            up_s=up_s if is_news else None,
            voters=self.voters,
        )

    def missed(self) -> str | None:
        """Return which newer state this node knows of and cannot get, and from where; None if it has the newest."""
        missed = self._replicator.missed
        if missed is None or self._seconds() - missed.since_s < MISSED_AFTER_S:
            return None
        for member in self._membership.members():
            if member.name == missed.holder and member.is_present:  # else the state may be gone with its holder
                contact = self._replicator.contact_of(member.name)
                where = "as its HTTP is for its own host only" if contact is None else f"from {contact.url}"
                what = f"generation {missed.generation} of {member.name}"
                return f"{self._membership.local_name} has an old value: it cannot fetch {what} {where}"
        return None

    def warning(self) -> str:
        """Return what is wrong on this host besides its disk, for those who ask from elsewhere; "" if nothing is."""
        own = [each.text for each in self._problems() if each.here or isinstance(each, ObservedProblem)]
        return "; ".join(filter(None, [self.missed(), self._membership.unreached(), *own]))

    def _problems(self) -> list[Problem]:
        return [problem for check in self.checks for problem in check()]

    def isolated(self) -> str | None:
        """Return a sentence that says why this node hears no other, though it should; None if it does."""
        if self._replicator.learning:
            return None
        members, me = self._membership.members(), self._membership.local_name
        last_contact_s = self._membership.last_contact_s()  # None if the node has heard nobody since its start
        # Of thousands of members the first ones tell.
        if all(each.status is Status.LEFT or each.name == me for each in members) and not self._membership.lost():
            unmet = self._expects_others and last_contact_s is None
            return "None of the other nodes has answered: this node is alone." if unmet else None
        if not any(each.is_present and each.name != me for each in members):
            return "No other member answers: this node is cut off, or all the others are down."
        if last_contact_s is not None and last_contact_s > ISOLATED_AFTER_S:
            return f"No other member was heard for {last_contact_s:.0f} s: this node may be cut off."
        return None
