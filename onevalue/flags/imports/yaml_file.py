"""Write imported flags as YAML for people: notes are comments, and whatever is short stays on one line.

ruamel.yaml would need seconds for each thousand flags. A string is quoted unless every version of YAML reads it as one,
because the country NO is false in YAML 1.1.
"""

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.flags.imports.imported_flags import ImportedFlag, ImportedFlags
from onevalue.flags.shapes import RULES

WIDTH: Final = 100
INDENT: Final = "  "

_BARE = re.compile(r"(?!(y|n|yes|no|on|off|true|false|null)$)[a-z$][\w.@/-]*( [\w.@/-]+)*", re.IGNORECASE | re.ASCII)

type _Tree = dict[str, Any]  # its leaves are ImportedFlag or _Segments


class _Segments(dict[str, Value]):
    """Unlike a group of flags, it is written as a value."""


def document_of(imported: ImportedFlags) -> Value:
    """Return what the YAML means."""

    def value_of(item: Any) -> Value:
        if isinstance(item, ImportedFlag):
            return item.fields
        if isinstance(item, _Segments):
            return dict(item)
        return {key: value_of(child) for key, child in item.items()}

    return value_of(_tree_of(imported))


def yaml_of(imported: ImportedFlags) -> str:
    left_out = [flag for flag in imported.flags if flag.fields is None]
    lines = [_comment(f"{flag.name}: {note}", "") for flag in left_out for note in flag.notes]
    lines += _group_lines(_tree_of(imported), "") or ["{}"]
    return "".join(f"{line}\n" for line in lines)


def _tree_of(imported: ImportedFlags) -> _Tree:
    tree: _Tree = {}

    def group_at(path: Path) -> _Tree:
        group = tree
        for step in path:
            group = group.setdefault(step, {})
        return group

    for flag in imported.flags:
        if flag.fields is not None:
            group_at(flag.path[:-1])[flag.path[-1]] = flag
    if segments := imported.segments:
        group_at(imported.group)["segments"] = _Segments(segments)
    return tree


def _group_lines(group: _Tree, indent: str) -> list[str]:
    lines = []
    for key, item in group.items():
        start = f"{indent}{_scalar(key)}:"
        if isinstance(item, ImportedFlag):
            lines += [_comment(str(note), indent) for note in item.notes]
            lines += [start, *_block(item.fields, indent + INDENT)]
        elif isinstance(item, _Segments):
            lines += [start, *_block(item, indent + INDENT)]
        else:
            lines += [start, *_group_lines(item, indent + INDENT)]
    return lines


def _block(value: Any, indent: str) -> Iterator[str]:
    """Yield the lines of a list or an object that is not empty."""
    if isinstance(value, list):
        yield from (f"{indent}- {_inline(element)}" for element in value)
        return
    for key, item in value.items():
        start = f"{indent}{_scalar(key)}:"
        has_rules = isinstance(item, dict) and bool(item) and (key == RULES or RULES in item)
        line = "" if has_rules else f"{start} {_inline(item)}"
        if line and (len(line) <= WIDTH or not item or not isinstance(item, dict | list)):
            yield line
        else:
            yield start
            yield from _block(item, indent + INDENT)


def _inline(value: Value) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_scalar(key)}: {_inline(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_inline, value))}]"
    return _scalar(value)


def _scalar(value: Value) -> str:
    if isinstance(value, str):
        return value if _BARE.fullmatch(value) else _printable(json.dumps(value, ensure_ascii=False))
    if isinstance(value, float):
        return re.sub(r"^(-?\d+)e", r"\1.0e", repr(value))  # in YAML 1.1, 1e+16 is a string
    return json.dumps(value)


def _comment(text: str, indent: str) -> str:
    return f"{indent}# {_printable(text)}"


def _printable(text: str) -> str:
    """Escape what could end a line, or cannot be seen."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else f"\\U{ord(character):08x}" for character in text)
