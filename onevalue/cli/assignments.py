"""Assignments such as `.flags.checkout=true`, which change parts of the value and leave the others."""

import re
import shlex
from collections.abc import Sequence
from itertools import combinations
from typing import NamedTuple, TextIO

from onevalue.cli.subcommand import IN_BRACKETS, CommandError, UsageError, json_text, printable, shortened
from onevalue.cli.value_arguments import json_meant, set_line, typed_value
from onevalue.document.paths import Path, patch_at, path_text, take_path
from onevalue.document.values import Value


class Assignment(NamedTuple):
    """A part, its new value, and how that was typed. None removes the part."""

    path: Path
    new: Value
    typed: str


_ASSIGNMENT = re.compile(r"\.(?!\.?/|[0-9]+$)|[^\s\"{}\[\]=]+\s*=")
_NEXT_PART = re.compile(r"[,;&]\s*(?=\.[A-Za-z_][\w.-]*=)")


def is_assignment(text: str) -> bool:
    """Return whether a text changes a part, as `.flags.checkout=true` and `percent=25` do. No JSON text looks so."""
    return _ASSIGNMENT.match(text) is not None


def assignments_in(texts: Sequence[str], err: TextIO | None = None) -> list[Assignment]:
    """Read texts such as `.flags.checkout=true`. `err` hears of a number in an object that loses digits.

    Raises:
        UsageError: a text is no assignment, a new value is no JSON, or two texts set the same part.
    """
    _refuse_torn(texts)
    assignments = [_assignment(text, err) for text in texts]
    for (one, *_), (other, *_) in combinations(assignments, 2):
        if one[: len(other)] == other[: len(one)]:
            raise UsageError(f"{path_text(one)} and {path_text(other)} are set at once")
    return assignments


def _refuse_torn(texts: Sequence[str]) -> None:
    """Raise UsageError if blanks have torn a part from its value, as in `.notice=Back at 10` and `.percent 25`."""
    parts: list[str] = []
    for text in texts:
        if is_assignment(text):
            parts.append(text)
        elif parts:
            parts[-1] += f" {text}"
        else:
            raise UsageError(f"{printable(shortened(text))} is no part, and parts are set alone, as .percent=25")
    if len(parts) == len(texts):
        return
    meant = [_meant(part) for part in parts]
    line = ", as in .percent=25" if None in meant else f": {set_line(*filter(None, meant))}"
    raise UsageError(f"a part and its value are one argument{line}")


def _meant(part: str) -> str | None:
    """Return what `.percent = 25` and `.notice=Back at 10` most likely mean; None if nobody can tell."""
    path, rest = take_path(part if part.startswith(".") else f".{part}")
    typed = rest.strip(" =:,;")
    json = json_meant(typed) if path else None
    is_odd = json is None or (json == "null" and typed != json)  # None may mean that a switch is off
    return None if is_odd else f"{path_text(path)}={json}"


def _assignment(text: str, err: TextIO | None) -> Assignment:
    path, rest = take_path(text if text.startswith(".") else f".{text}")
    typed = rest.lstrip()
    if not path or not typed.startswith("="):
        raise UsageError(f"{printable(text)!r} changes no part of the value. {_remedy(text, path, rest)}")
    typed = typed[1:].strip()
    if typed.startswith("="):
        raise UsageError(f"one = is enough: {_argument(path, typed.strip('= '))}")
    parts = _NEXT_PART.split(text)
    if len(parts) > 1 and typed[0] not in '"{[@' and None not in (meant := [_meant(part) for part in parts]):
        raise UsageError(f"blanks separate parts: {set_line(*filter(None, meant))}")
    return Assignment(path, typed_value(typed, lambda json: f"{path_text(path)}={json}", err=err), typed)


def _argument(path: Path, json: str) -> str:
    return shlex.quote(f"{path_text(path)}={json}")


def _remedy(text: str, path: Path, rest: str) -> str:
    """Return how to write what is no assignment."""
    if (plain := IN_BRACKETS.sub(r".\1", rest)) != rest:
        return f"Write it with dots: {path_text(path) if path else ''}{plain}"
    name, _, new = text.removeprefix(".").partition("=")
    if new and " " in name.strip() and '"' not in name:  # .new checkout=true
        return f"A name with a blank needs quotes: {_argument(tuple(name.split('.')), new)}"
    name, _, new = text.partition(":")
    if new and not rest:  # .checkout:true
        return f"Write it with =: {name}={new.strip()}"
    return "Write it as .flags.checkout=true, and a name with a dot or a space as '.flags.\"a.b\"=true'"


def patch_of(assignments: Sequence[Assignment], value: Value) -> Value:
    """Return the merge patch (RFC 7396) that carries out the assignments on this value.

    Raises:
        CommandError: a part would be a member of something that is no object.
    """
    patch: Value = {}
    for path, new, _ in assignments:
        patch = _joined(patch, patch_at(path, _replacing(_old(value, path), new)))
    return patch


def _old(value: Value, path: Path) -> Value:
    """Return the part that an assignment replaces; an empty object if there is none yet."""
    for count, name in enumerate(path):
        if not isinstance(value, dict):
            holder = path_text(path[:count]) if count else "the value"
            text = shortened(json_text(value))
            raise CommandError(
                f"{path_text(path)} cannot be set, as {holder} is no object: {text}. Set all of {holder}"
            )
        value = value.get(name, {})
    return value


def _replacing(old: Value, new: Value) -> Value:
    """Return the merge patch that makes `new` of `old`: it removes the members that `new` lacks."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    removed = dict.fromkeys(name for name in old if name not in new)
    return {**removed, **{name: _replacing(old.get(name), each) for name, each in new.items()}}


def _joined(one: Value, other: Value) -> Value:
    """Return one merge patch for two that change different parts."""
    if not (isinstance(one, dict) and isinstance(other, dict)):
        return other
    return {**one, **{name: _joined(one[name], each) if name in one else each for name, each in other.items()}}
