"""Warn about writes that are valid, but may not do what the user expects."""

import argparse
import sys
from collections.abc import Iterator, Mapping
from typing import TextIO

from onevalue.cli.prompts import ask
from onevalue.cli.subcommand import CommandError
from onevalue.cli.value_arguments import key_name, type_name
from onevalue.document.json_patch import is_json_patch
from onevalue.document.paths import ABSENT, Path, find, similar_path
from onevalue.document.values import Value

DROPPED_MIN = 5
"""A write that removes fewer keys than this is never questioned, however small the value."""


def add_yes_option(parser: argparse.ArgumentParser) -> None:
    """Add the option `--yes`."""
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask or warn before removing most keys")


def confirm_removals(old: Value, new: Value, out: TextIO, err: TextIO) -> None:
    """Warn if a write would remove most keys, or store a JSON Patch in their place. At a terminal, also ask.

    Raises:
        CommandError: the user declines.
    """
    keys = [path for path, _ in _leaves(old, ()) if path]
    dropped = sum(find(new, path) is ABSENT for path in keys)
    if isinstance(old, dict) and is_json_patch(new):
        err.write("onevalue: a JSON Patch is not applied: this write replaces the whole value with the list\n")
    elif dropped >= DROPPED_MIN and 2 * dropped > len(keys):
        err.write(f"onevalue: this write removes {dropped} of {len(keys)} keys\n")
    else:
        return
    if sys.stdin.isatty() and out.isatty() and ask("Write? [y/N]", err) != "y":
        raise CommandError("nothing was written")


def key_warnings(keys: Mapping[Path, Value], before: Value, *, new_keys: bool) -> Iterator[str]:
    """Yield a clause for each key that changes its type, is missing, or is new and resembles another.

    With `new_keys`, report every new key, because the user is not shown a diff.
    """
    for path, new in keys.items():
        old, name = find(before, path), key_name(path)
        if old is ABSENT:
            similar = similar_path(before, path)
            hint = "" if similar is None else f". A similar key is {key_name(similar)}"
            if new is None:
                yield f"{name} does not exist, so nothing was removed{hint}"
            elif new_keys or hint:
                yield f"{name} is new{hint}"
        elif old is not None and new is not None and type_name(old) != type_name(new) and not _is_flag(path, old, new):
            yield f"{name} changed from {type_name(old)} to {type_name(new)}"
        if null := next((inner for inner, leaf in _leaves(new, path) if leaf is None and inner != path), None):
            yield f"{key_name(null)} does not exist, because null removes a key"


def _leaves(value: Value, path: Path) -> Iterator[tuple[Path, Value]]:
    """Yield the path and value of everything in nested objects that is not an object itself."""
    if isinstance(value, dict):
        for name, each in value.items():
            yield from _leaves(each, (*path, name))
    else:
        yield path, value


def _is_flag(path: Path, *values: Value) -> bool:
    """Return whether a key is or becomes a flag definition. flag_warnings.py has better warnings for those."""
    return path[:-1] == ("flags",) and any(isinstance(each, dict) and "variants" in each for each in values)
