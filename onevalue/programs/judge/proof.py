"""The rules by which the canaries of an application have proved a change. A doubt prolongs the stage."""

from enum import StrEnum
from math import inf

from onevalue.programs.judge.history import AT_ONCE_S, NOTICEABLE_SHARE, UNUSUAL_FACTOR, History, replicas_of
from onevalue.programs.judge.runs import Run
from onevalue.programs.streams.records import REMEMBERED_S


class Doubt(StrEnum):
    """Each value follows an application's name in a message."""

    DOWN = "is not running"
    AWAITED = "has lost a canary"
    UNSTEADY = "has yet to stay up with the old value"
    SILENT = "does not respond"
    FAILING = "exits more often than usual"
    MOVED = "has left the stage"
    ESCAPED = "exited on getting it, and restarted outside the stage"
    UNTRIED = "has not run with it for long enough"
    DUE = "has yet to respond"  # as at the end of every stage, until the next probe


def doubt_about(history: History) -> Doubt | None:
    if not history.whole:
        return Doubt.DOWN
    if not history.canary_runs:
        if history.whole.issubset(history.unsteady):
            return Doubt.UNSTEADY
        return None  # a later stage reaches it
    if history.awaited(history.whole):
        return Doubt.AWAITED
    return _doubt_about_exits(history) or _doubt_about_running(history)


def _doubt_about_exits(history: History) -> Doubt | None:
    for own in history.per_entry_point():
        if _is_failing(own):
            return Doubt.FAILING
        if _has_escaped(own):
            return Doubt.ESCAPED
    return None


def _has_escaped(history: History) -> bool:
    # A stage selects m1, and crashes two of its three programs. A balancer sends their successors to m2, where they get
    # the old value. No replica is short of programs and none loops, but the survivor alone must not prove the change.
    began_s = history.terms.began_s
    reached = [run for run in history.added_runs if run.changed_s == began_s]
    exited = sum(run.has_failed_within(AT_ONCE_S) for run in reached)
    if exited <= UNUSUAL_FACTOR * history.usual_rate * AT_ONCE_S * len(reached):
        return False
    unreplaced = len(reached) - sum(run.ended_s == inf for run in history.added_runs)
    started_outside = sum(run.began_s > began_s and run.changed_s == inf for run in history.runs)
    return 2 * min(exited, unreplaced, started_outside) >= len(reached)


def _doubt_about_running(history: History) -> Doubt | None:
    running = [run for run in history.canary_runs if run.ended_s == inf]
    canaries = replicas_of(running) & history.whole
    if not canaries:
        return None if _has_moved_harmlessly(history) else Doubt.MOVED
    if len(replicas_of(run for run in running if run.is_silent)) >= NOTICEABLE_SHARE * len(canaries):
        return Doubt.SILENT
    due_s = history.terms.began_s + history.terms.every_s
    if any(min(history.now, run.responded_s) < due_s for run in running if not run.is_silent):
        return Doubt.DUE
    needed_s = _needed_s(history)
    proven = replicas_of(run for run in history.canary_runs if tried_s(run, history.now) >= needed_s)
    if 2 * len(proven & canaries) <= len(canaries):
        return Doubt.UNTRIED
    return None


def tried_s(run: Run, now: float) -> float:
    """Return for how long a program has run and responded with the change."""
    return min(now, run.ended_s, run.responded_s) - run.changed_s


def _has_moved_harmlessly(history: History) -> bool:
    # A stage selects m1, and a deployment moves its programs to m2. They get the change in a later stage.
    if not history.terms.has_checks or history.terms.share == 1:
        return False
    return not any(run.has_failed_within(AT_ONCE_S) for run in history.canary_runs)


def _probation_s(history: History) -> float:
    """Return the time of all stages so far. A failure may have taken that long to appear."""
    return min(REMEMBERED_S, history.terms.number * history.terms.every_s)


def _early_failures(history: History) -> list[Run]:
    """Programs that have outlasted the probation may exit, or else a slow deployment would hold the stage."""
    probation_s = _probation_s(history)
    return [run for run in history.canary_failures if run.has_failed_within(probation_s)]


def _is_failing(history: History) -> bool:
    since_s = max(history.terms.first_s, history.now - max(AT_ONCE_S, _probation_s(history)))
    recent = sum(run.ended_s >= since_s for run in _early_failures(history))
    return recent > UNUSUAL_FACTOR * history.usual_failures(since_s)


def _needed_s(history: History) -> float:
    """Return for how long one program of a canary must run."""
    needed_s = history.terms.every_s
    if len(_early_failures(history)) > UNUSUAL_FACTOR * history.usual_failures(history.terms.first_s):
        needed_s = max(needed_s, _probation_s(history))
    if not history.past_failures:
        return needed_s
    return min(needed_s, 1 / history.usual_rate / UNUSUAL_FACTOR)  # workers may be recycled sooner
