"""Find the overrides that the buttons of a temporary change refer to, and keep or end them."""

from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.paths import ABSENT, Path, is_within, path_text
from onevalue.document.values import Value
from onevalue.features.page.edits.key_edits import checked_patch, patched_leaves
from onevalue.features.page.edits.plans import rule_at
from onevalue.store.countdown import timer_id
from onevalue.store.crdt.overrides import Layers, precedence
from onevalue.store.crdt.registers import has_object, overlay, value_at
from onevalue.store.crdt.stamps import Override
from onevalue.store.state import State, context_of


def _with_whole_rules(path: Path) -> Path:
    """Half of flagd's `targeting` is not a rule."""
    return path[: path.index("targeting") + 1] if "targeting" in path else path


def _overrides_at(state: State, path: Path) -> list[Override]:
    return [override for override in context_of(state).overrides if is_within(override.path, [path])]


def _has_ended(path: Path) -> InputError:
    return InputError(f"the override of {path_text(path)} has ended")


def layer_at(state: State, path: Path, timer: str) -> list[Override]:
    """Return one write's overrides at or below a path, and in the rest of its rule.

    `timer` is the write's `timer_id`, or "" for the newest write. Raise InputError if those overrides have ended.
    """
    path = _with_whole_rules(path)
    candidates = [override for override in _overrides_at(state, path) if timer in {"", timer_id(override.timer)}]
    if not candidates:
        raise _has_ended(path)
    chosen = max(candidates, key=precedence).timer
    overrides = _overrides_at(state, rule_at(path) or path)
    state_key = (*path[:-1], "state")
    if path[-1] in {"targeting", "defaultVariant"} and value_at(state.view.permanent, state_key) == "ENABLED":
        # Turning a flag in flagd's format on also names its `state`. Alone, that override would pass for a switch.
        overrides += (override for override in _overrides_at(state, state_key) if override.text == b'"ENABLED"')
    return [override for override in overrides if override.timer == chosen]


def repeating_override(state: State, path: Path) -> Value:
    """Return the patch that writes the overridden keys at or below `path` again, to extend or keep their values.

    Inside a rule, it also has the other keys that the same writes have changed.

    Raises:
        InputError: there is no such override, or a value needs a null.
    """
    path = _with_whole_rules(path)
    covered = Layers.of(state).covered
    timers = {override.timer for override in _overrides_at(state, path) if override not in covered}
    if not timers:
        raise _has_ended(path)
    path = rule_at(path) or path
    patch: dict[Path, bytes] = {}
    wanted: dict[Path, Any] = {}
    for leaf in sorted(override.path for override in _overrides_at(state, path) if override.timer in timers):
        parents = (leaf[:end] for end in range(len(path), len(leaf)))
        key = next((parent for parent in parents if not has_object(state.value, parent)), leaf)
        if not is_within(key, wanted):
            wanted[key] = value_at(state.value, key)
            patch |= patched_leaves(ABSENT, wanted[key], key)
    return checked_patch(state.value, overlay({}, patch), wanted)
