"""Decide about the next raises of a flag whose percentage a plan lowers.

A node removes those raises, up to the flag's next end, unless the write names them. So a job names the raises that the
file keeps, and its plan shows the removal of the others. A rollout names nothing, so the node trusts a job's mark.
"""

import time
from collections.abc import Iterator, Sequence

from onevalue.cli.apply.plan import Action, Step, merge_patch_of, result_of, writing
from onevalue.document.paths import ABSENT, Path, with_keys
from onevalue.document.values import Value
from onevalue.flags.schedules.changes import ScheduleChange
from onevalue.flags.schedules.steps import PERCENT_FIELD, ScheduledStep, own_percent, raises_before_end, raises_of
from onevalue.flags.shapes import ENABLED_FOR
from onevalue.store.crdt.registers import value_at


def without_raises_by_hand(live: Value, steps: Sequence[Step]) -> list[Step]:
    """Return a plan that also removes the next raises of the flags that it lowers, if the file lacks those raises."""
    overruled: set[Path] = set()
    for flag, change in _percent_changes(live, steps):
        percent = own_percent(change.new)
        if not percent or percent < own_percent(change.old):
            overruled.update((*flag, *step.key) for step in _next_raises(change))
    by_hand = {step.path for step in steps if step.action is Action.KEEP and step.file is ABSENT}
    return writing(steps, overruled & by_hand)


def kept_raises(live: Value, file: Value, steps: Sequence[Step]) -> list[Path]:
    """Return the keys that a write must name. An overdue raise is not among them, since it would happen at once."""
    kept = []
    for flag, change in _percent_changes(live, steps):
        in_file = {step.at for step in raises_of(value_at(file, flag)) if step.at > time.time()}
        kept += [(*flag, *step.key) for step in _next_raises(change) if step.at in in_file]
    return kept


def patch_keeping_raises(live: Value, file: Value, steps: Sequence[Step]) -> Value | None:
    """Like `merge_patch_of`, but the patch also repeats the raises that the file keeps."""
    patch = merge_patch_of(live, steps)
    if patch is None:
        return None
    return with_keys(patch, [(key, value_at(live, key)) for key in kept_raises(live, file, steps)])


def _next_raises(change: ScheduleChange) -> list[ScheduledStep]:
    """Return the raises before the next end that the cluster has already."""
    return [step for step in raises_before_end(change.new) if step in change.old_steps]


def _percent_changes(live: Value, steps: Sequence[Step]) -> list[tuple[Path, ScheduleChange]]:
    """Return each flag that has raises, and whose percentage the steps write."""
    flags = [flag for flag in _flags_with_written_percent(steps) if raises_of(value_at(live, flag))]
    result = result_of(live, steps) if flags else live
    return [(flag, ScheduleChange(value_at(live, flag), value_at(result, flag))) for flag in flags]


def _flags_with_written_percent(steps: Sequence[Step]) -> Iterator[Path]:
    for step in steps:
        for field in (PERCENT_FIELD, (ENABLED_FOR,)):
            if step.writes and step.path[-len(field) :] == field:
                yield step.path[: -len(field)]
