"""The scheduled raises that nodes have dropped. They are reported until someone writes their flag, or dismisses them.

The step's tombstone records that. A node backdates each removal of a step, except when it drops a raise. So a dropped
raise has a tombstone that is dated after the step's time, and a client's write replaces it with a backdated one.
"""

from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from onevalue.document.paths import Path, prefixes
from onevalue.flags.schedules.steps import step_of
from onevalue.flags.shapes import SCHEDULE, is_audience_flag
from onevalue.store.crdt.registers import value_at
from onevalue.store.crdt.stamps import TICK_S, Stamp
from onevalue.store.state import State, context_of


class DroppedRaise(NamedTuple):
    """`time` and `at` are those of its `ScheduledStep`."""

    flag: Path
    time: str
    at: float

    @property
    def key(self) -> Path:
        return (*self.flag, SCHEDULE, self.time)


def dropped_raises(state: State) -> list[DroppedRaise]:
    stamps = context_of(state).stamps
    found = []
    for step in _removed_steps(stamps.removed):
        stamp = stamps[step.key]
        is_dropped = stamp.writer and not stamp.clock and stamp.time >= step.at
        if is_dropped and is_audience_flag(value_at(state.view.permanent, step.flag)):
            found.append(step)
    return found


@lru_cache(maxsize=4)  # most writes remove no key
def _removed_steps(tombstones: frozenset[Path]) -> list[DroppedRaise]:
    steps = {key: step_of(key[-1], False) for key in tombstones if key[-2:-1] == (SCHEDULE,)}
    return sorted(DroppedRaise(key[:-2], step.time, step.at) for key, step in steps.items() if step is not None)


def dropped_within(state: State, path: Path) -> list[DroppedRaise]:
    return [step for step in dropped_raises(state) if step.flag[: len(path)] == path]


def without_noticed_drops(base: State, state: State, writer: str, dismissed: Path | None) -> State:
    """Return a client's write so that it ends the reports about the flags that it writes or dismisses."""
    if dismissed is not None:
        noticed = dropped_within(state, dismissed)
    elif noticed := dropped_raises(state):
        written = _written_keys(base, state)
        noticed = [step for step in noticed if step.flag in written]
    if not noticed:
        return state
    context = context_of(state)
    stamps = {
        step.key: Stamp(context.stamps[step.key].time + TICK_S, state.generation, writer, state.author, state.time)
        for step in noticed
    }
    return state.changed(context=replace(context, stamps=context.stamps.stamped(stamps, state.view.permanent)))


def _written_keys(base: State, state: State) -> set[Path]:
    """Return the keys that a write sets, and the objects around them."""
    before = context_of(base)
    after = context_of(state)
    stamped = (key for key in after.stamps.differences(before.stamps) if key in after.stamps)
    keys = [key for key in stamped if after.stamps[key].generation == state.generation]
    keys += [override.path for override in after.overrides - before.overrides]
    return {path for key in keys for path in prefixes(key)}
