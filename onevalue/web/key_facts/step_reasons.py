"""Why a step was scheduled. The write that carries it out only says who scheduled it, and for when."""

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.flags.schedules.changes import ScheduleChange
from onevalue.flags.schedules.steps import steps_of
from onevalue.writing.kinds import is_scheduled_step


class StepReasons:
    """Steps are known by their `time`."""

    def __init__(self) -> None:
        self.messages: dict[Path, dict[str, str]] = {}
        self.last_carried_out: dict[Path, str] = {}

    def add_older(self, flag: Path, change: ScheduleChange, message: str) -> None:
        """Record a write that precedes all those that were added before."""
        for step in change.added:
            self.messages.setdefault(flag, {}).setdefault(step.time, message)
        if change.removed and is_scheduled_step(message):
            self.last_carried_out.setdefault(flag, change.removed[-1].time)

    def update(self, newer: StepReasons) -> None:
        for flag, messages in newer.messages.items():
            self.messages[flag] = self.messages.get(flag, {}) | messages
        self.last_carried_out |= newer.last_carried_out

    def forget_others(self, flag: Path, current: Value) -> None:
        """Keep only what concerns a flag's coming steps, and its last one."""
        if flag not in self.messages:  # as for most keys; this is only faster
            self.last_carried_out.pop(flag, None)
            return
        wanted = {self.last_carried_out.get(flag), *(step.time for step in steps_of(current))}
        kept = {time: message for time, message in self.messages.pop(flag, {}).items() if time in wanted}
        if kept and isinstance(current, dict):
            self.messages[flag] = kept
        else:
            self.last_carried_out.pop(flag, None)

    def of_last_step(self, flag: Path) -> str:
        return self.messages.get(flag, {}).get(self.last_carried_out.get(flag, ""), "")
