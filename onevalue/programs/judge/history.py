"""The runs of one application at one moment of a stage, and the facts that the rules derive from them."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property
from math import inf
from operator import attrgetter
from typing import Final, NamedTuple

from onevalue.programs.judge.runs import Run
from onevalue.programs.streams.records import REMEMBERED_S

AT_ONCE_S: Final = 3.0
SOON_S: Final = 10.0
PATIENCE_MAX_S: Final = 60.0
RECYCLED_MIN: Final = 3  # fewer exits are no pattern
UNUSUAL_FACTOR: Final = 2  # how many times as often as before the canaries may fail without holding the stage

NOTICEABLE_SHARE: Final = 0.2
"""This share of the canaries does not fail at the same moment by chance."""


class Terms(NamedTuple):
    """The stage that is judged. A plain write is a first stage with a share of 1.

    Attributes:
        first_s: when the first stage began.
        share: of each application's replicas, from 0 to 1.
        has_checks: whether the user's checks also watch the stage.
    """

    first_s: float
    began_s: float
    number: int = 1
    share: float = 1.0
    every_s: float = PATIENCE_MAX_S
    has_checks: bool = False

    @property
    def patience_s(self) -> float:
        """How long a replica may take to return."""
        return min(PATIENCE_MAX_S, self.every_s)


class History:
    """A replica is *whole* while it has as many programs as at the start.

    Attributes:
        present: the programs that ran at the start.
        past_failures: those of the REMEMBERED_S before the start.
        usual_rate: their number per program and second.
        whole: the replicas that are whole now, or were a moment ago.
        unsteady: the replicas that should keep the old value for now (old_crashes.py).
    """

    def __init__(self, runs: Sequence[Run], terms: Terms, now: float, unsteady: Collection[str] = ()) -> None:
        self.runs = runs
        self.terms = terms
        self.now = now
        self.unsteady = unsteady
        self.canary_runs = [run for run in runs if run.changed_s < inf]
        self.present = [run for run in runs if run.runs_at(terms.first_s) or run.changed_s == terms.first_s]
        self.past_failures = [run for run in runs if run.has_failed and 0 < terms.first_s - run.ended_s < REMEMBERED_S]
        elastic = self.elastic_replicas()
        self.usual_rate = len(self.past_failures) / self._past_s() / max(1, len(self.present))
        self._sizes = Counter(run.replica for run in self.present if run.replica not in elastic)
        self._is_behind_shared_address = any(run.is_behind_shared_address for run in self.present)
        self.whole = self.whole_at(now)

    def _past_s(self) -> float:
        """Return the time over which the past failures are spread."""
        recycled = sum(run.life_s >= AT_ONCE_S for run in self.past_failures)
        if recycled < max(RECYCLED_MIN, len(self.present)):
            return REMEMBERED_S
        # An application that began a minute ago, and recycles its workers, has no quiet quarter of an hour behind it.
        return min(REMEMBERED_S, self.terms.first_s - min(run.began_s for run in self.runs))

    def elastic_replicas(self) -> set[str]:
        """Return the replicas whose workers are known to end one by one. One program keeps such a replica whole."""
        oldest_s: dict[str, float] = {}
        for run in self.present:
            oldest_s[run.replica] = min(run.began_s, oldest_s.get(run.replica, inf))
        return replicas_of(run for run in self.past_failures if oldest_s.get(run.replica, inf) < run.ended_s)

    def per_entry_point(self) -> list[History]:
        """Return a history for each entry point, so that workers' usual exits do not excuse a server's crashes."""
        groups = by_entry_point(self.runs)
        if len(groups) == 1:
            return [self]
        return [History(runs, self.terms, self.now, self.unsteady) for runs in groups.values()]

    @cached_property
    def canary_failures(self) -> list[Run]:
        """The failures with the change, except those of extra replicas that an autoscaler has removed again."""
        failed = [run for run in self.canary_runs if run.has_failed]
        if not failed:
            return []
        original = self._original_replicas()
        if not original <= self.whole or original.isdisjoint(replicas_of(self.canary_runs)):
            return failed
        extra = by_replica(run for run in self.runs if run.replica not in original)
        return [run for run in failed if run.replica in original or not _was_removed(run, extra[run.replica])]

    def _original_replicas(self) -> set[str]:
        """Return the replicas of the start, without a minority that had only just been added to them."""
        present = replicas_of(self.present)
        earlier = replicas_of(run for run in self.runs if run.runs_at(self.terms.first_s - REMEMBERED_S))
        if earlier <= present and 2 * len(earlier) > len(present):
            return earlier
        return present

    def whole_at(self, time_s: float, restart_s: float = AT_ONCE_S) -> set[str]:
        """Return the whole replicas. A program still counts for `restart_s` after its end."""
        counts = Counter(run.replica for run in self.runs if run.began_s <= time_s < run.ended_s + restart_s)
        if self.has_only_moved(time_s):
            return set(counts)
        return {replica for replica, count in counts.items() if count >= self._sizes[replica]}

    def has_only_moved(self, time_s: float) -> bool:
        """Return whether all programs behind a shared address are there, though perhaps at other members."""
        return self._is_behind_shared_address and sum(run.runs_at(time_s) for run in self.runs) >= len(self.present)

    def shortage(self, whole: set[str]) -> int:
        """Return by how many these replicas fall short of those before the stage. New ones make up for others."""
        before_s = self._last_running_s()
        size = len(self.whole_at(before_s))
        if earlier := self._settled_size_at(before_s - self.terms.patience_s):
            size = min(size, earlier)  # a deployment adds replicas for a while
        return max(0, max(1, size) - len(whole))

    def _settled_size_at(self, time_s: float) -> int:
        """Return the number of whole replicas once the application has started, or 0 if it was not running."""
        # Two replicas start 0.1 s apart. Counted in between, the second would look like a deployment's extra pod.
        if any(run.runs_at(time_s - AT_ONCE_S) for run in self.runs):
            return len(self.whole_at(time_s))
        starts_s = [run.began_s for run in self.runs if run.runs_at(time_s)]
        return len(self.whole_at(min(starts_s) + AT_ONCE_S)) if starts_s else 0

    def _last_running_s(self) -> float:
        """Return the start of the stage, or the application's last exit if it was down then."""
        # Three replicas stop, the stage begins, and two of them return. One is missing, though none ran at the start.
        began_s = self.terms.began_s
        ends_s = [run.ended_s for run in self.runs if run.began_s <= began_s]
        return min(began_s, max(ends_s, default=inf))

    def lasting_shortage(self) -> int:
        """Return how many replicas the application has lacked for the whole patience."""
        since_s = self.now - self.terms.patience_s
        if since_s < self.terms.began_s:
            return 0
        times_s = (since_s, (since_s + self.now) / 2, self.now)
        return self.shortage(max(map(self.whole_at, times_s), key=len))

    @property
    def added_runs(self) -> list[Run]:
        """The programs that got the change in this stage."""
        return [run for run in self.canary_runs if run.changed_s >= self.terms.began_s]

    @property
    def suddenly_lost(self) -> set[str]:
        """The stage's new canaries that failed just as the change reached them, and have not returned."""
        return replicas_of(run for run in self.added_runs if run.has_failed_within(AT_ONCE_S)) - self.whole

    def awaited(self, whole: set[str]) -> list[str]:
        """Return the canaries that are gone without a replacement, and whose loss cannot be judged yet."""
        since_s = self.now - self.terms.patience_s - AT_ONCE_S
        gone = replicas_of(run for run in self.canary_runs if run.ended_s > since_s)
        if not self.has_only_moved(self.now):
            # Its member ended the stream, so nobody would have seen it crash.
            gone |= replicas_of(run for run in self.canary_runs if run.ended_s < inf and not run.has_failed)
        if self.suddenly_lost and not self.lasting_shortage():
            # A canary crashes at 0 s, but a deployment's extra pod hides the shortage until 30 s. The rule for sudden
            # exits counts the patience from then, so this wait must too.
            gone |= self.suddenly_lost
        if gone <= whole:
            return []
        unreplaced = sorted(gone - whole)[: self.shortage(whole)]
        return max(unreplaced, self._unreplaced_crashes(whole, since_s), key=len)

    def _unreplaced_crashes(self, whole: set[str], since_s: float) -> list[str]:
        # An application grows from two replicas to three, the stage begins, and its canary crashes on reading.
        # `shortage` takes the third replica for a deployment's extra pod, so it misses none.
        recent = [run for run in self.added_runs if run.ended_s > since_s]
        crashed = replicas_of(run for run in recent if run.has_failed_within(AT_ONCE_S)) - whole
        size = len(self.whole_at(self.terms.began_s))
        return sorted(crashed)[: max(0, size - len(whole))]

    def usual_failures(self, since_s: float) -> float:
        """Return how many of the canaries' programs would have failed since this time without the change."""
        running_s = 0.0
        for run in self.canary_runs:
            running_s += max(0.0, min(self.now, run.ended_s) - max(since_s, run.changed_s))
        return self.usual_rate * running_s


def _was_removed(run: Run, replica_runs: Sequence[Run]) -> bool:
    """Return whether a program got past its start, and then ended with its whole replica, which was not restarted."""
    if run.is_frozen or run.life_s < SOON_S:
        return False
    return not any(other.runs_at(run.ended_s + AT_ONCE_S) for other in replica_runs)


def replicas_of(runs: Iterable[Run]) -> set[str]:
    return {run.replica for run in runs}


def by_replica(runs: Iterable[Run]) -> dict[str, list[Run]]:
    groups = defaultdict(list)
    for run in runs:
        groups[run.replica].append(run)
    return dict(groups)


def by_entry_point(runs: Sequence[Run]) -> dict[str, list[Run]]:
    groups = defaultdict(list)
    for run in runs:
        if not run.entry_point:  # it may have any of them
            return {"": list(runs)}
        groups[run.entry_point].append(run)
    return dict(groups)


def longest_succession(runs: Iterable[Run]) -> int:
    """Return the greatest number of these programs that ran, or had the change, one after another."""
    length = 0
    free_s = -inf
    for run in sorted(runs, key=attrgetter("ended_s")):
        if run.began_s >= free_s or free_s < run.changed_s < inf:
            length += 1
            free_s = run.ended_s
    return length
