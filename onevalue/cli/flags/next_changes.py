"""What each flag does next by itself: a step of its schedule, or the expiry of an override."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from onevalue.cli.flags.scheduling import distance
from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.flags.review.expiries import Expiry
from onevalue.flags.schedules.steps import ScheduledStep, steps_of


class NextChange(NamedTuple):
    """`step` is None for the expiry of an override."""

    at: float
    step: ScheduledStep | None = None

    def cell(self, now: float) -> str:
        what = "override expires"
        if self.step is not None:
            what = "off" if self.step.turns_off else f"{self.step.percent:g}%"
        return f"{what} {distance(self.at, now)}"

    def to_json(self) -> dict[str, object]:
        if self.step is None:
            return {"kind": "expiry", "time": self.at}
        if self.step.turns_off:
            return {"kind": "end", "time": self.at}
        return {"kind": "end" if self.step.is_end else "raise", "time": self.at, "percent": self.step.percent}


def next_changes(flags: Mapping[Path, Value], expiries: Iterable[Expiry]) -> dict[Path, NextChange]:
    changes = [(path, NextChange(step.at, step)) for path, flag in flags.items() for step in steps_of(flag)]
    for expiry in expiries:
        changes += [(path, NextChange(expiry.until)) for path in _flags_at(expiry.path, flags)]
    return dict(sorted(changes, key=lambda change: change[1].at, reverse=True))


def _flags_at(key: Path, flags: Mapping[Path, Value]) -> list[Path]:
    """Return the flag that has a key, or else the flags in that group."""
    around = [key[:end] for end in range(len(key) + 1) if key[:end] in flags]
    return around or [path for path in flags if path[: len(key)] == key]
