"""Turn what a user does to one row into a merge patch of that key alone."""

from collections.abc import Mapping
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.paths import ABSENT, Path, patch_at, patched, path_text
from onevalue.document.values import Value, is_same
from onevalue.flags.controls import flag_at, flag_to_turn_off, switch
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.limits import unwrapped_rules
from onevalue.flags.shapes import DISABLED_FOR, RULES, is_rule_path
from onevalue.store.crdt.registers import diff, overlay, value_at
from onevalue.store.state import State


def setting(document: Value, path: Path, new: Any) -> Value:
    """Return the patch that gives a key a new value, or removes it for ABSENT.

    Inside a flag it names only the fields that change, so that an override covers nothing else.

    Raises:
        InputError: the key is inside a single value, or the new value needs a null.
    """
    return setting_keys(document, {path: new})


def setting_keys(document: Value, values: Mapping[Path, Any]) -> Value:
    """Like `setting`, for several keys. None of them may be inside another."""
    wanted: dict[Path, Any] = {}
    patch: dict[Path, bytes] = {}
    for path, value in values.items():
        _require_objects_around(document, path)
        old = value_at(document, path)
        new = _with_floats(old, value)
        if not (isinstance(new, dict) and is_same(old, new)):
            wanted[path] = new
            patch |= patched_leaves(old, new, path)
    if not wanted:
        return {}
    return checked_patch(document, overlay({}, patch), wanted)


def _require_objects_around(document: Value, path: Path) -> None:
    for end in range(len(path)):
        parent = path[:end]
        found = value_at(document, parent)
        if found is not ABSENT and not isinstance(found, dict):
            raise InputError(f"{path_text(parent)} is a single value, so it cannot contain a key")


def rebased(base: Any, edited: Any, current: Any, path: Path) -> tuple[Any, list[Path]]:
    """Apply the user's edits of `base` to a key's current value. Also return the keys where they overwrite another."""
    if is_same(base, _with_floats(base, edited)):
        return current, []
    if is_rule_path(path) and not (is_same(current, base) or is_same(current, edited)):
        raise InputError(f"the rule {path_text(path)} was changed in the meantime. Cancel, and look at it again")
    if (
        base is ABSENT and current is not ABSENT and path[-1] in {RULES, DISABLED_FOR}
    ):  # both have added the first entry
        return rebased({}, edited, current, path)
    # Rules that two people have edited would not be valid when mixed.
    if path[-1] == "targeting" or not all(isinstance(side, dict) for side in (base, edited, current)):
        if is_same(current, base) or is_same(current, edited):
            return edited, []
        return edited, [path]
    if (
        unwrapped_rules(current)[1] and not unwrapped_rules(base)[1]
    ):  # someone has turned the flag off, and it stays off
        wrapper = current["targeting"]["if"][:2]
        base = _turned_off(base, wrapper)
        edited = _turned_off(edited, wrapper)
    fields = {
        name: rebased(base.get(name, ABSENT), edited.get(name, ABSENT), current.get(name, ABSENT), (*path, name))
        for name in current | edited
    }
    value = {name: found for name, (found, _) in fields.items() if found is not ABSENT}
    return value, [key for _, overwritten in fields.values() for key in overwritten]


def _turned_off(flag: dict[str, Any], wrapper: list[Any]) -> dict[str, Any]:
    """Return a flag with its rules, if it has any, inside the `if` that turns them off."""
    if not flag.get("targeting"):
        return flag
    return {**flag, "targeting": {"if": [*wrapper, flag["targeting"]]}}


def _with_floats(old: Any, new: Any) -> Any:
    """Convert each integer that replaces a float, because typed clients would not accept it."""
    if isinstance(old, dict) and isinstance(new, dict):
        return {name: _with_floats(old.get(name), field) for name, field in new.items()}
    if isinstance(old, list) and isinstance(new, list):
        return [*map(_with_floats, old, new, strict=False), *new[len(old) :]]
    if isinstance(old, float) and type(new) is int and abs(new) <= 2**53:
        return float(new)
    return new


def checked_patch(document: Value, patch: Value, wanted: Mapping[Path, Any]) -> Value:
    """Return a patch if it gives these keys these values. A merge patch cannot store null, which removes a key."""
    result = patched(document, patch)
    if not all(is_same(value_at(result, path), value) for path, value in wanted.items()):
        raise InputError("to store null, use Edit JSON")
    return patch


def patched_leaves(old: Any, new: Any, path: Path) -> dict[Path, bytes]:
    """Return the leaves of the merge patch from `old` to `new`. It names the key even if that is unchanged."""
    found = diff(old, new, path) or diff(ABSENT, {} if isinstance(new, dict) else new, path) or {path: b""}
    return {leaf: text or b"null" for leaf, text in found.items()}


def switching(state: State, path: Path, *, on: bool) -> Value:
    """Return the patch that flips a boolean or a flag as `onevalue flag` does. Raise InputError for others."""
    if isinstance(value_at(state.value, path), bool):
        return patch_at(path, on)
    look_up = flag_at if on else flag_to_turn_off
    return patch_at(path, switch(look_up(export(state.value), path), on=on, pending=value_at(state.newest, path)))
