"""Keep a rollout running while other keys change.

A rollout with an id is a patch: the difference between the value and `next`. It owns the registers that this patch
touches. When other registers change, the patch is rebased onto the new value, so canaries see the change at once.
Ownership is derived from the two documents and never stored.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

from onevalue.store.json_parts import Path
from onevalue.store.json_values import Value, is_same
from onevalue.store.registers import (
    changed_registers,
    diff,
    is_flag,
    is_within,
    json_at,
    overlay,
    register_of,
    value_at,
)
from onevalue.store.stage import STAGE_PATH, Stage


def owned_registers(stage: Stage, value: Value) -> set[Path]:
    """Return the registers in which `next` differs from the value beneath the stage."""
    return set(changed_registers(value, stage.next))


def overlaps(owned: Collection[Path], written: Iterable[Path]) -> bool:
    """Return whether a written register is an owned one, or is above or below one."""
    paths = set(written)
    return any(is_within(path, owned) for path in paths) or any(is_within(path, paths) for path in owned)


def ends_rollout(stage: Stage, old: Value, new: Value, named: Collection[Path] = ()) -> bool:
    """Return whether a client's write ends a rollout.

    Args:
        stage: the stage in progress.
        old: the value beneath the stage.
        new: the value that the write produces.
        named: the leaf paths that a PATCH names.
    """
    if not stage.id or (not named and is_same(old, new)):  # rewriting the value is how earlier releases roll back
        return True
    owned = owned_registers(stage, old)
    is_named = any(is_within(path, owned | {STAGE_PATH}) for path in named)
    return is_named or overlaps(owned, changed_registers(old, new))


def rebased(stage: Stage, old: Value, new: Value) -> Stage:
    """Return the stage with the rollout's changes applied to `new` instead of `old`.

    Where both change a key, as when an override of an owned key expires, the rollout's value stays in `next`. Inside a
    flag this works by field, so that canaries see the expiry of a field that the rollout does not change.
    """
    patch: dict[Path, bytes] = {}
    for path, text in diff(old, stage.next).items():
        flag = register_of(old, path)
        if flag == path or is_flag(value_at(new, flag), flag):
            patch[path] = text
        else:  # the flag is gone from `new`, and some of its fields would not be a valid flag
            patch[flag] = json_at(stage.next, flag)
    result = overlay(new, patch)
    return replace(stage, next=result) if isinstance(result, dict) else stage


def is_promoted(stage: Stage, old: Value, new: Value) -> bool:
    """Return whether `new` has all the changes that a stage makes to `old`."""
    return is_same(dict((rebased(stage, old, new) if stage.id else stage).next), new)
