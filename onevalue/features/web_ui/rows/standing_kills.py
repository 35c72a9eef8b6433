"""Find the writes that keep a flag off, among its entries in the audit trail.

Bob turns a flag off, and Carl does so again for another reason. Both reasons stand until someone turns the flag on
permanently. A temporary kill stands as long as its override, or as a write that extends it or makes it permanent.
A temporary "on" or an expiry changes nothing.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from onevalue.document.paths import ABSENT, Path, find, with_key
from onevalue.document.values import Value, is_same
from onevalue.features.web_ui.feed.descriptions import Change, parse_writes
from onevalue.flags.controls import is_off_in
from onevalue.flags.shapes import SWITCH_FIELDS
from onevalue.store.state import State, context_of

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


def standing_kills(state: State, flag: Path, text: str) -> list[int]:
    """Return the positions of the kills that stand. `text` is as for `parse_writes`, with the newest write first."""
    overriding = {(override.stamp.generation, override.stamp.host) for override in context_of(state).overrides}
    has_been_off = is_off_in(state.view.permanent, flag)
    is_continued = False  # whether a newer kill that stands has replaced the overrides of the older ones
    kills = []
    for write in _switchings(state.value, flag, text):
        events = {change.event for change in write.changes}
        if events & _TEMPORARY_EVENTS:
            stands = write.is_off and (is_continued or write.changes[0].write in overriding)
        elif events & _PERMANENT_EVENTS:
            has_been_off = has_been_off and write.is_off
            stands = has_been_off
        else:
            continue
        is_repeated = all(map(_repeats, write.changes))
        is_continued = stands and is_repeated and (is_continued or bool(events & _CONTINUING_EVENTS))
        if stands and (is_repeated or not write.was_off):
            kills.append(write.position)
    return kills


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
