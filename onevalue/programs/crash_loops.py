"""Report a crash loop that began after a plain write. Only a person may revert that: it can be a kill switch."""

from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from math import inf
from operator import attrgetter
from statistics import median_low
from typing import Final, NamedTuple

from onevalue.common.problems import NAMED_MAX, Problem
from onevalue.document.diffs import Difference
from onevalue.document.flag_export import FLAG_SET_PREFIX, name_of
from onevalue.programs.loop_rates import (
    RESTARTS_PER_PROGRAM,
    Group,
    Run,
    crash_loop,
    loop_window_s,
    runs_of,
    streams_by_group,
)
from onevalue.programs.registry import Programs
from onevalue.programs.streams import REMEMBERED_S, OwnStream
from onevalue.store.store import Change, Store
from onevalue.store.transition import EVERYWHERE

WRITES_MAX: Final = 4096
ROLLBACKS_MAX: Final = 64
ROOTS_MAX: Final = 8  # a write to more top-level keys is taken to concern every program
STREAMS_PER_S: Final = 4000  # a search reads all streams, so with many of them it is repeated less often

STABLE_S: Final = 10.0
STABLE_FACTOR: Final = 3
"""A program is not part of a loop if it runs for STABLE_S, and this many times as long as those that crash."""

_SHARED_ROOTS: Final = frozenset({"", "segments", "$evaluators", "metadata"})  # they can change any flag


class _Write(NamedTuple):
    """A change of the value.

    Attributes:
        tag: "" for a stage or a rollback, which `Judge` watches.
        roots: the first parts of the changed flags' names; None if it may have changed any flag.
    """

    time_s: float
    tag: str
    roots: frozenset[str] | None

    def may_reach(self, selector: str | None) -> bool:
        if self.roots is None or not selector or selector.startswith(FLAG_SET_PREFIX):
            return True
        root = selector.removeprefix(".").partition(".")[0]
        return root in self.roots or root in {"", "flags"}


class _Loop(NamedTuple):
    write: _Write
    restarts: int
    stable_s: float


class _Rollback(NamedTuple):
    """The time from a rollout's first stage until it was rolled back."""

    began_s: float
    ended_s: float

    def has_cured(self, loop: _Loop, runs: Sequence[Run], now: float) -> bool:
        # A stage crashes a program, but another team's write reaches it just before it exits, and gets the blame.
        if not self.began_s <= loop.write.time_s <= self.ended_s:
            return False
        # A supervisor that has given up causes no more exits either, so a replacement must be running.
        is_running = any(loop.write.time_s < run.began_s and now < run.ended_s for run in runs)
        later_exits = sum(self.ended_s < run.began_s and run.ended_s <= now for run in runs)
        return is_running and later_exits <= RESTARTS_PER_PROGRAM


class CrashLoops:
    """The caller calls `tick` regularly while `needs_ticks` is true. `problems` only reads the last result."""

    def __init__(self, seconds: Callable[[], float], store: Store, programs: Programs) -> None:
        self._seconds = seconds
        self._host = store.host
        self._programs = programs
        self._writes: deque[_Write] = deque(maxlen=WRITES_MAX)
        self._loops: dict[Group, _Loop] = {}
        self._rollout_began_s = -inf
        self._rollbacks: deque[_Rollback] = deque(maxlen=ROLLBACKS_MAX)
        self._last_ended: OwnStream | None = None
        self._next_search_s = -inf
        store.observe(self._changed)

    @property
    def needs_ticks(self) -> bool:
        return bool(self._writes or self._loops)

    def problems(self) -> Iterator[Problem]:
        for group, loop in list(self._loops.items())[:NAMED_MAX]:
            tag = loop.write.tag
            text = f"program {group.name} on {self._host} has restarted {loop.restarts} times since write {tag}"
            yield Problem(text, f"check its log. If that write is the cause: onevalue undo {tag}", here=True)

    def _changed(self, change: Change) -> None:
        self._note_rollout(change)
        if not self._programs.open:
            return
        transition = change.transition
        if transition.step and transition.step != EVERYWHERE:
            self._writes.append(_Write(self._seconds(), "", None))
        elif transition.differences:
            self._writes.append(_Write(self._seconds(), change.new.tag, _roots(transition.differences)))

    def _note_rollout(self, change: Change) -> None:
        was_staged = change.old.stage is not None
        is_staged = change.new.stage is not None
        if is_staged and not was_staged:
            self._rollout_began_s = self._seconds()
        elif was_staged and not is_staged and change.transition.step != EVERYWHERE:
            self._rollbacks.append(_Rollback(self._rollout_began_s, self._seconds()))

    def tick(self) -> None:
        now = self._seconds()
        if now < self._next_search_s:
            return
        window_s = loop_window_s(self._programs, now)
        while self._writes and now - self._writes[0].time_s > window_s:
            self._writes.popleft()
        suspects = self._loops.keys() | self._groups_with_new_exits()
        if not suspects:
            return
        self._next_search_s = now + (len(self._programs.open) + len(self._programs.ended)) / STREAMS_PER_S
        streams = streams_by_group(self._programs)
        for group in sorted(suspects, key=attrgetter("name")):
            runs = runs_of(streams.get(group, ()))
            loop = self._loops.pop(group, None) or self._new_loop(group, runs, now)
            if loop is None or _has_recovered(loop, runs, now):
                continue
            if any(rollback.has_cured(loop, runs, now) for rollback in self._rollbacks):
                continue
            restarts = sum(loop.write.time_s <= run.ended_s <= now for run in runs)
            self._loops[group] = loop._replace(restarts=max(restarts, loop.restarts))

    def _groups_with_new_exits(self) -> set[Group]:
        """Return the groups in which a program that started after a remembered write has ended since the last call."""
        groups = set()
        for stream in reversed(self._programs.ended):
            if stream is self._last_ended or not self._writes or stream.ended_s < self._writes[0].time_s:
                break
            if stream.began_s > self._writes[0].time_s:
                groups.add(Group(stream.name, stream.traits.selector))
        self._last_ended = self._programs.ended[-1] if self._programs.ended else None
        return groups

    def _new_loop(self, group: Group, runs: Sequence[Run], now: float) -> _Loop | None:
        exits = sorted((run for run in runs if run.ended_s <= now), key=attrgetter("ended_s"))
        if len(exits) <= RESTARTS_PER_PROGRAM + 1:
            return None
        crash_life_s = median_low(run.life_s for run in exits[-RESTARTS_PER_PROGRAM - 1 :])
        victims = [run for run in exits if run.life_s > STABLE_FACTOR * crash_life_s + 1]
        # A victim that had only just started looks like its replacements, but it is the first of them to exit.
        young = exits[exits.index(victims[-1]) + 1 :] if victims else exits
        for suspects in (victims, young[:1]):
            write = self._culprit(group, suspects)
            if write is not None and crash_loop(runs, write.time_s, now):
                return _Loop(write, 0, max(STABLE_S, STABLE_FACTOR * crash_life_s)) if write.tag else None
        return None

    def _culprit(self, group: Group, victims: Sequence[Run]) -> _Write | None:
        """Return the write that most of a loop's first victims received last. Other teams keep writing after it."""
        writes = [write for write in self._writes if write.may_reach(group.selector)]
        votes: Counter[_Write] = Counter()
        for run in reversed(victims):
            while writes and writes[-1].time_s > run.ended_s:
                writes.pop()
            if not writes or run.ended_s < victims[-1].began_s:  # the latter belongs to an earlier loop
                break
            if run.was_running(writes[-1].time_s):
                votes[writes[-1]] += 1
        return max(votes, key=lambda write: (votes[write], -write.time_s), default=None)


def _has_recovered(loop: _Loop, runs: Sequence[Run], now: float) -> bool:
    """Return whether most replacements stay up. While a supervisor backs off there are none, which is no recovery."""
    if not any(now - REMEMBERED_S / 2 < run.ended_s <= now for run in runs):
        return True
    recent = [run for run in runs if run.began_s > loop.write.time_s and run.ended_s > now - loop.stable_s]
    stable = sum(min(now, run.ended_s) - run.began_s >= loop.stable_s for run in recent)
    return 2 * stable > len(recent)


def _roots(differences: Sequence[Difference]) -> frozenset[str] | None:
    roots = frozenset(name_of(difference.path).partition(".")[0] for difference in differences)
    if len(roots) > ROOTS_MAX or "flags" in roots or not roots.isdisjoint(_SHARED_ROOTS):
        return None
    return roots
