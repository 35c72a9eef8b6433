"""The write that an undo proposes, and how it carries over to a state in which other keys have changed."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from onevalue.common.errors import ConflictError
from onevalue.common.types import Generation
from onevalue.document.diffs import MergeConflictError, changed_paths, differences, merged
from onevalue.document.paths import Path, path_text, text_at
from onevalue.document.values import Value
from onevalue.flags.controls import flag_around, is_off_in
from onevalue.flags.revivals import revived_flags
from onevalue.flags.schedules.changes import without_passed_steps
from onevalue.flags.shapes import only_turns_off
from onevalue.store.crdt.attribution import credited_to, last_write
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.stamps import Override
from onevalue.store.state import State, context_of
from onevalue.writing.ramp_steps import steps_in


@dataclass(frozen=True, slots=True)
class Reversal:
    """What an undo would write.

    Attributes:
        current: the state to which `value` and `layers` apply.
        value: the current value without that write's changes. Later changes to other keys are kept.
        layers: what to write instead of `value` if the undo starts or ends temporary overrides.
    """

    current: State
    undoes: State
    before: State
    value: Value
    layers: Layers | None = None

    @property
    def revived(self) -> list[Path]:
        """The flags that this undo may give to users who lack them, at once or when an override expires."""
        now = Layers.of(self.current)
        paths = {flag.path for flag in revived_flags(self.current.value, self.value)}
        if self.layers is not None:
            paths.update(flag.path for flag in revived_flags(now.permanent, self.layers.permanent))
            ended = [flag_around(self.value, override.path) for override in now.overrides - self.layers.overrides]
            paths.update(path for path in ended if is_off_in(self.current.value, path))
        return sorted(paths)

    @property
    def possibly_revived(self) -> list[Path]:
        """Keys that enclose all of `revived`. They are much quicker to find."""
        if self.layers is None and only_turns_off(self.current.value, self.value):
            return []
        paths = changed_paths(self.current.value, self.value)
        if self.layers is not None:
            now = Layers.of(self.current)
            paths += changed_paths(now.permanent, self.layers.permanent)
            paths += [override.path for override in now.overrides - self.layers.overrides]
        return sorted({path[:1] for path in paths})

    def at(self, now: float) -> Reversal:
        """Return the undo as it may be written now: it brings back no scheduled step whose time has passed."""
        if self.layers is None:
            return replace(self, value=without_passed_steps(self.current.value, self.value, now))
        permanent = without_passed_steps(self.current.view.permanent, self.layers.permanent, now)
        layers = self.layers._replace(permanent=permanent)
        return replace(self, value=layers.visible, layers=layers)

    def rebased(self, newer: State) -> Reversal:
        """Return the same undo for a later state. Raise ConflictError if its keys or its rollout have changed."""
        if newer == self.current:
            return self
        old = Layers.of(self.current)
        now = Layers.of(newer)
        keys = [change.path for change in differences(self.current.value, self.value)]
        if self.layers is not None:
            keys += [override.path for override in self.layers.overrides ^ old.overrides]
            keys += [change.path for change in differences(old.permanent, self.layers.permanent)]
        affects_rollout = not keys or overlaps(keys, [change.path for change in newer.pending])
        if affects_rollout and not is_same_rollout(self.current, newer):
            raise ConflictError("a rollout has started or ended during the undo")
        try:
            _require_unwritten(keys, self.current, newer)
            if self.layers is None:
                return replace(self, current=newer, value=merged(self.current.value, newer.value, self.value))
            permanent = merged(old.permanent, now.permanent, self.layers.permanent)
        except MergeConflictError as error:
            key = flag_around(newer.value, error.path)
            raise ConflictError(f"{path_text(key)} was written again during the undo") from None
        ended = {(override.path, override.timer) for override in old.overrides - self.layers.overrides}
        kept = {override for override in now.overrides if (override.path, override.timer) not in ended}
        layers = Layers(permanent, (self.layers.overrides - old.overrides) | kept)
        return replace(self, current=newer, value=layers.visible, layers=layers)


def _require_unwritten(keys: Iterable[Path], old: State, new: State) -> None:
    """Raise MergeConflictError if one of these keys was written between two states, even with the same value."""
    for key in keys:
        if text_at(key, old.value) != text_at(key, new.value) or last_write(old, key).dot != last_write(new, key).dot:
            raise MergeConflictError(key)


def step_reversal(tag: str | None, key: Path, history: Sequence[State]) -> Reversal | None:
    """Return the undo of a ramp's running step, if that is what the arguments of `Undo.propose` mean.

    It is a permanent write. Merely ending the override would lose to its renewal at another node.
    """
    current = history[0]
    for step in steps_in(current):
        stamp = step.override.stamp
        if tag is None:
            latest = context_of(current).latest
            write = credited_to(current, stamp) if latest is not None and latest.dot == stamp.dot else None
        else:
            write = _write_of(step.override, tag, key, history)
        if write is not None:
            value = step.reverted(current)
            return Reversal(current, write, State(Generation(write.generation - 1), value), value)
    return None


def _write_of(step: Override, tag: str, key: Path, history: Sequence[State]) -> State | None:
    """Return the state with this tag if it began or renewed the step. With a `key`, it may also hold later writes."""
    for state, before in pairwise(history):
        if state.tag != tag:
            continue
        for override in context_of(state).overrides:
            is_step = (override.path, override.text, override.stamp.time) == (step.path, step.text, step.stamp.time)
            if not is_step or override.timer in context_of(before).timers:
                continue
            is_meant = overlaps([key], [step.path]) if key else override.stamp.generation == state.generation
            if is_meant:
                return state
    return None


def is_passed_step(before: State, write: State, current: State) -> bool:
    """Return whether a write was a ramp's step, which has become permanent. It is undone like a permanent write."""
    if current.generation <= write.generation:
        return False
    keys = [change.path for change in differences(before.value, write.value)]
    if len(keys) != 1:
        return False
    [key] = keys
    stamp = current.view.stamp(key)
    is_backdated_later = bool(stamp.clock) and stamp.generation > write.generation
    return is_backdated_later and text_at(key, current.view.permanent) == text_at(key, write.value)


def is_same_rollout(one: State, other: State) -> bool:
    if one.stage is None or other.stage is None:
        return False
    return one.stage.id == other.stage.id
