"""Measure a document with each flag in its larger position, so that no shared limit can refuse to switch one.

switches.py does that for booleans. Turning off a flag in flagd's format can take more room: it wraps the rules, or adds
a variant. Turning on a flag with an audience adds its rules to the export.
"""

from collections.abc import Callable
from typing import Any

from onevalue.document.paths import Path, patched
from onevalue.document.values import Value, canonical
from onevalue.flags.controls import switch_boolean
from onevalue.flags.export import rules_of
from onevalue.flags.flagd.definitions import faults_of
from onevalue.flags.shapes import AUDIENCE, FLAGD, GROUP, Kind, kind_of
from onevalue.flags.switches import switched_off

_WRAPPER_SIZE_MAX = 48  # bytes that turning a flag off adds, besides the names of variants
_Convert = Callable[[Any, Path, Kind], Value]


def largest_to_store(document: Value) -> Value:
    """Return the document with each flag in flagd's format turned off, where that makes it longer."""
    rules = rules_of(document)

    def convert(item: Any, _path: Path, kind: Kind) -> Value:
        if kind is not FLAGD or any(faults_of(item, rules)):
            return item  # type: ignore[no-any-return]  # a part of the document
        enabled = {**item, "state": "ENABLED"}
        positions: list[Value] = [enabled]
        if all(isinstance(value, bool) for value in item["variants"].values()):
            positions.insert(0, patched(enabled, switch_boolean(enabled, on=False)))
        longest = max(positions, key=lambda flag: len(canonical(flag)))
        return patched(longest, {"state": "DISABLED"})

    return _converted(document, (), convert)


def largest_to_export(document: Value) -> Value:
    """Return the document with each switch in the position that takes the most room in flagd's document."""

    def convert(item: Any, path: Path, kind: Kind) -> Value:
        if kind is AUDIENCE:
            return {**item, "enabled": True}
        is_switch = item is True and "segments" not in path and path[:1] != ("$evaluators",)
        return False if is_switch else item

    return _converted(largest_to_store(document), (), convert)


def growth_when_off(document: Value) -> int:
    """Return an upper bound on the bytes that turning flags off can have added to a document."""
    sizes = []

    def measure(item: Any, _path: Path, kind: Kind) -> None:
        if kind is FLAGD:  # the name of a variant can be added to `variants`, and to the rules
            name_size = max((len(canonical(name)) for name in item["variants"]), default=0)
            sizes.append(_WRAPPER_SIZE_MAX + 2 * name_size)

    _converted(document, (), measure)
    return sum(sizes)


def only_switches_differ(old: Value, new: Value) -> bool:
    return switched_off(canonical(largest_to_store(old))) == switched_off(canonical(largest_to_store(new)))


def _converted(item: Any, path: Path, convert: _Convert) -> Value:
    """Apply `convert` to each flag that is not a group."""
    if path == ("flags",) and isinstance(item, list):
        return [_converted(flag, (*path, str(index)), convert) for index, flag in enumerate(item)]
    kind = kind_of(item, path)
    if kind is GROUP:
        return {key: _converted(child, (*path, key), convert) for key, child in item.items()}
    return convert(item, path, kind)
