"""Say what a write did to a flag's schedule. The browser completes each phrase with the time, in its own zone."""

from collections.abc import Iterator
from typing import Any

from onevalue.document.paths import find
from onevalue.flags.schedules.changes import ScheduleChange
from onevalue.flags.schedules.steps import mistakes_in_schedule
from onevalue.flags.shapes import ENABLED_FOR, SCHEDULE
from onevalue.writing.kinds import is_cancellation, is_scheduled_step


def has_only_steps(fields: Any) -> bool:
    """Return whether the `schedule` of a partial flag has words. An entry of another form is shown as JSON."""
    schedule = find(fields, (SCHEDULE,), {})
    return isinstance(schedule, dict) and not any(mistakes_in_schedule(schedule))


def step_phrases(before: Any, after: Any, message: str) -> Iterator[tuple[str, float]]:
    """Yield the phrase and the time of each changed step of a partial flag. `message` is that of the write."""
    change = ScheduleChange(_as_flag(before), _as_flag(after))
    verb = "cancelled"
    if is_scheduled_step(message):
        verb = "carried out"
    elif is_cancellation(message):
        verb = "dropped"
    for step in change.removed:
        yield f"{verb} {step.title} that was scheduled for", step.at
    for step in change.added:
        yield f"scheduled {step.title} for", step.at


def _as_flag(fields: Any) -> dict[str, Any]:
    return {"enabled": True, ENABLED_FOR: {}, SCHEDULE: find(fields, (SCHEDULE,), {})}
