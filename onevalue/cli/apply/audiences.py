"""Spell a file's audiences as the cluster does, so that they are compared by meaning.

The web UI and `onevalue flag` turn `users: [ann]` into `users: {ann: true}`, and write `25` for `25%`.
"""

from collections.abc import Iterator
from typing import Any

from onevalue.document.paths import ABSENT, Path, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.conditions import ParseContext
from onevalue.flags.audiences.containment import rule_is_within
from onevalue.flags.audiences.rules import Rule, are_comparisons
from onevalue.flags.audiences.spellings import names_of, percent_of, segment_names
from onevalue.flags.shapes import (
    AUDIENCE,
    DISABLED_FOR,
    ENABLED_FOR,
    GROUP,
    PINNED,
    RULES,
    SPLIT,
    has_segment_form,
    kind_of,
    pins_in,
    rules_in,
)
from onevalue.store.crdt.registers import value_at


def respelled(file: Any, live: Value) -> tuple[Any, set[Path]]:
    """Return the file in the cluster's spelling, and the paths of its lists of names that became objects."""
    name_lists = set()
    spellings = {}
    for path, stored in _entries(live, file, ()):
        given = value_at(file, path)
        if given is ABSENT or isinstance(given, dict):
            continue
        key = path[-1]
        if key == "percent":
            if type(given) is not type(stored):
                spellings[path] = _percent_like(stored, given)
        elif isinstance(stored, dict) and (names := _names_like(stored, given, key)) is not None:
            spellings[path] = names
            name_lists.add(path)
    return with_keys(file, spellings.items()), name_lists


def admits_others(merged: Value, *sides: Value) -> bool:
    """Return whether the merge of some versions of a rule may admit users whom none of them does."""
    # The members of a segment do not matter here, so one user stands for them.
    segments = {name: Audience({"users": [name]}, name) for name in segment_names(*sides)}
    return not rule_is_within(*(Rule("", rule, ParseContext("", segments)) for rule in (merged, *sides)))


def _entries(item: Any, given: Any, path: Path) -> Iterator[tuple[Path, Value]]:
    """Yield each entry, such as `.nav.enabled_for.users`, of the audiences and segments that are `given` otherwise."""
    if not isinstance(given, dict) or is_same(item, given):
        return
    kind = kind_of(item, path)
    if kind is AUDIENCE:
        for field in (ENABLED_FOR, DISABLED_FOR):
            yield from _fields(item.get(field), (*path, field))
        for variant, pin in pins_in(item.get(SPLIT)).items():
            yield from _fields(pin, (*path, SPLIT, PINNED, variant))
    elif has_segment_form(item, path):
        yield from _fields(item, path)
    elif kind is GROUP:
        for name, child in item.items():
            yield from _entries(child, given.get(name), (*path, name))


def _fields(item: Value, path: Path) -> Iterator[tuple[Path, Value]]:
    if isinstance(item, dict):
        for name, child in item.items():
            yield (*path, name), child
    for name, rule in rules_in(item).items():
        for key, condition in _fields(rule, (*path, RULES, name)):
            if not (isinstance(condition, dict) and are_comparisons(condition)):  # `{"not": false}` resembles names
                yield key, condition


def _percent_like(stored: Value, given: Value) -> Value:
    percent = percent_of(given)
    if percent is None:
        return given
    if percent == percent_of(stored):
        return stored
    if isinstance(stored, int) and percent == int(percent):
        return int(percent)
    return percent


def _names_like(stored: dict[str, Value], given: Value, key: str) -> dict[str, Value] | None:
    """Return a list of names as an object, or None if either side is not a valid list of names."""
    names = names_of(key, given)
    if names.problem or names_of(key, stored).problem:
        return None
    unlisted = [name for name, is_listed in stored.items() if not is_listed]  # false means the same as absent
    return {name: name in names.listed for name in (*unlisted, *sorted(names.listed))}
