"""Warn about writes that are valid, but may not do what the user expects."""

import argparse
import io
import sys
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import TextIO

from onevalue.cli.inputs.prompts import confirm
from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.output.changes import brief
from onevalue.document.diffs import Difference, differences, within_lists
from onevalue.document.json_patch import is_json_patch
from onevalue.document.paths import ABSENT, Path, find, is_in_other_group, similar_path
from onevalue.document.values import Value, type_name
from onevalue.flags.changes import changed_keys
from onevalue.flags.shapes import (
    DISABLED_FOR,
    ENABLED_FOR,
    EXCEPTIONS,
    SPLIT,
    is_audience_flag,
    is_browser_entry,
    is_flag,
    is_inside_segment,
    is_switch,
    merges_as_flag,
)
from onevalue.store.crdt.registers import leaves

DROPPED_MIN = 5  # a write that removes fewer keys than this is never questioned, however small the value
TYPE_WARNINGS_MAX = 10


class Warnings(io.StringIO):
    """Passes warnings on to standard error, and remembers them for `--warnings-as-errors`."""

    FAILURE = "there are warnings, and --warnings-as-errors is set"

    def __init__(self, err: TextIO) -> None:
        super().__init__()
        self.target = err

    @staticmethod
    def add_option(parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--warnings-as-errors", action="store_true", help="fail if there is a warning; for CI")

    @staticmethod
    def uncounted(err: TextIO) -> TextIO:
        """Return the stream for notes, which never fail a command."""
        return err.target if isinstance(err, Warnings) else err

    def write(self, text: str) -> int:
        self.target.write(text)
        return super().write(text)


def add_yes_option(parser: argparse.ArgumentParser, what: str = "creating a key that resembles another") -> None:
    parser.add_argument("-y", "--yes", action="store_true", help=f"do not ask before removing most keys, or {what}")


def warn_of_removals(old: Value, new: Value, err: TextIO, dropped_min: int = DROPPED_MIN) -> bool:
    """Warn and return True if a write would remove most keys, or store a JSON Patch in their place."""
    losses = [change for change in differences(old, new) if change.new is ABSENT or isinstance(change.old, dict)]
    if not losses:
        return False
    if new and len(losses) == 1 and is_flag(losses[0].old, losses[0].path):  # its fields may be most of a small file
        return False
    keys = [path for path, leaf in leaves(old) if path and leaf != {}]
    dropped = sum(find(new, path) is ABSENT for path in keys)
    if isinstance(old, dict) and is_json_patch(new):
        err.write("onevalue: a JSON Patch is not applied: this write replaces the whole document with the list\n")
    elif dropped >= dropped_min and 2 * dropped > len(keys):
        err.write(f"onevalue: this write removes {dropped} of {len(keys)} keys\n")
    else:
        return False
    return True


def confirm_write(keys: Mapping[Path, Value], old: Value, new: Value, out: TextIO, err: TextIO) -> None:
    """Warn if a write would remove most keys. At a terminal, ask then, and before likely mistakes."""
    is_doubtful = warn_of_removals(old, new, err)
    if not (sys.stdin.isatty() and out.isatty()):
        return
    for path, value in keys.items():
        if value is None or find(old, path) is not ABSENT:
            continue
        if similar := _similar(path, keys, old):
            err.write(f"onevalue: {key_name(path)} would be a new key, but resembles {key_name(similar)}\n")
            is_doubtful = True
    for path, value in islice(_broken_switches(old, new), TYPE_WARNINGS_MAX):
        risk = "so programs that check it would get their default, which may be on"
        err.write(f"onevalue: the switch {key_name(path)} would become {type_name(value)}, {risk}\n")
        is_doubtful = True
    if is_doubtful:
        confirm("Write?", err)


def _broken_switches(old: Value, new: Value) -> Iterator[tuple[Path, Value]]:
    for path, before, after in differences(old, new):
        if not path or is_switch(after) or not isinstance(after, str | int | float):
            continue
        if is_switch(before) or _is_boolean_flag(old, path):
            yield path, after


def _is_boolean_flag(document: Value, path: Path) -> bool:
    if not is_flag(find(document, path), path):
        return False
    from onevalue.flags.controls import is_boolean  # noqa: PLC0415  # slow to import
    from onevalue.flags.export import export  # noqa: PLC0415

    flag = export(document).at(path)
    return flag is not None and is_boolean(flag)


def key_warnings(keys: Mapping[Path, Value], before: Value, *, new_keys: bool) -> Iterator[str]:
    """Yield a clause for each key that is missing, or is new and resembles another; with `new_keys`, any new one."""
    for path, new in keys.items():
        if find(before, path) is ABSENT:
            similar = _similar(path, keys, before)
            name = key_name(path)
            hint = ""
            if similar:
                hint = f". The similar key {key_name(similar)} is still {brief(find(before, similar))}"
            if new is None:
                yield f"{name} does not exist, so nothing was removed{hint}"
            elif new_keys or hint:
                yield f"{name} is new{hint}"
        if null := next((inner for inner, leaf in leaves(new, path) if leaf is None and inner != path), None):
            yield f"{key_name(null)} does not exist, because null removes a key"


def _similar(path: Path, keys: Mapping[Path, Value], before: Value) -> Path | None:
    """Return the stored key that a new one resembles, unless the write sets that key too, as a renaming does."""
    if is_browser_entry(path) or EXCEPTIONS in path[-3:-1]:  # these are named after other keys
        return None
    similar = similar_path(before, path)
    if similar is None or similar in keys or is_in_other_group(path, similar):
        return None
    return similar


def warn_of_types(old: Value, new: Value, done: str, err: TextIO, notes: TextIO | None = None) -> None:
    """Warn about keys whose type changes. Typed clients, such as OpenFeature's, then return their default.

    A switch that gets an audience is still a boolean flag. That is reported to `notes`, which does not fail a pipeline.
    Nor does a fraction in place of an integer, because programs may well read that key as a float.
    """
    changes = [*within_lists(differences(old, new))]
    retyped = islice(_type_changes(changes, new), TYPE_WARNINGS_MAX)
    err.writelines(f"onevalue: {done}, and {change}\n" for change in retyped)
    converted = [path for path, before, after in changes if path and _is_conversion(before, after)]
    for path in converted[:TYPE_WARNINGS_MAX]:
        risk = "programs that read raw JSON take that object for true"
        (notes or err).write(f"onevalue: {done}, and the switch {key_name(path)} has an audience; {risk}\n")
    for path in islice(_new_fractions(old, new), TYPE_WARNINGS_MAX):
        risk = "programs that read it as an integer get their default"
        Warnings.uncounted(err).write(f"onevalue: {done}, and {key_name(path)} is not a whole number; {risk}\n")


def _new_fractions(old: Value, new: Value) -> Iterator[Path]:
    for path, before, after in changed_keys(old, new):
        if type(before) is int and isinstance(after, float) and not after.is_integer():
            yield path


def _is_conversion(old: Value, new: Value) -> bool:
    return is_switch(old) and is_audience_flag(new)


def _type_changes(changes: Iterable[Difference], document: Value) -> Iterator[str]:
    for path, old, new in changes:
        if not path or old is None or old is ABSENT or new is ABSENT:
            continue
        if _involves_flag(path, old, new) or _is_conversion(old, new):
            continue
        if type(old) is type(new) or _is_respelled(document, path, new):
            continue
        if type_name(old) != type_name(new):
            yield f"{key_name(path)} changed from {type_name(old)} to {type_name(new)}"
        elif isinstance(old, float) and isinstance(new, int):
            yield f"{key_name(path)} changed from a float to an integer. For typed clients, write {new}.0"


def _is_respelled(document: Value, path: Path, new: Value) -> bool:
    """Return whether a key is an entry of an audience or a split, where `DE` and `[DE, AT]` are equally valid."""
    if new is None:  # an emptied line of YAML
        return False
    for end in range(1, len(path)):
        item = find(document, path[:end])
        if is_audience_flag(item):
            return path[end] in {ENABLED_FOR, DISABLED_FOR, SPLIT} and end + 1 < len(path)
    if not is_inside_segment(path):
        return False
    from onevalue.flags.export import export  # noqa: PLC0415  # slow to import

    used = export(document).listed_segments
    return any(path[:end] in used for end in range(len(path)))


def _involves_flag(path: Path, old: Value, new: Value) -> bool:
    """Return whether a key is or becomes a flag definition. The review has better warnings for those."""
    is_defined = path[:-1] == ("flags",) and merges_as_flag(new, path)
    return is_defined or is_flag(old, path)
