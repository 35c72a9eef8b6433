"""Merge the state of a node that lacks some of the program's writes into the program's own, without I/O.

store/crdt/cursor.py finds the keys that the node has newly written. The program takes them, with one exception: a
write that gives a flag to more users counts only if it is later than the writes that the program has from elsewhere.
Otherwise it might precede a kill that the node has never seen (docs/internals/streams.md#merges).
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from onevalue.client.responses import Reading
from onevalue.client.streams.held_state import Held, changed_cursor
from onevalue.client.streams.node_stream import NodeStream
from onevalue.common.errors import TooLargeError
from onevalue.common.types import Generation
from onevalue.document.diffs import changed_paths, differences
from onevalue.document.paths import ABSENT, Path, find, prefixes
from onevalue.document.values import Value, tag_of
from onevalue.flags.revivals import revived_flags, without_revivals
from onevalue.flags.shapes import GROUP, kind_of
from onevalue.store.crdt.cursor import Cursor, Update, update_for
from onevalue.store.crdt.overrides import precedence
from onevalue.store.crdt.rebasing import overlaps, owned_registers, rebased
from onevalue.store.crdt.registers import diff, json_at, overlay, patch_from_json, registers_at
from onevalue.store.crdt.stamps import stacks_of
from onevalue.store.rollout_stage import STAGE_PATH, UnfitRolloutError, is_same_stage, staged
from onevalue.store.state import State


def update_in(fields: Mapping[str, Any], member: Held) -> Update:
    """Parse the field `update` of a `cursor` event. It is for the state that the program had when it connected."""
    return Update(
        removed=patch_from_json(fields["removed"]),
        written=patch_from_json(fields["written"]),
        overrides=patch_from_json(fields["overrides"]),
        takes_rollout=fields["takes_rollout"],
        cursor=Cursor.from_json(changed_cursor(member.cursor, fields["ahead"])),
    )


def update_from(held: Held, node: NodeStream) -> Update | None:
    """Return the update that the node would send if it knew the program's state; None if only the node can tell."""
    member = node.state
    if member is None or node.writes is None:
        return None
    ours = Cursor.from_json(held.cursor)
    theirs = Cursor.from_json(member.cursor)
    if not ours.is_comparable(theirs):
        return None
    state = member.reading.state.changed(context=replace(theirs.context, hidden=member.hidden))
    return update_for(ours, state, node.writes)


def merged(held: Held, node: NodeStream, update: Update) -> Held:
    """Apply an update to the program's state, except for its older revivals."""
    member = node.state
    assert member is not None
    cursor = Cursor.from_json(held.cursor)
    later = _later_keys(cursor, node, update)
    ours = held.reading.state
    theirs = member.reading.state

    before = held.permanent
    permanent = overlay(overlay(before, dict.fromkeys(update.removed, b"")), update.written)
    older = [key for key in _changed_keys(before, permanent) if key not in later]
    permanent = without_revivals(before, permanent, older)

    value = overlay(permanent, update.overrides)
    if overridden := _older_overrides(cursor, update.cursor, node.older_until):
        value = without_revivals(
            ours.value, value, [key for key in _changed_keys(ours.value, value) if key in overridden]
        )

    takes_rollout = update.takes_rollout and (STAGE_PATH in later or not _stage_revives(theirs, value))
    if takes_rollout or is_same_stage(ours.stage, theirs.stage):
        whole = _with_rollout_of(theirs, value)
    elif _ends_rollout(ours, theirs, [*update.removed, *update.written, *changed_paths(ours.value, value)]):
        whole = value
    else:
        whole = _with_rollout_of(ours, value)

    reading = _reading_with(whole, held.reading, member.reading)
    return Held(reading, update.cursor.fields, diff(value, permanent), member.cluster_name)


def with_kills_of(held: Held, member: Held) -> Held:
    """Return a node's state, without what it would turn on in a state that has `merged` it."""
    ours = held.reading.state
    theirs = member.reading.state
    permanent = _only_lowered(member.permanent, held.permanent)
    value = _only_lowered(theirs.value, ours.value)
    whole = _with_rollout_of(theirs, value) if is_same_stage(ours.stage, theirs.stage) else value

    cursor = Cursor.from_json(held.cursor)
    timers = Cursor.from_json(member.cursor).context.timers
    overrides = frozenset(
        override
        for override in cursor.context.overrides
        if override.timer in timers or override.text == json_at(value, override.path)
    )
    cursor = replace(cursor, context=replace(cursor.context, overrides=overrides))
    reading = _reading_with(whole, held.reading, member.reading)
    return Held(reading, cursor.fields, diff(value, permanent), member.cluster_name)


def _only_lowered(document: Value, ceiling: Value) -> Value:
    keys = [key for changed in _changed_keys(ceiling, document) for key in _split(changed, ceiling, document)]
    return without_revivals(ceiling, document, keys)


def _split(path: Path, ceiling: Value, document: Value) -> Iterator[Path]:
    """Yield the keys of a group that the document lacks, so that its kills do not bring its other values along."""
    group = find(ceiling, path)
    if not group or kind_of(group, path) is not GROUP or find(document, path) is not ABSENT:
        yield path
        return
    for name in group:
        yield from _split((*path, name), ceiling, document)


def _changed_keys(old: Value, new: Value) -> list[Path]:
    return registers_at(differences(old, new))


def _later_keys(cursor: Cursor, node: NodeStream, update: Update) -> set[Path]:
    """Return the keys whose new writes may revive a flag, and the objects around them."""
    assert node.state is not None
    if node.writes is not None:
        unseen = {path: stamp for path, stamp in node.writes.items() if not cursor.context.has_seen(stamp)}
        later = [path for path, stamp in unseen.items() if stamp.wall_time > node.older_until]
    elif node.state.newest > node.older_until:  # a node of 0.15 dates only its last write
        later = [*update.removed, *update.written, STAGE_PATH]
    else:
        later = []
    return {key for path in later for key in ((), *prefixes(path))}


def _older_overrides(before: Cursor, after: Cursor, older_until: float) -> set[Path]:
    """Return the keys that an older override decides, and the objects around them. An expiry is never older."""
    pending = {(override.path, override.timer) for override in after.context.overrides}
    ended = {override.path for override in before.context.overrides if (override.path, override.timer) not in pending}
    shown = (
        max(stack, key=precedence) for path, stack in stacks_of(after.context.overrides).items() if path not in ended
    )
    return {key for override in shown if override.wall_time <= older_until for key in prefixes(override.path)}


def _stage_revives(state: State, value: Value) -> bool:
    return state.stage is not None and bool(revived_flags(value, dict(rebased(state.stage, state.value, value).next)))


def _ends_rollout(ours: State, theirs: State, written: list[Path]) -> bool:
    """Return whether the member has written a key of a rollout that only the program has. That write wins."""
    if ours.stage is None or (theirs.stage is not None and theirs.stage.id == ours.stage.id):
        return False
    return overlaps(owned_registers(ours.stage, ours.value), written)


def _with_rollout_of(state: State, value: Value) -> Value:
    if state.stage is not None:
        with suppress(TooLargeError, UnfitRolloutError):  # as in a merge, a rollout that does not fit ends
            return staged(value, rebased(state.stage, state.value, value))
    return value


def _reading_with(whole: Value, ours: Reading, theirs: Reading) -> Reading:
    """Return the reading for a document that may mix two states. No node has a mix, so its tag matches no state."""
    generation = Generation(max(ours.generation, theirs.generation))
    state = replace(theirs.state, whole=whole, generation=generation)
    if state.text == theirs.state.text:
        return theirs
    if state.text == ours.state.text:
        return ours
    tag = f"{generation}-{tag_of(b'mixed ' + state.text)}"
    return Reading(state, tag, {**theirs.document, "value": whole, "generation": generation, "tag": tag})
