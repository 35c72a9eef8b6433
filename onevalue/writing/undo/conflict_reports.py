"""Describe each conflict for people: what was lost, what won, and the write that restores the lost change."""

import json
import re
from itertools import starmap
from typing import NamedTuple

from onevalue.document.diffs import VALUE_SHOWN_MAX, diff_lines
from onevalue.document.paths import ABSENT, Path, command_for, is_typed_as_string, is_within
from onevalue.document.values import canonical, tag_of
from onevalue.flags.shapes import rule_around
from onevalue.store.crdt.attribution import last_write
from onevalue.store.crdt.conflicts import held_value
from onevalue.store.crdt.registers import Patch, diff, json_at, overlay, value_at
from onevalue.store.crdt.stamps import Conflict, Override, Stamp
from onevalue.store.crdt.view import View
from onevalue.store.state import State, context_of

COMMAND_LENGTH_MAX = 200
"""The longest command that spells out the values to restore. A log line would truncate a longer one."""


class ConflictReport(NamedTuple):
    """A conflict, together with the write that won.

    Attributes:
        current: the canonical JSON that programs read instead; b"" if the key does not exist.
        hidden_until: when the overrides that hide the change end, by their writers' clocks; 0 if it was overwritten.
        repair: the keys to set to restore the change. Empty if the lost value was not kept, or if they would replace
            the whole document.
        needs_types: whether `set` would take a number of the repair for a string, because a string is stored.
    """

    lost: Conflict
    current: bytes
    by: Stamp
    hidden_until: float
    repair: Patch
    needs_types: bool

    @property
    def id(self) -> str:
        """The argument of `onevalue set --from-conflict`, which is the same on all hosts."""
        return tag_of(canonical([*self.lost.path, *self.lost.stamp.key]))[:8]

    @property
    def command(self) -> str:
        """The command that restores the change; "" if there is none."""
        command = command_for({path: text.decode() for path, text in self.repair.items()}, self.lost.for_s)
        has_null = any(re.search(rb"^null|:null", text) for text in self.repair.values())  # `set` would remove the key
        if has_null or self.needs_types or len(command) > COMMAND_LENGTH_MAX or not command.isprintable():
            return f"onevalue set --from-conflict {self.id}"
        return command if self.repair else ""

    @property
    def diff(self) -> list[str]:
        """How the current value differs from the lost one, if both exist and one is too long to show."""
        if not (self.lost.text and self.current) or max(len(self.lost.text), len(self.current)) <= VALUE_SHOWN_MAX:
            return []
        return diff_lines(json.loads(self.lost.text), json.loads(self.current), self.lost.path)


def conflict_reports(state: State) -> list[ConflictReport]:
    reports = []
    for lost in sorted(
        context_of(state).conflicts, key=lambda conflict: (conflict.stamp.key, conflict.path), reverse=True
    ):
        hiding = hiding_overrides(state.view, lost)
        by = max((override.stamp for override in hiding), default=None) or last_write(state, lost.path)
        until = max((override.until for override in hiding), default=0.0)
        repair = _repair(state.view, lost, is_hidden=bool(hiding))
        changes = ((value_at(state.value, path), json.loads(text)) for path, text in repair.items() if text)
        needs_types = any(starmap(is_typed_as_string, changes))
        reports.append(ConflictReport(lost, json_at(state.value, lost.path), by, until, repair, needs_types))
    return reports


def hiding_overrides(view: View, lost: Conflict) -> list[Override]:
    """Return the overrides after whose end a change takes effect; none if it was overwritten, or expires first."""
    if held_value(view, lost) is None:
        return []
    near = [
        override
        for override in view.context.overrides
        if override.path[: len(lost.path)] == lost.path[: len(override.path)]
    ]
    if not lost.for_s:
        return near
    until = next(override.until for override in near if override.stamp.key == lost.stamp.key)
    later = [override for override in near if override.stamp.key > lost.stamp.key]
    return later if all(override.until < until for override in later) else []


def _repair(view: View, lost: Conflict, *, is_hidden: bool) -> Patch:
    path = lost.path
    text = lost.text
    overridden = {override.path for override in view.context.overrides}
    if text is None or (not path and isinstance(view.visible, dict)):
        return {}
    rule = rule_around(path)
    if rule is not None and not isinstance(value_at(view.visible, rule), dict):
        return {}  # one condition of a removed rule would match more users than the rule did
    for parent in (path[:end] for end in range(len(path))):
        found = value_at(view.visible, parent)
        if not isinstance(found, dict) and (found is not ABSENT or parent in overridden):
            # A key cannot be set without its object, which must then have all lost keys and those that it hides.
            return {parent: json_at(overlay(view.permanent, _lost_inside(view, parent, lost)), parent)}
    if text and not is_hidden and any(leaf != path and is_within(leaf, {path}) for leaf in overridden):
        # Assigning the whole object would name, and so end, the overrides inside it.
        return diff(value_at(view.permanent, path), json.loads(text), path)
    return {path: text}


def _lost_inside(view: View, parent: Path, lost: Conflict) -> Patch:
    """Return the lost values in an object that have the same TTL as `lost`. That one wins, and otherwise the latest."""
    conflicts = sorted(
        view.context.conflicts, key=lambda conflict: (conflict == lost, conflict.stamp.key, conflict.path)
    )
    values = {}
    for conflict in conflicts:
        is_inside = conflict.path != parent and is_within(conflict.path, {parent})
        if is_inside and conflict.text and conflict.for_s == lost.for_s:
            values[conflict.path] = conflict.text
    return values
