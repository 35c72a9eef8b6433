"""The current steps of ramps. A step is a backdated override of the percentage of a flag or a rule.

Its id follows from the flag and the percentage, so a step keeps it when the override is renewed.
"""

import json
import re
from typing import Final, NamedTuple

from onevalue.document.paths import Path, find, with_key
from onevalue.document.values import Value, canonical, tag_of
from onevalue.flags.audiences.spellings import percent_of
from onevalue.flags.shapes import ENABLED_FOR, is_rule_path
from onevalue.store.crdt.local_writes import is_backdated
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.stamps import TICK_S, Override
from onevalue.store.state import State, context_of

RAISE_DELAY_S: Final = TICK_S / 256
"""How long after the percentage's last write a step is dated. All steps together stay within one tick."""

CANCELLATION_DELAY_S: Final = 2.5 * RAISE_DELAY_S  # of a scheduled step; it must not undo the rollback of a ramp
NODE_ROLLBACK_DELAY_S: Final = 3 * RAISE_DELAY_S  # beats the concurrent passing of the step, and the next step
ROLLBACK_DELAY_S: Final = 4 * RAISE_DELAY_S  # the command's rollback goes back further, so it beats a node's

STEP_ID: Final = "ramp-[0-9a-f]{24}"
_PERCENT: Final = (ENABLED_FOR, "percent")


class RampStep(NamedTuple):
    """`path` is that of the percentage."""

    path: Path
    percent: float
    override: Override

    @property
    def id(self) -> str:
        return step_id(ramp_id(self.path), self.percent)

    def reverted(self, state: State) -> Value:
        """Return the document with the percentage of the last step that passed."""
        return with_key(state.value, self.path, find(state.view.permanent, self.path, 0))

    def has_passed(self, later: State) -> bool:
        """Return whether the flag has kept this percentage, in a state in which the step has ended."""
        return (percent_of(find(later.value, self.path, None)) or 0) >= self.percent


def flag_of_target(target: Path) -> Path:
    """A ramp's target is a flag, or a rule in its `enabled_for`."""
    return target[:-3] if is_rule_path(target) and target[-3] == ENABLED_FOR else target


def percent_path(target: Path) -> Path:
    return (*target, *_PERCENT) if flag_of_target(target) == target else (*target, "percent")


def _is_percent_path(path: Path) -> bool:
    return path[-2:] == _PERCENT or (path[-1:] == ("percent",) and is_rule_path(path[:-1]))


def ramp_id(path: Path) -> str:
    return f"ramp-{tag_of(canonical([*path]))}"


def step_id(ramp: str, percent: float) -> str:
    return ramp + tag_of(repr(float(percent)).encode())[:8]


def is_step_id(text: str) -> bool:
    return re.fullmatch(STEP_ID, text) is not None


def is_step(state: State, override: Override) -> bool:
    return _is_percent_path(override.path) and is_backdated(state.view, override)


def steps_in(state: State) -> list[RampStep]:
    """Return all steps. A failover can leave two of one flag."""
    steps = []
    for override in context_of(state).overrides:
        if is_step(state, override):
            percent = percent_of(json.loads(override.text or b"0")) or 0
            steps.append(RampStep(override.path, percent, override))
    return sorted(steps)


def is_contested(step: RampStep, state: State) -> bool:
    """Return whether a write of the step's key would also end a person's override, or a rollout."""
    others = context_of(state).overrides.difference(each.override for each in steps_in(state))
    held = [override.path for override in others] + [change.path for change in state.pending]
    return overlaps([step.path], held)
