"""Checks rollouts with an id: what a write does to one, and when one survives a merge."""

from collections.abc import Sequence
from typing import Any

from onevalue.document.paths import Path
from onevalue.store.crdt.local_writes import Intent
from tests.simulation.merging.model import (
    OBJECT,
    BrokenError,
    JsonByPath,
    Write,
    differences,
    fields_of,
    is_inside,
    overlaps,
    registers_of,
    rollout_in,
)


def id_in(value: Any) -> str:
    return str((rollout_in(value) or {}).get("id", ""))


def owned(value: Any) -> set[Path]:
    """Return the registers that the rollout in a value changes."""
    return set(differences(registers_of(value), registers_of(rollout_in(value)["next"])))


def _patch(value: Any) -> JsonByPath:
    return differences(fields_of(value), fields_of(rollout_in(value)["next"]))


def check_write(base: Any, made: Any, intent: Intent) -> None:
    """Check that a write ends a rollout exactly if it must, and otherwise leaves the rollout's changes as they are."""
    if not id_in(base) or intent.sets_stage:
        return
    changed, keys = differences(registers_of(base), registers_of(made)), owned(base)
    is_named = any(path in keys or is_inside(path, keys) for path in intent.named)
    ends = is_named or any(overlaps(path, keys) for path in changed) or not (changed or intent.named)
    if (id_in(made) != id_in(base)) != (
        rollout_must_end := not isinstance(made, dict) or (ends and not intent.expires)
    ):
        raise BrokenError(f"a write of {sorted(changed)} must {'' if rollout_must_end else 'not '}end {base}")
    if id_in(made) and not intent.expires and _patch(made) != _patch(base):
        raise BrokenError(f"a write has changed the rollout from {_patch(base)} to {_patch(made)}")


def check_state(value: Any, known: Sequence[Write]) -> None:
    """Check that a state holds the rollout that it must, and none that it must not."""
    starts = [each for each in known if id_in(each.value) and not id_in(each.base)]
    for start in starts:
        name = id_in(start.value)
        stages = [each.value for each in known if id_in(each.value) == name]
        is_ended = any(id_in(each.base) == name != id_in(each.value) for each in known)
        others = [each for each in known if not start.knew(each) and id_in(each.value) != name]
        if id_in(value) == name:
            if is_ended:
                raise BrokenError(f"the rollout {name} has ended, and is back in {value}")
            _check_survivor(value, stages, others, known)
        elif not is_ended and not any(each in others and _outranks(each, start) for each in starts):
            keys = set[Path]().union(*map(owned, stages))
            written = [path for each in known if not start.knew(each) for path in (*each.changes, *each.leaves)]
            # An expiry lists no changes, but it too ends a rollout if it reverts the document to a non-object.
            was_replaced = any(not isinstance(each.value, dict) for each in known if not start.knew(each))
            if (
                isinstance(value, dict)
                and not was_replaced
                and () not in written
                and not any(overlaps(path, keys) for path in written)
            ):
                raise BrokenError(f"the rollout {name} is gone from {value}, and nobody has written {sorted(keys)}")


def _outranks(other: Write, start: Write) -> bool:
    return other.knew(start) or rollout_in(other.value)["start"] > rollout_in(start.value)["start"]


def _check_survivor(value: Any, stages: Sequence[Any], others: Sequence[Write], known: Sequence[Write]) -> None:
    if missing := {host for each in stages for host in rollout_in(each)["on"]} - set(rollout_in(value)["on"]):
        raise BrokenError(f"a merge has taken the new value away from {sorted(missing)}")
    intended = {path for each in stages for path in (*_patch(each), *owned(each))}
    if stray := [path for path in _patch(value) if not overlaps(path, intended)]:
        raise BrokenError(f"canaries miss a change of {stray} in {value}")
    has_expiry = any(each.is_expiry for each in known)  # it may change which keys are owned
    if not has_expiry and _patch(value) != _patch(stages[0]):
        raise BrokenError(f"a merge has changed the rollout from {_patch(stages[0])} to {_patch(value)}")
    for write in () if has_expiry else others:
        for path in (path for path, text in write.changes.items() if text != OBJECT and path in owned(value)):
            # A write that lost to a concurrent one may have left no stamp.
            if not any(each.is_beside(write) and overlaps(path, each.changes) for each in known):
                raise BrokenError(f"the rollout {id_in(value)} has survived {write}")
