"""Find the writes that keep a flag off, among its entries in the audit trail.

Bob turns a flag off, and Carl does so again for another reason. Both reasons stand until someone turns the flag on
permanently. A temporary kill stands as long as its override, or as a write that extends it or makes it permanent.
A temporary "on" or an expiry changes nothing, and neither does an undo together with the write that it reverts.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from onevalue.document.paths import ABSENT, Path, find, with_key
from onevalue.document.values import Value, is_same
from onevalue.features.schedules.timetable import overrides_of
from onevalue.features.web_ui.feed.descriptions import Change, parse_writes
from onevalue.flags.controls import is_off_in
from onevalue.flags.shapes import SWITCH_FIELDS
from onevalue.store.state import State
from onevalue.writing.kinds import is_undo, without_ttl_note

_PERMANENT_EVENTS = {"set", "unchanged", "permanent", "promote"}
_TEMPORARY_EVENTS = {"override", "extend"}
_CONTINUING_EVENTS = {"extend", "permanent"}
_REPEATING_EVENTS = {"unchanged", "permanent", *_TEMPORARY_EVENTS}
_EFFECTIVE_EVENTS = {"expire", *_PERMANENT_EVENTS, *_TEMPORARY_EVENTS}  # a rollout's stage leaves the value alone


class _Switching(NamedTuple):
    """A write of a flag's switch, at its `position` in the trail."""

    position: int
    changes: list[Change]
    was_off: bool
    is_off: bool

    @property
    def events(self) -> set[str]:
        return {change.event for change in self.changes}

    @property
    def first(self) -> Change:
        return self.changes[0]

    @property
    def reason(self) -> str:
        """The message without the node's note on the TTL, which someone may have changed since."""
        has_note = self.events & {"permanent", *_TEMPORARY_EVENTS}
        return without_ttl_note(self.first.message) if has_note else self.first.message

    def reverts(self, older: _Switching) -> bool:
        """Return whether this undo may be that of an older write. The trail does not link them."""
        if older.events == {"expire"} and not self.events & _TEMPORARY_EVENTS:
            return False
        return (self.was_off, self.is_off) == (older.is_off, older.was_off)


def standing_kills(state: State, flag: Path, text: str) -> list[dict[str, object]]:
    """Return each standing kill's `position` and `reason`. `text` is as for `parse_writes`, the newest write first."""
    overriding = {(override.stamp.generation, override.stamp.host) for override in overrides_of(state, flag)}
    writes = [*_switchings(state.value, flag, text)]
    restored_authors = _restored_authors(state, flag, writes)
    has_been_off = is_off_in(state.view.permanent, flag)
    is_continued = False  # whether a newer kill that stands has replaced the overrides of the older ones
    kills: list[dict[str, object]] = []
    for write in _without_undone(writes, overriding):
        events = write.events
        if _only_ends_override(state, write):
            continue
        if events & _TEMPORARY_EVENTS and write.is_off and write.first.author in restored_authors:
            restored_authors.remove(write.first.author)
            stands = True
        elif events & _TEMPORARY_EVENTS:
            stands = write.is_off and (is_continued or write.first.write in overriding)
        elif events & _PERMANENT_EVENTS:
            has_been_off = has_been_off and write.is_off
            stands = has_been_off
        else:
            continue
        is_repeated = all(map(_repeats, write.changes))
        is_continued = stands and is_repeated and (is_continued or bool(events & _CONTINUING_EVENTS))
        if stands and (is_repeated or not write.was_off):
            kills.append({"position": write.position, "reason": write.reason})
    return kills


def _without_undone(writes: list[_Switching], overriding: set[tuple[int, str]]) -> Iterator[_Switching]:
    """Leave out each undo, and the write that it has reverted. If that is an undo too, its own target stands again."""
    undos: list[_Switching] = []  # those whose target is still to come
    for write in writes:
        if undos and undos[-1].reverts(write) and write.first.write not in overriding:
            undos.pop()
        elif is_undo(write.first.message):
            undos.append(write)
        else:
            yield write


def _restored_authors(state: State, flag: Path, writes: list[_Switching]) -> set[str]:
    """Return the authors of the overrides that an undo has brought back. Those have the generation of the undo."""
    undos = {write.first.write for write in writes if is_undo(write.first.message)}
    stamps = (override.stamp for override in overrides_of(state, flag))
    return {stamp.author for stamp in stamps if (stamp.generation, stamp.host) in undos}


def _only_ends_override(state: State, write: _Switching) -> bool:
    """The trail says "permanent" also if a write cancels a temporary kill over a permanent one, and sets no key."""
    if write.events != {"permanent"} or write.first.write is None:
        return False
    generation, _ = write.first.write
    return all(state.view.stamp(change.path).generation < generation for change in write.changes)


def _switchings(document: Value, flag: Path, text: str) -> Iterator[_Switching]:
    """Walk back from the current document until the flag's creation. Nobody has killed a flag that was created off."""
    before = document
    for position, write in enumerate(parse_writes(text)):
        changes = [change for change in write if change and change.event in _EFFECTIVE_EVENTS]
        after = _with_values(before, ((change.path, change.new) for change in changes))
        before = _with_values(after, ((change.path, change.old) for change in changes))
        switched = [change for change in changes if _is_of_switch(change, flag)]
        if not switched:
            continue
        if find(before, flag) is ABSENT:
            return
        yield _Switching(position, switched, was_off=is_off_in(before, flag), is_off=is_off_in(after, flag))


def _with_values(document: Value, values: Iterable[tuple[Path, Value]]) -> Value:
    """Removals come first, because a write that turns `false` into an object may have an entry for each."""
    for path, value in sorted(values, key=lambda item: item[1] is not ABSENT):
        if value is not ABSENT:
            document = with_key(document, path, value)
        elif find(document, path) is not ABSENT:
            document = _without(document, path)
    return document


def _without(document: Value, path: Path) -> Value:
    """The trail has only leaves, so an object goes with its last one."""
    document = with_key(document, path, ABSENT)
    if len(path) > 1 and find(document, path[:-1]) == {}:
        return _without(document, path[:-1])
    return document


def _is_of_switch(change: Change, flag: Path) -> bool:
    if len(change.path) <= len(flag):
        return change.path == flag[: len(change.path)]
    return change.path[: len(flag)] == flag and change.path[len(flag)] in SWITCH_FIELDS


def _repeats(change: Change) -> bool:
    return change.event in _REPEATING_EVENTS and is_same(change.old, change.new)
