"""Work out which write caused each change between two states. The history, the log, the web page and undo use this."""

import json
from collections.abc import Iterable
from typing import NamedTuple

from onevalue.document.paths import Path
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.registers import (
    Patch,
    changed_registers,
    diff,
    is_within,
    json_at,
    overlay,
    register_of,
    value_at,
)
from onevalue.store.crdt.stamps import NO_STAMP, Conflict, Stamp
from onevalue.store.state import State, context_of


class ResolvedConflict(NamedTuple):
    """A change that a concurrent write overwrote, together with the value that won.

    Attributes:
        lost: the overwritten change.
        stands: the canonical JSON of the key's current value; b"" if there is none.
        by: the write that set the current value.
        repair: the assignments that would restore the change, as JSON by path. Empty if the lost value is unknown, or
            if they would replace the whole document.
    """

    lost: Conflict
    stands: bytes
    by: Stamp
    repair: Patch


def overruled(state: State) -> list[ResolvedConflict]:
    """Return the conflicts of a state, the newest first."""
    conflicts = sorted(context_of(state).conflicts, key=lambda each: (each.stamp.key, each.path), reverse=True)
    return [
        ResolvedConflict(each, json_at(state.value, each.path), last_write(state, each.path), _repair(state, each))
        for each in conflicts
    ]


def last_write(state: State, path: Path) -> Stamp:
    """Return the stamp of the write that a key's visible value comes from."""
    context = context_of(state)
    overrides = [each.stamp for each in context.overrides if is_within(path, {each.path})]
    register = register_of(overlay(state.value, context.hidden), path, deep=context.is_deep)
    if overrides:
        return _newest(overrides)
    # Removing a flag stamps only the flag, so a field that it had gets the stamp of the nearest ancestor.
    paths = [register] if json_at(state.value, path) else [register[:end] for end in range(len(register), -1, -1)]
    return next(filter(None, map(context.recorded, paths)), context.stamp(register))


def credits_between(old: State, new: State) -> dict[Path, Stamp]:
    """Return who changed each register that differs between two states. A changed object is listed without its keys.

    A key that only reverted after an override is not listed: nobody wrote it.
    """
    before, after = context_of(old), context_of(new)
    changed = set(changed_registers(old.value, new.value, deep=after.is_deep))
    added, ended = _override_stamps(after, before), _override_stamps(before, after)
    found = {}
    for path in sorted(path for path in changed if not (path and is_within(path[:-1], changed))):
        if stamps := [stamp for leaf, stamp in added.items() if leaf[: len(path)] == path]:
            found[path] = _newest(stamps)
        elif before.stamp(path).key != after.stamp(path).key or not any(leaf[: len(path)] == path for leaf in ended):
            found[path] = last_write(new, path)
    return found


def changes_of_others(before: State | None, state: State) -> dict[Path, Stamp]:
    """Return the stamps, by path, of the writes between two states, except the write that produced the later state.

    Such writes exist if a node has missed a gossip event, or if concurrent states were merged.
    """
    if before is None or before.context is None or state.context is None:
        return {}
    old, new = before.context, state.context
    news = {
        path: stamp
        for path, stamp in new.inherited.items()
        if stamp not in {old.inherited.get(path), old.stamps.get(path)}
    }
    news |= {path: stamp for path, stamp in new.stamps.items() if old.stamps.get(path) != stamp}
    news |= {path: stamp for path, stamp in _override_stamps(new, old).items() if not old.has_seen(stamp)}
    return {path: stamp for path, stamp in news.items() if not _has_produced(stamp, state)}


def as_news(before: State | None, state: State) -> State:
    """Return a state as the history should list it. A merge is attributed to the newest write that it brought in."""
    if before is None or not state.is_merged:
        return state
    if news := changes_of_others(before, state):
        latest = context_of(state).newest
        return credited_to(state, latest if latest is not None and latest in news.values() else _newest(news.values()))
    if overwritten := context_of(state).conflicts - context_of(before).conflicts:
        loser = _newest(each.stamp for each in overwritten)
        return _with_facts_of(state, loser).changed(message="overwritten by a concurrent write")
    return state.changed(origin="", author="", message="merge")


def credited_to(state: State, stamp: Stamp) -> State:
    """Return the state with the origin, time and author of the write with this stamp."""
    return state if is_credited_to(state, stamp) else _with_facts_of(state, stamp)


def credited_to_newest(merged: State, *sides: State) -> State:
    """Attribute a merged state to its newest write: copy that write's origin, time, author and any message."""
    newest = context_of(merged).newest or NO_STAMP
    for side in sides:
        if is_credited_to(side, newest):
            return merged.changed(origin=side.origin, time=side.time, author=side.author, message=side.message)
    return _with_facts_of(merged, newest)


def is_credited_to(state: State, stamp: Stamp) -> bool:
    """Return whether a state's origin, time, author and message belong to the write with this stamp."""
    if not state.is_merged:
        return _has_produced(stamp, state)
    # A merge that was read from the journal may be credited to an older write (`as_news`).
    return (state.origin, state.author) == (stamp.host, stamp.author) and context_of(state).newest == stamp


def _repair(state: State, conflict: Conflict) -> Patch:
    context, path, text = context_of(state), conflict.path, conflict.text
    if text is None or (not path and isinstance(state.value, dict) and context.is_deep):
        return {}
    if text and any(each.path != path and is_within(each.path, {path}) for each in context.overrides):
        # Assigning the whole object would name, and so end, the overrides inside it.
        return diff(value_at(overlay(state.value, context.hidden), path), json.loads(text), path)
    return {path: text}


def _override_stamps(context: CausalContext, other: CausalContext) -> dict[Path, Stamp]:
    """Return the stamps, by path, of the overrides that the first causal context has and the second lacks."""
    shared = {(each.path, each.timer) for each in other.overrides}
    overrides = sorted(context.overrides, key=lambda each: each.stamp.key)
    return {each.path: each.stamp for each in overrides if (each.path, each.timer) not in shared}


def _newest(stamps: Iterable[Stamp]) -> Stamp:
    return max(stamps, key=lambda stamp: stamp.key, default=NO_STAMP)


def _has_produced(stamp: Stamp, state: State) -> bool:
    """Return whether the write with this stamp produced the given state. Always False for a merged state."""
    return stamp.generation == state.generation and stamp.host == state.origin and not state.is_merged


def _with_facts_of(state: State, stamp: Stamp) -> State:
    return state.changed(origin=stamp.host, time=stamp.time, author=stamp.author, message="")
