"""Find the overrides that the buttons of a temporary change refer to, and keep or end them."""

from collections.abc import Collection
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.paths import ABSENT, Path, is_within
from onevalue.document.values import Value
from onevalue.features.schedules.described_forecasts import describe_key
from onevalue.features.web_ui.edits.key_edits import checked_patch, patched_leaves
from onevalue.features.web_ui.edits.plans import rule_at
from onevalue.flags.controls import flag_around
from onevalue.flags.shapes import SWITCH_FIELDS, Kind, kind_of
from onevalue.store.countdown import timer_id
from onevalue.store.crdt.overrides import Layers, precedence
from onevalue.store.crdt.registers import has_object, overlay, value_at
from onevalue.store.crdt.stamps import Override
from onevalue.store.state import State, context_of

_SWITCH_PATHS = {(name,) for name in SWITCH_FIELDS}


def _part_around(state: State, path: Path) -> list[Path]:
    """Return the keys that make sense only together: a rule, or the fields that switch a flag in flagd's format."""
    flag = flag_around(state.value, path)
    if kind_of(value_at(state.value, flag), flag) is Kind.FLAGD and path[len(flag) : len(flag) + 1] in _SWITCH_PATHS:
        return [(*flag, name) for name in SWITCH_FIELDS]
    return [rule_at(path) or path]


def _overrides_at(state: State, paths: Collection[Path]) -> list[Override]:
    return [override for override in context_of(state).overrides if is_within(override.path, paths)]


def _has_ended(state: State, path: Path) -> InputError:
    return InputError(f"this temporary change has expired, or someone has ended it. Now {describe_key(state, path)}")


def layer_at(state: State, path: Path, timer: str) -> list[Override]:
    """Return one write's overrides at or below a path, and in the rest of its rule or switch.

    `timer` is the write's `timer_id`, or "" for the newest write. Raise InputError if those overrides have ended.
    """
    candidates = [override for override in _overrides_at(state, [path]) if timer in {"", timer_id(override.timer)}]
    if not candidates:
        raise _has_ended(state, path)
    chosen = max(candidates, key=precedence).timer
    return [override for override in _overrides_at(state, _part_around(state, path)) if override.timer == chosen]


def repeating_override(state: State, path: Path) -> Value:
    """Return the patch that writes the overridden keys at or below `path` again, to extend or keep their values.

    Inside a rule or a switch, it also has the other keys that the same writes have changed.

    Raises:
        InputError: there is no such override, or a value needs a null.
    """
    covered = Layers.of(state).covered
    timers = {override.timer for override in _overrides_at(state, [path]) if override not in covered}
    if not timers:
        raise _has_ended(state, path)
    part = _part_around(state, path)
    patch: dict[Path, bytes] = {}
    wanted: dict[Path, Any] = {}
    for leaf in sorted(override.path for override in _overrides_at(state, part) if override.timer in timers):
        parents = (leaf[:end] for end in range(len(part[0]), len(leaf)))
        key = next((parent for parent in parents if not has_object(state.value, parent)), leaf)
        if not is_within(key, wanted):
            wanted[key] = value_at(state.value, key)
            patch |= patched_leaves(ABSENT, wanted[key], key)
    return checked_patch(state.value, overlay({}, patch), wanted)
