"""The flags of one selector as the stream sends them, and what changes between two versions of them.

An entry has a flag's definition in flagd's format, and names the keys that it was made from. With those, a program that
is ahead of its node can tell which flags a write concerns (client/node/src/kept.ts).

A definition refers to segments and other shared rules by id, and a stream sends each of those once. So the flags grow
in proportion to the document, and need no size limit of their own.
"""
# ruff: noqa: SLF001  # one version reads another

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import NamedTuple

from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path
from onevalue.document.values import Value, object_text
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag, VariantFlag, ascii_json
from onevalue.flags.export.key_tree import replaced_keys
from onevalue.flags.export.selectors import selects_all
from onevalue.flags.flagd.shared_rules import SharedRule, with_their_uses
from onevalue.flags.shapes import (
    AUDIENCE,
    DISABLED_FOR,
    ENABLED_FOR,
    EXCEPTIONS,
    FLAGD,
    GROUP,
    SPLIT,
    is_switch,
    segment_path,
)

SEGMENT_SOURCES_MAX = 50
"""With more segments, a flag's source is the `segments` around them. Each setting with an exception repeats these."""


class Changes(NamedTuple):
    """Some fields of an event, and the shared rules that their entries need, by id."""

    fields: dict[str, bytes]
    rules: dict[str, SharedRule]


class Entries:
    """The flags that a selector matches in one document."""

    def __init__(self, value: Value, selector: str) -> None:
        exported = export(value)
        self.metadata = exported.metadata
        self._value = value
        self._selector = selector
        self._flags = exported.flags_for(selector)
        self._segment_sources: dict[Path, list[Path]] = {}

    @cached_property
    def _rules(self) -> dict[str, SharedRule]:
        return _rules_of(self._flags.values())

    @cached_property
    def _top_keys(self) -> set[Path]:
        """The top-level keys that contain the sources of these flags."""
        flags = [flag.switch if isinstance(flag, VariantFlag) else flag for flag in self._flags.values()]
        flags += [exception.flag for flag in flags for exception in flag.exceptions]
        flags += [parent for flag in flags for parent in flag.parent_flags]
        return {flag.path[:1] for flag in flags} | {("segments",), ("$evaluators",), (EXCEPTIONS,)}

    def may_depend_on(self, path: Path) -> bool:
        """Return False only for a key within a top-level group that has none of these flags."""
        return selects_all(self._selector) or len(path) <= 1 or path[:1] in self._top_keys

    def lacking(self, rules: dict[str, SharedRule]) -> dict[str, SharedRule]:
        """Return the rules that a program with these entries may not have."""
        return {rule.id: rule for rule in rules.values() if rule.id not in self._rules}

    def changes_since(self, old: Entries | None) -> Changes:
        """Return an event's fields `flags` and `groups`.

        A group's value repeats all of its keys, so `groups` has only the paths within it that have changed.
        """
        flags = {}
        groups = {}
        for name in self._suspects(old):
            if old is not None and self._is_same_group(old, name):
                if edits := _edits(old._flags[name].value, self._flags[name].value):
                    groups[name] = edits
                continue
            entry = self._entry(name)
            if old is None or entry != old._entry(name):
                flags[name] = entry
        fields = {"flags": object_text(flags), "groups": ascii_json(groups).encode()}
        return Changes(fields, _rules_of(map(self._flags.get, flags)))

    def stage_above(self, other: Entries) -> Changes:
        """Return the field `stage`: the entry of each flag that differs, or null for one that only `other` has."""
        entries = {name: self._entry(name) for name in self._suspects(other)}
        differing = {name: entry for name, entry in entries.items() if entry != other._entry(name)}
        return Changes({"stage": object_text(differing)}, _rules_of(map(self._flags.get, differing)))

    def _suspects(self, other: Entries | None) -> set[str]:
        """Return the names whose entries may differ. Exports share the flags that have not changed."""
        return set(self._flags if other is None else replaced_keys(other._flags, self._flags))

    def _is_same_group(self, other: Entries, name: str) -> bool:
        ours = self._flags.get(name)
        theirs = other._flags.get(name)
        if ours is None or theirs is None:
            return False
        return ours.kind is GROUP and theirs.kind is GROUP and ours.path == theirs.path

    def _entry(self, name: str) -> bytes:
        flag = self._flags.get(name)
        if flag is None:
            return b"null"
        uses = flag.shared_rules  # a split may pin segments that its flag does not use
        if isinstance(flag, VariantFlag):
            flag = flag.switch
        facts: dict[str, object] = {"key": flag.path, "sources": self._sources(flag), "switches": _switches(flag)}
        if flag.kind is GROUP:
            facts["is_group"] = True
        if uses:
            facts["uses"] = _ids(uses)
        return f'{{"definition":{self._flags[name].shared_text},{ascii_json(facts)[1:]}'.encode()

    def _sources(self, flag: ExportedFlag) -> list[Path]:
        """Return the keys that decide a flag's values. Its description and its owner are not among them."""
        if flag.kind is FLAGD:
            sources = [(*flag.path, field) for field in ("state", "defaultVariant", "variants", "targeting")]
            if '"$ref"' in ascii_json(flag.source.get("targeting")):
                sources.append(("$evaluators",))
            return sources
        if flag.kind is AUDIENCE:
            sources = [(*flag.path, field) for field in ("enabled", ENABLED_FOR, DISABLED_FOR, SPLIT)]
            sources += [source for parent in flag.parent_flags for source in self._sources(parent)]
            return sources + self._segments_of(flag)
        sources = [flag.path]
        if flag.exceptions:
            sources.append((*flag.path[:-1], EXCEPTIONS, flag.path[-1]))
        for exception in flag.exceptions:
            sources += self._sources(exception.flag)
        return sources

    def _segments_of(self, flag: ExportedFlag) -> list[Path]:
        if flag.path not in self._segment_sources:
            paths = [*filter(None, (segment_path(self._value, flag.path, name) for name in sorted(flag.segments)))]
            if len(paths) > SEGMENT_SOURCES_MAX:
                paths = sorted({path[:-1] for path in paths})
            self._segment_sources[flag.path] = paths
        return self._segment_sources[flag.path]


def rules_text(rules: Mapping[str, SharedRule]) -> bytes:
    """Return an event's field `shared`."""
    texts = {
        rule.id: f'{{"rule":{rule.text},"uses":{ascii_json(_ids(rule.uses))}}}'.encode() for rule in rules.values()
    }
    return object_text(texts)


def _rules_of(flags: Iterable[ExportedFlag | None]) -> dict[str, SharedRule]:
    return with_their_uses(rule for flag in flags if flag is not None for rule in flag.shared_rules)


def _ids(rules: Iterable[SharedRule]) -> list[str]:
    return sorted({rule.id for rule in rules})


def _switches(flag: ExportedFlag, **role: object) -> list[tuple[object, ...]]:
    """Return the key and position of each switch that turns off a flag, its parent, or an exception of a setting.

    The switch of another flag also has its `Role` (client/node/src/protocol.ts).
    """
    switches: list[tuple[object, ...]] = [(*switch, role) if role else switch for switch in _own_switches(flag)]
    for parent in flag.parent_flags:
        switches += _switches(parent, **role, child=flag.path)
    for exception in flag.exceptions:
        switches += _switches(exception.flag, variant=exception.variant)
    return switches


def _own_switches(flag: ExportedFlag) -> list[tuple[Path, Value]]:
    if flag.kind is FLAGD:
        return [((*flag.path, field), flag.source.get(field)) for field in ("state", "defaultVariant")]
    if flag.kind is AUDIENCE:
        return [((*flag.path, "enabled"), flag.enabled)]
    return [(flag.path, flag.value)] if is_switch(flag.value) else []


def _edits(old: Value, new: Value) -> list[tuple[object, ...]]:
    """Return each changed path with its new value, or alone if it was removed."""
    return [(path,) if item is ABSENT else (path, item) for path, _, item in differences(old, new)]
