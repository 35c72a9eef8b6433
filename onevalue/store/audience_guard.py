"""Refuse a write that turns a working switch into something that is almost a flag, or breaks a valid audience.

Only keys that the write changes are visited, and the flags that can see a changed segment. A flag that already has a
problem is not protected, so that it can be corrected step by step.
"""

from collections.abc import Iterator
from typing import Any

from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import Value, is_same
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.flag_audience import FlagAudience, segments_named_by
from onevalue.flags.flagd.rules import shown
from onevalue.flags.near_misses import has_only_flag_fields, is_almost_flag, not_a_flag
from onevalue.flags.shapes import AUDIENCE, DISABLED_FOR, ENABLED_FOR, GROUP, kind_of, segment_path
from onevalue.store.flag_guards import changed_keys, served_values
from onevalue.store.state import State

_ATTEMPTS_AT_OFF = {"off", "false", "no", "0"}  # as `enabled`, these turn a flag off, which is what their author wants


class _Audiences:
    """Reads the audiences of one document. Each segment is read once, however many flags list it."""

    def __init__(self, document: Value) -> None:
        self._document = document
        self._segments: dict[Path, Audience] = {}

    def of(self, path: Path, flag: dict[str, Value]) -> FlagAudience:
        segments = {}
        for name in segments_named_by(flag):
            place = segment_path(self._document, path, name)
            if place is None:
                continue
            if place not in self._segments:
                self._segments[place] = Audience(find(self._document, place), name)
            segments[name] = self._segments[place]
        return FlagAudience(flag, "", segments)


def broken_audience(base: State, state: State) -> str | None:
    """Return a refusal if programs would get another value than a write seems to give them."""
    for old, new in served_values(base, state):
        for path, why in _damages(old, new):
            return f"this write would break the flag {shown(path_text(path))}: {why}"
    return None


def _damages(old: Value, new: Value) -> Iterator[tuple[Path, str]]:
    old_audiences = _Audiences(old)
    new_audiences = _Audiences(new)
    changes = [*changed_keys(old, new)]
    segment_users = _flags_beside_changed_segments(new, [path for path, _, _ in changes])
    unchanged = [(path, flag, flag) for path, flag in segment_users.items() if find(old, path) == flag]
    for path, before, after in [*changes, *unchanged]:
        problems: list[str] = []
        if isinstance(before, bool):
            problems = _of_conversion(path, after, new_audiences)
        elif kind_of(before, path) is AUDIENCE and kind_of(after, path) is AUDIENCE:
            if before.get("enabled") is True:
                problems = _of_switch(after)
            if path in segment_users or not _have_same_audiences(before, after):
                problems += _added_problems(old_audiences.of(path, before), new_audiences.of(path, after))
        yield from ((path, problem) for problem in problems)


def _flags_beside_changed_segments(document: Value, changed: list[Path]) -> dict[Path, Any]:
    """Return the flags that name a segment, and that can see one of the changed `segments` groups."""
    groups = [path[:-1] for path in changed if path[-1] == "segments"]
    keys = [key for group in groups for key in changed_keys({}, find(document, group), group)]
    return {path: item for path, _, item in keys if kind_of(item, path) is AUDIENCE and segments_named_by(item)}


def _of_conversion(path: Path, after: Any, audiences: _Audiences) -> list[str]:
    """Return what is wrong with the value that replaces a plain switch."""
    kind = kind_of(after, path)
    if kind is AUDIENCE:
        return [*_of_switch(after), *audiences.of(path, after).problems]
    if kind is GROUP and (has_only_flag_fields(after) or is_almost_flag(after)):
        return [not_a_flag(after)]
    return []


def _of_switch(flag: dict[str, Value]) -> list[str]:
    enabled = flag.get("enabled")
    if isinstance(enabled, bool) or str(enabled).lower() in _ATTEMPTS_AT_OFF:
        return []
    return ["`enabled` must be true or false; with anything else, the flag is off"]


def _have_same_audiences(before: dict[str, Value], after: dict[str, Value]) -> bool:
    return all(is_same(before.get(field), after.get(field)) for field in (ENABLED_FOR, DISABLED_FOR))


def _added_problems(before: FlagAudience, after: FlagAudience) -> list[str]:
    is_newly_blocked = after.is_blocked and not before.is_blocked
    if is_newly_blocked or not before.problems:
        return after.problems
    return []
