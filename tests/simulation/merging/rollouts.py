"""Checks rollouts: what a write does to one, and when one survives a merge."""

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
    flags_in,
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
    changed = differences(registers_of(base), registers_of(made))
    keys = owned(base)
    is_named = any(path in keys or is_inside(path, keys) for path in intent.named)
    ends = is_named or any(overlaps(path, keys) for path in changed) or not (changed or intent.named)
    rollout_must_end = not isinstance(made, dict) or (ends and not intent.expires)
    has_ended = id_in(made) != id_in(base)
    if has_ended != rollout_must_end:
        raise BrokenError(f"a write of {sorted(changed)} must {'' if rollout_must_end else 'not '}end {base}")
    if id_in(made) and not intent.expires and _patch(made) != _patch(base):
        raise BrokenError(f"a write has changed the rollout from {_patch(base)} to {_patch(made)}")


def check_state(value: Any, known: Sequence[Write]) -> None:
    """Check that a state holds the rollout that it must, and none that it must not."""
    starts = [write for write in known if id_in(write.value) and not id_in(write.base)]
    for start in starts:
        name = id_in(start.value)
        stages = [write.value for write in known if id_in(write.value) == name]
        is_ended = any(_ends(write, name) for write in known)
        others = [write for write in known if not start.knew(write) and id_in(write.value) != name]
        if id_in(value) == name:
            if is_ended:
                raise BrokenError(f"the rollout {name} has ended, and is back in {value}")
            _check_survivor(value, stages, others, known)
        elif not is_ended and not any(write in others and _outranks(write, start) for write in starts):
            _check_overwritten(value, name, stages, [write for write in known if not start.knew(write)])


def _ends(write: Write, name: str) -> bool:
    return id_in(write.base) == name and id_in(write.value) != name


def _check_overwritten(value: Any, name: str, stages: Sequence[Any], unseen: Sequence[Write]) -> None:
    """Check that a rollout which nobody has ended is gone only because of a write that its start had not seen."""
    # An expiry lists no changes, but it too ends a rollout if it reverts the document to a non-object.
    if not isinstance(value, dict) or any(not isinstance(write.value, dict) for write in unseen):
        return
    keys = set[Path]().union(*map(owned, stages))
    written = [path for write in unseen for path in (*write.changes, *write.leaves)]
    if () not in written and not any(overlaps(path, keys) for path in written):
        raise BrokenError(f"the rollout {name} is gone from {value}, and nobody has written {sorted(keys)}")


def _outranks(other: Write, start: Write) -> bool:
    return other.knew(start) or rollout_in(other.value)["start"] > rollout_in(start.value)["start"]


def _check_survivor(value: Any, stages: Sequence[Any], others: Sequence[Write], known: Sequence[Write]) -> None:
    if missing := {host for stage in stages for host in rollout_in(stage)["on"]} - set(rollout_in(value)["on"]):
        raise BrokenError(f"a merge has taken the new value away from {sorted(missing)}")
    intended = {path for stage in stages for path in (*_patch(stage), *owned(stage))}
    explained = _carried_fields(value, stages, known)
    if stray := [path for path in _patch(value) if not (overlaps(path, intended) or path in explained)]:
        raise BrokenError(f"canaries miss a change of {stray} in {value}")
    if any(write.is_expiry for write in known):
        return  # it may change which keys are owned
    if _patch(value) != _patch(stages[0]):
        raise BrokenError(f"a merge has changed the rollout from {_patch(stages[0])} to {_patch(value)}")
    for write in others:
        _check_not_hit(value, write, known)


def _carried_fields(value: Any, stages: Sequence[Any], known: Sequence[Write]) -> set[Path]:
    """Return the fields that a rollout keeps for its canaries, because their flag has expired."""
    # .c.flag exists only through an override. A rolls out its `state`, while B expires the override. A `state` alone
    # is not a flag, so the canaries keep the other fields too, as a stage had them.
    if not any(write.is_expiry for write in known):
        return set()
    current = fields_of(value)
    for_canaries = fields_of(rollout_in(value)["next"])
    carried = set()
    for stage in stages:
        expired = [flag for flag in _changed_flags(stage) if current.get(flag) != OBJECT]
        for path, text in fields_of(rollout_in(stage)["next"]).items():
            if is_inside(path, expired) and for_canaries.get(path) == text:
                carried.add(path)
    return carried


def _changed_flags(stage: Any) -> set[Path]:
    """Return the existing flags of which a rollout changes some fields."""
    return {flag for flag in flags_in(stage) if any(is_inside(path, [flag]) for path in _patch(stage))}


def _check_not_hit(value: Any, write: Write, known: Sequence[Write]) -> None:
    for path, text in write.changes.items():
        if text == OBJECT or path not in owned(value):
            continue
        # A write that lost to a concurrent one may have left no stamp.
        if not any(other.is_beside(write) and overlaps(path, other.changes) for other in known):
            raise BrokenError(f"the rollout {id_in(value)} has survived {write}")
