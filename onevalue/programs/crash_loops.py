"""Warn of a crash loop that began after a plain write. Only a person may revert that: it can be a kill switch.

The judge of rollouts decides what is a loop and what is a job, with the write as one stage that reaches everyone. Its
other rules do not apply: programs are stopped all day, and some write always came before. No node learns why a program
has exited, so the result is a guess. It fails the health check only if the evidence is strong, and never pages.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from operator import attrgetter
from statistics import median_low
from typing import Final, NamedTuple

from onevalue.common.monitoring.problems import NAMED_MAX, Problem, SharedProblem
from onevalue.programs.dismissals import Alarm, dismiss_command
from onevalue.programs.judge.exemptions import is_scheduled_job, recycles_workers
from onevalue.programs.judge.harm import LOOP_LENGTH, Harm, Symptom
from onevalue.programs.judge.history import SOON_S, Terms
from onevalue.programs.judge.runs import Run, has_failed, runs_of
from onevalue.programs.judge.verdict import verdict_on
from onevalue.programs.recent_writes import SeenWrite, WriteLog
from onevalue.programs.streams.records import REMEMBERED_S, Application, Stream
from onevalue.programs.streams.replicas import by_application
from onevalue.programs.streams.table import StreamTable
from onevalue.store.store import Change, Store

EXITS_MIN: Final = LOOP_LENGTH + 1  # three deployments in a row are no loop
STREAMS_PER_S: Final = 4000  # a search reads all streams, so with many of them it is repeated less often

STABLE_S: Final = 10.0
STABLE_FACTOR: Final = 3
"""A program is not part of a loop if it runs for STABLE_S, and this many times as long as those that crash."""


class _Loop(NamedTuple):
    """The restarts of one application since a write.

    Attributes:
        delay_s: the time from the write to the first exit.
        was_running: whether a program had run before the write for much longer than its replacements do.
        members: those that have served the programs that exited.
    """

    write: SeenWrite
    replica: str
    delay_s: float
    stable_s: float
    was_running: bool
    is_reverted: bool = False
    restarts: int = 0
    members: frozenset[str] = frozenset()

    @property
    def suggests_undo(self) -> bool:
        is_first_exit_late = self.delay_s > SOON_S  # some write precedes any exit, so this one is probably unrelated
        return not (self.write.may_be_kill_switch or self.is_reverted or is_first_exit_late)

    @property
    def fails_check(self) -> bool:
        return self.was_running and self.suggests_undo


class CrashLoops:
    """The caller calls `tick` regularly while `needs_ticks` is true. The reports only read the last result."""

    def __init__(
        self, seconds: Callable[[], float], wall_clock: Callable[[], float], store: Store, table: StreamTable
    ) -> None:
        self._seconds = seconds
        self._wall_clock = wall_clock
        self._store = store
        self._host = store.host
        self._table = table
        self._log = WriteLog()
        self._loops: dict[Application, _Loop] = {}
        self._dismissed_s: dict[Application, float] = {}
        self._closings_seen = 0
        self._next_search_s = -inf
        store.observe(self._changed)

    @property
    def needs_ticks(self) -> bool:
        return bool(self._log.writes or self._loops)

    def advisories(self) -> list[Problem]:
        return self._describe(self._loops)

    def problems(self) -> list[Problem]:
        """Describe the loops that also fail the health check. A script may react by undoing the write."""
        return self._describe({application: loop for application, loop in self._loops.items() if loop.fails_check})

    def _describe(self, loops: Mapping[Application, _Loop]) -> list[Problem]:
        """Describe the first few loops. One at a single other member is left to that member, which reports it."""
        problems = []
        for (name, _), loop in loops.items():
            tag = loop.write.tag
            evidence = f"{loop.write.summary}, {loop.delay_s:.1f} s before the first exit"
            text = (
                f"program {name} on {loop.replica} has restarted {loop.restarts} times since write {tag} ({evidence})"
            )
            remedy = _remedy(name, loop)
            if loop.members == {self._host}:
                problems.append(Problem(text, remedy, here=True, is_guess=True))
            elif len(loop.members) > 1:
                problems.append(SharedProblem(text, remedy, here=self._host in loop.members, is_guess=True))
        return problems[:NAMED_MAX]

    def alarms(self) -> Iterator[Alarm]:
        for application in self._loops:
            yield Alarm(application, partial(self._dismiss, application))

    def _dismiss(self, application: Application) -> None:
        del self._loops[application]
        self._dismissed_s[application] = self._seconds()

    def _changed(self, change: Change) -> None:
        if not self._table.is_empty:
            self._log.record(change, self._seconds(), self._wall_clock())
        for application, loop in self._loops.items():
            self._loops[application] = self._noting_revert(loop)

    def _noting_revert(self, loop: _Loop) -> _Loop:
        return loop._replace(is_reverted=loop.write.is_reverted_in(self._store.current.value))

    def tick(self) -> None:
        now = self._seconds()
        if now < self._next_search_s:
            return
        since_s = now - self._table.closed_span_s(now) / 3  # the older exits show what is usual
        self._log.forget_before(since_s)
        self._dismissed_s = {each: at_s for each, at_s in self._dismissed_s.items() if at_s >= since_s}
        suspects = self._loops.keys() | self._applications_with_new_exits()
        if not suspects:
            return
        streams = by_application(self._table)
        self._next_search_s = now + sum(map(len, streams.values())) / STREAMS_PER_S
        for application in sorted(suspects, key=attrgetter("name")):
            self._search(application, streams.get(application, ()), now)

    def _applications_with_new_exits(self) -> set[Application]:
        """Return those in which a program that started after a remembered write has exited since the last call."""
        closed = self._table.closed_after(self._closings_seen)
        self._closings_seen = self._table.closings
        if not self._log.writes:
            return set()
        return {stream.application for stream in closed if stream.began_s > self._log.writes[0].time_s}

    def _search(self, application: Application, streams: Sequence[Stream], now: float) -> None:
        runs = runs_of(streams, shared=(), changed_s=lambda _: inf)
        loop = self._loops.pop(application, None)
        if loop is None:
            is_fleet_wide = any(stream.member != self._host for stream in streams)
            loop = _new_loop(runs, partial(self._log.culprit, application.selector, is_fleet_wide=is_fleet_wide), now)
        if loop is None or loop.write.time_s < self._dismissed_s.get(application, -inf):
            return
        if _has_recovered(loop, runs, now) or self._is_cured_by_rollback(loop, runs, now):
            return
        written_s = loop.write.time_s
        restarts = max(loop.restarts, len(_exits(runs, written_s)))
        members = {stream.member for stream in streams if has_failed(stream) and stream.ended_s >= written_s}
        self._loops[application] = self._noting_revert(loop._replace(restarts=restarts, members=loop.members | members))

    def _is_cured_by_rollback(self, loop: _Loop, runs: Sequence[Run], now: float) -> bool:
        # A stage crashes a program, but another team's write reaches it just before it exits, and gets the blame.
        for began_s, ended_s in self._log.rollbacks:
            if began_s <= loop.write.time_s <= ended_s:
                # A supervisor that has given up causes no more exits either, so a replacement must be running.
                is_running = any(loop.write.time_s < run.began_s and run.runs_at(now) for run in runs)
                relapses = sum(ended_s < run.began_s for run in _exits(runs))
                return is_running and relapses < LOOP_LENGTH
        return False


def _remedy(name: str, loop: _Loop) -> str:
    dismiss = dismiss_command(name)
    if loop.suggests_undo:
        return f"check its log. If that write is the cause: onevalue undo {loop.write.tag} (if not: {dismiss})"
    return f"check its log. If these exits are normal: {dismiss}"


def _has_exited(run: Run) -> bool:
    return run.has_failed or bool(run.failed_change)  # a rollback may have blamed the wrong change


def _exits(runs: Sequence[Run], since_s: float = -inf) -> list[Run]:
    return sorted((run for run in runs if _has_exited(run) and run.ended_s >= since_s), key=attrgetter("ended_s"))


def _new_loop(runs: Sequence[Run], culprit: Callable[[Sequence[Run]], SeenWrite | None], now: float) -> _Loop | None:
    exits = _exits(runs)
    if len(exits) < EXITS_MIN:
        return None
    crash_life_s = median_low(run.life_s for run in exits[-LOOP_LENGTH:])
    victims = [run for run in exits if run.life_s > STABLE_FACTOR * crash_life_s + 1]
    # A victim that had only just started looks like its replacements, but it is the first of them to exit.
    young = exits[exits.index(victims[-1]) + 1 :] if victims else exits
    if crash_life_s >= STABLE_S:
        young = []  # more likely a new application that recycles its workers
    for suspects in (victims, young[:1]):
        write = culprit(suspects)
        if write is None or (harm := _loop_since(runs, write.time_s, now)) is None:
            continue
        if not write.tag:
            return None
        delay_s = _exits(runs, write.time_s)[0].ended_s - write.time_s
        stable_s = max(STABLE_S, STABLE_FACTOR * crash_life_s)
        return _Loop(write, harm.replica, delay_s=delay_s, stable_s=stable_s, was_running=suspects is victims)
    return None


def _loop_since(runs: Sequence[Run], written_s: float, now: float) -> Harm | None:
    judged = [_given_write(run, written_s) for run in runs]
    verdict = verdict_on(judged, Terms(written_s, written_s), now)
    harm = verdict.harm
    if harm is None or harm.symptom is not Symptom.LOOP or harm.loop_length < EXITS_MIN:
        return None
    if is_scheduled_job(_exits(runs, written_s), harm.loop_length) or recycles_workers(verdict.history):
        return None
    return harm


def _given_write(run: Run, written_s: float) -> Run:
    if run.ended_s < written_s:
        return run
    return run._replace(changed_s=max(written_s, run.began_s), has_failed=_has_exited(run))


def _has_recovered(loop: _Loop, runs: Sequence[Run], now: float) -> bool:
    """Return whether most replacements stay up. While a supervisor backs off there are none, which is no recovery."""
    if not _exits(runs, now - REMEMBERED_S / 2):
        return True
    recent = [run for run in runs if run.began_s > loop.write.time_s and run.ended_s > now - loop.stable_s]
    stable = sum(run.age_s(now) >= loop.stable_s for run in recent)
    return 2 * stable > len(recent)
