"""The hosts that should be there: which are down, which have left, and how each is that is up."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from onevalue.common.members import HTTP_TAG, Member, Status

MISSED_MAX_S = 24 * 3600.0
"""Seconds after which a member that is down counts no more: somebody has probably removed the host."""

CONDITIONS = {
    "absent": "this node was told to join it, and it is no member",
    "down": "it does not answer any more",
    "suspect": "it did not answer just now, and may be down",
    "behind": "it has an older value",
    "leaving": "it is stopping",
    "unknown": "it has not said yet which value it has, or has a newer one",
    "has it": "it has the current value",
    "other": "it runs another program, such as a Serf agent, which has no value",
    "left": "it has left the cluster",
}
"""How a member can be, the urgent conditions first, and what each means."""


def is_ours(member: Member) -> bool:
    """Return whether the member runs this program. Serf agents and original programs do not say what they hold."""
    return HTTP_TAG in member.tags


class Absence(NamedTuple):
    """When this node noticed that a member is down or has left, and whether it had seen the member alive before."""

    noticed_s: float
    was_alive: bool
    status: Status


class Absences:
    """The members that are down or have left. Call `look` whenever the members have changed."""

    def __init__(self) -> None:
        self._present: set[str] = set()
        self._absent: dict[str, Absence] = {}

    def look(self, members: Iterable[Member], now: float) -> None:
        """Note which members are absent. `members` must include those that only the journal remembers."""
        before, self._present, absent = self._present, set(), {}
        for member in members:
            if member.is_present:
                self._present.add(member.name)
            else:
                known = self._absent.get(member.name) or Absence(now, member.name in before, member.status)
                absent[member.name] = known._replace(status=member.status)
        self._absent = absent

    def missing(self, now: float, status: Status = Status.FAILED) -> dict[str, float | None]:
        """Return for how many seconds each member has been down, or has been away with another status, by name.

        None: it was so already when this node started.
        """
        return {
            name: now - absence.noticed_s if absence.was_alive else None
            for name, absence in self._absent.items()
            if absence.status is status and now - absence.noticed_s < MISSED_MAX_S
        }

    def away_s(self, name: str, now: float) -> float | None:
        """Return for how many seconds a member has been absent; None if that is not known."""
        absence = self._absent.get(name)
        return now - absence.noticed_s if absence is not None and absence.was_alive else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Hosts:
    """The hosts that should be there, as this node knows them.

    Attributes:
        have: number of hosts that have the current value.
        behind: names of hosts that are up and have an older value.
        silent: names of hosts that are up, and of which that is not known.
        ahead: names of hosts that have a newer value than this one. They are also among those above.
        suspect: names of hosts that do not answer, and may be down soon. They are also among those above.
        down: seconds for which each missing host has been down, by name; None if not known.
        left: seconds since other hosts have left, by name. They count only if they are among `absent`.
        absent: hosts that `--join` names and that are no members, each with what is said of it: "has another key".
        namesakes: the addresses of the machines that have the same name, by this name.
        failing: the reason why a program has failed with the current value, by host. They are also among those above.
        stuck: the reason why the disk of another host takes no writes, likewise.
        uneasy: what else other hosts say of themselves, likewise.
        in_stage: number of hosts of the stage, which have a new value before all others; 0 without one.
        cluster_size: how many hosts there should be (`--cluster-size`); None if only those that are known count.
        unasked: number of hosts of a large cluster that are up, and that nobody has asked. The others speak for them.
    """

    have: int
    behind: Sequence[str] = ()
    silent: Sequence[str] = ()
    ahead: Sequence[str] = ()
    suspect: Sequence[str] = ()
    down: Mapping[str, float | None] = field(default_factory=dict)
    left: Mapping[str, float | None] = field(default_factory=dict)
    absent: Mapping[str, str] = field(default_factory=dict)
    namesakes: Mapping[str, Sequence[str]] = field(default_factory=dict)
    failing: Mapping[str, str] = field(default_factory=dict)
    stuck: Mapping[str, str] = field(default_factory=dict)
    uneasy: Mapping[str, str] = field(default_factory=dict)
    in_stage: int = 0
    cluster_size: int | None = None
    unasked: int = 0

    @property
    def asked(self) -> int:
        """How many hosts are up, without those that nobody has asked."""
        return self.have + len(self.behind) + len(self.silent)

    @property
    def up(self) -> int:
        """How many hosts are up."""
        return self.asked + self.unasked

    @property
    def count(self) -> int:
        """How many hosts should be there."""
        known = self.up + len(self._away)
        return known if self.cluster_size is None else max(self.up, self.cluster_size)

    @property
    def never_seen(self) -> int:
        """How many hosts should be there, and are neither up, nor down, nor named by `--join`."""
        return max(0, self.count - self.up - len(self._away))

    @property
    def _away(self) -> set[str]:
        return {*self.down, *self.absent}
