"""The applications and replicas that say nothing about a change, because they come and go anyway."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from enum import StrEnum
from math import inf
from operator import attrgetter
from typing import Final

from onevalue.programs.judge.history import AT_ONCE_S, PATIENCE_MAX_S, SOON_S, UNUSUAL_FACTOR, History, replicas_of
from onevalue.programs.runs import Run
from onevalue.programs.streams import REMEMBERED_S

BACKOFF_MAX_S: Final = 330.0  # Kubernetes restarts a program after five minutes at most
JOB_LIVES: Final = 3
JOB_RUNNING_SHARE_MAX: Final = 0.9  # of the time


class Exemption(StrEnum):
    """Each value follows an application's name in a message."""

    IGNORED = "ignored"
    JOB = "a job"
    CRASHING = "already crashing"
    ABSENT = "not running at the start"
    FINISHED = "which has ended, and is taken for a job"


def crashing_replicas(runs: Sequence[Run], time_s: float, now: float) -> set[str]:
    """Return the replicas that were already crashing at this time."""
    if _was_crashing(runs, time_s):  # as a whole, since each restart may have a new name
        return replicas_of(runs)
    by_replica = defaultdict(list)
    for run in runs:
        by_replica[run.replica].append(run)
    crashing = {replica for replica, own in by_replica.items() if _was_crashing(own, time_s)}
    return crashing | _crashing_under_new_names(by_replica, time_s, now)


def _crashing_under_new_names(by_replica: Mapping[str, Sequence[Run]], time_s: float, now: float) -> set[str]:
    """If new pods were dying soon after their start, return those that have not run much longer than they did."""
    crash_life_s = 0.0
    ages_s = {}
    for replica, runs in by_replica.items():
        ages_s[replica] = min(now, max(run.ended_s for run in runs)) - min(run.began_s for run in runs)
        has_just_died = all(run.has_failed and 0 < time_s - run.ended_s < BACKOFF_MAX_S for run in runs)
        if has_just_died and ages_s[replica] < SOON_S:
            crash_life_s = max(crash_life_s, ages_s[replica])
    return {replica for replica, age_s in ages_s.items() if age_s < UNUSUAL_FACTOR * crash_life_s}


def _was_crashing(runs: Sequence[Run], time_s: float) -> bool:
    """Return whether the last of several failures came soon after a start, and no program has run much longer."""
    failed = [run for run in runs if run.has_failed and run.ended_s < time_s]
    if not failed:
        return False
    last = max(failed, key=attrgetter("ended_s"))
    if last.life_s >= SOON_S or not any(run.ended_s <= last.began_s for run in failed if run is not last):
        return False
    return not any(run.runs_at(time_s) and time_s - run.began_s > UNUSUAL_FACTOR * last.life_s for run in runs)


def is_job(history: History) -> bool:
    """Return whether the application had three separate lives before the change. One restart does not make a job."""
    lives = _lives(history)[-JOB_LIVES:]
    if len(lives) < JOB_LIVES:
        return False
    durations_s = [end_s - start_s for start_s, end_s in lives]
    if history.present and durations_s[-1] > UNUSUAL_FACTOR * max(durations_s[:-1]):
        return False  # a service that has recovered
    return sum(durations_s) < JOB_RUNNING_SHARE_MAX * (history.terms.first_s - lives[0][0])


def _lives(history: History) -> list[tuple[float, float]]:
    """Return the start and end of each period before the change in which the application had any program."""
    lives: list[tuple[float, float]] = []
    for run in sorted(history.past_failures + history.present, key=attrgetter("began_s")):
        start_s = run.began_s
        end_s = min(run.ended_s, history.terms.first_s)
        if lives and start_s <= lives[-1][1]:
            start_s, earlier_end_s = lives.pop()
            end_s = max(end_s, earlier_end_s)
        lives.append((start_s, end_s))
    return lives


def is_absent(history: History) -> bool:
    """Return whether the application did not run at the start, and has not returned from a restart either."""
    first_s = history.terms.first_s
    if not history.canary_runs and not any(run.ended_s == inf for run in history.runs):
        return True
    if history.present:
        return False
    victims = [run for run in history.canary_runs if run.has_failed_within(AT_ONCE_S)]
    if len(victims) > 1 and any(run.changed_s - run.began_s >= AT_ONCE_S for run in victims):
        return False  # it started during the rollout, and ran until the change came. One job may end then by chance
    just_stopped = [run for run in history.runs if 0 <= first_s - run.ended_s < PATIENCE_MAX_S]
    return all(run.life_s < AT_ONCE_S for run in just_stopped)  # a script, such as the last rollout's check


def has_finished(history: History) -> bool:
    """Return whether a young, lone program has exited well after it got the change, and was not restarted.

    That is how a job ends, and also how a service dies. So this excuses it only if the user's checks watch too.
    """
    if not history.terms.has_checks or len(history.present) != 1:
        return False
    [program] = history.present
    if not program.has_failed or program.is_frozen or program.has_failed_within(AT_ONCE_S):
        return False
    if history.terms.first_s - program.began_s >= REMEMBERED_S:
        return False
    others = [run for run in history.runs if run is not program]
    return all(run.ended_s < program.began_s - PATIENCE_MAX_S and not run.failed_trial for run in others)
