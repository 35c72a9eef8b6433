"""Parse assignments such as `.flags.checkout=true`, and turn them into a merge patch."""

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
    """A key's path, its new value (None removes the key), and that value as typed."""

    path: Path
    new: Value
    typed: str


_ASSIGNMENT = re.compile(r"\.(?!\.?/|[0-9]+$)|[^\s\"{}\[\]=]+\s*=")
_NEXT_ASSIGNMENT = re.compile(r"[,;&]\s*(?=\.[A-Za-z_][\w.-]*=)")


def is_assignment(text: str) -> bool:
    """Return whether an argument is an assignment, such as `.flags.checkout=true` or `percent=25`. JSON never is."""
    return _ASSIGNMENT.match(text) is not None


def assignments_in(arguments: Sequence[str], err: TextIO | None = None) -> list[Assignment]:
    """Parse assignments. Warnings about numbers that lose digits go to `err`.

    Raises:
        UsageError: an argument is not an assignment, a value is invalid JSON, or two assignments overlap.
    """
    _reject_split_arguments(arguments)
    assignments = [_assignment(text, err) for text in arguments]
    for (one, *_), (other, *_) in combinations(assignments, 2):
        if one[: len(other)] == other[: len(one)]:
            raise UsageError(f"cannot set both {path_text(one)} and {path_text(other)}: they overlap")
    return assignments


def _reject_split_arguments(arguments: Sequence[str]) -> None:
    """Raise UsageError if the shell split an assignment at a space, as in `.notice=Back at 10` or `.percent 25`."""
    pieces: list[str] = []
    for text in arguments:
        if is_assignment(text):
            pieces.append(text)
        elif pieces:
            pieces[-1] += f" {text}"
        else:
            raise UsageError(
                f"{printable(shortened(text))} is not an assignment such as .percent=25, but another argument is"
            )
    if len(pieces) == len(arguments):
        return
    meant = [_guess_assignment(piece) for piece in pieces]
    line = ", as in .percent=25" if None in meant else f": {set_line(*filter(None, meant))}"
    raise UsageError(f"a key and its value must be one argument{line}")


def _guess_assignment(piece: str) -> str | None:
    """Guess the assignment meant by `.percent = 25` or `.notice=Back at 10`. Return None if it is ambiguous."""
    path, rest = take_path(piece if piece.startswith(".") else f".{piece}")
    typed = rest.strip(" =:,;")
    json = json_meant(typed) if path else None
    is_odd = json is None or (json == "null" and typed != json)  # "None" may mean false
    return None if is_odd else f"{path_text(path)}={json}"


def _assignment(text: str, err: TextIO | None) -> Assignment:
    path, rest = take_path(text if text.startswith(".") else f".{text}")
    typed = rest.lstrip()
    if not path or not typed.startswith("="):
        raise UsageError(f"{printable(text)!r} is not a valid assignment. {_remedy(text, path, rest)}")
    typed = typed[1:].strip()
    if typed.startswith("="):
        raise UsageError(f"use a single =: {_argument(path, typed.strip('= '))}")
    pieces = _NEXT_ASSIGNMENT.split(text)
    if (
        len(pieces) > 1
        and typed[0] not in '"{[@'
        and None not in (meant := [_guess_assignment(piece) for piece in pieces])
    ):
        raise UsageError(f"separate assignments with spaces: {set_line(*filter(None, meant))}")
    return Assignment(path, typed_value(typed, lambda json: f"{path_text(path)}={json}", err=err), typed)


def _argument(path: Path, json: str) -> str:
    return shlex.quote(f"{path_text(path)}={json}")


def _remedy(text: str, path: Path, rest: str) -> str:
    """Return advice on how to fix an invalid assignment."""
    if (plain := IN_BRACKETS.sub(r".\1", rest)) != rest:
        return f"Use dots: {path_text(path) if path else ''}{plain}"
    name, _, new = text.removeprefix(".").partition("=")
    if new and " " in name.strip() and '"' not in name:  # .new checkout=true
        return f"A name with a space needs quotes: {_argument(tuple(name.split('.')), new)}"
    name, _, new = text.partition(":")
    if new and not rest:  # .checkout:true
        return f"Use =: {name}={new.strip()}"
    return "Use .flags.checkout=true, and quote names with a dot or a space: '.flags.\"a.b\"=true'"


def patch_of(assignments: Sequence[Assignment], value: Value) -> Value:
    """Return the merge patch (RFC 7396) that applies the assignments to `value`.

    Raises:
        CommandError: a key's parent is not an object.
    """
    patch: Value = {}
    for path, new, _ in assignments:
        patch = _combine(patch, patch_at(path, _replacing(_old(value, path), new)))
    return patch


def _old(value: Value, path: Path) -> Value:
    """Return the value that an assignment replaces, or an empty object if the key is new."""
    for count, name in enumerate(path):
        if not isinstance(value, dict):
            parent = path_text(path[:count]) if count else "the value"
            text = shortened(json_text(value))
            raise CommandError(
                f"cannot set {path_text(path)}: {parent} is not an object ({text}). Replace {parent} as a whole"
            )
        value = value.get(name, {})
    return value


def _replacing(old: Value, new: Value) -> Value:
    """Return the merge patch that turns `old` into `new`, removing the fields that `new` lacks."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    removed = dict.fromkeys(name for name in old if name not in new)
    return {**removed, **{name: _replacing(old.get(name), each) for name, each in new.items()}}


def _combine(one: Value, other: Value) -> Value:
    """Combine two merge patches that change different keys."""
    if not (isinstance(one, dict) and isinstance(other, dict)):
        return other
    return {**one, **{name: _combine(one[name], each) if name in one else each for name, each in other.items()}}
