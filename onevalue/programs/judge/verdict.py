"""Apply the rules to one application."""

from collections.abc import Sequence
from typing import NamedTuple

from onevalue.programs.judge.exemptions import Exemption, crashing_replicas, has_finished, is_absent, is_job
from onevalue.programs.judge.harm import Harm, crash_loop, freeze, sudden_exit, uneven_loss
from onevalue.programs.judge.history import History, Terms
from onevalue.programs.judge.proof import Doubt, doubt_about
from onevalue.programs.runs import Run


class Verdict(NamedTuple):
    """The application has passed if there is no exemption, harm or doubt.

    Attributes:
        crashing: the replicas that `history` leaves out.
    """

    history: History
    crashing: set[str]
    exemption: Exemption | None = None
    harm: Harm | None = None
    doubt: Doubt | None = None


def verdict_on(runs: Sequence[Run], terms: Terms, now: float, *, must_run: bool = False) -> Verdict:
    """Judge an application. With `must_run`, being down or crashing at the start does not exempt it."""
    history = History(runs, terms, now)
    if is_job(history):
        return Verdict(history, set(), Exemption.JOB)
    crashing: set[str] = set()
    if not must_run:
        crashing = crashing_replicas(runs, terms.first_s, now)
        if crashing:
            history = History([run for run in runs if run.replica not in crashing], terms, now)
        if is_absent(history):
            return Verdict(history, set(), Exemption.CRASHING if crashing else Exemption.ABSENT)
    if has_finished(history):
        is_awaited = now < history.present[0].ended_s + terms.patience_s
        if is_awaited:  # a supervisor may still restart it
            return Verdict(history, crashing, doubt=Doubt.AWAITED)
        return Verdict(history, crashing, Exemption.FINISHED)
    for rule in (crash_loop, freeze, sudden_exit, uneven_loss):
        if harm := rule(history):
            return Verdict(history, crashing, harm=harm)
    return Verdict(history, crashing, doubt=doubt_about(history))
