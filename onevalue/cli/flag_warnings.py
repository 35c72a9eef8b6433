"""Tell people on standard error what keeps programs from using a value, though nodes take it: mistakes in its flags.

Example: `onevalue: written, but programs cannot use flag sale: state must be ENABLED or DISABLED`.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import TextIO

from onevalue.cli.assignments import Assignment
from onevalue.cli.subcommand import json_text, printable, shortened
from onevalue.client.responses import Document
from onevalue.document.paths import Path, path_text
from onevalue.document.values import Value

CAUTION_LENGTH_MAX = 500
"""Characters of a sentence that a node says."""

REPLACED_FLAGS_MAX = 10
"""Flags that are named at once because plain values have replaced them."""


def tell_cautions(value: Value, done: str, err: TextIO, answer: Document | None = None, before: Value = None) -> None:
    """Say what is wrong in a value.

    Args:
        value: the value.
        done: what the user has reached all the same, such as "written".
        err: standard error.
        answer: that of the node to the write. It may know more, as its options say who reads the value.
        before: the value that it replaces, if that is known.
    """
    told = (answer or {}).get("warnings")
    texts = map(str, told if isinstance(told, list) else _mistakes(value))
    err.writelines(f"onevalue: {done}, but {shortened(printable(each), CAUTION_LENGTH_MAX)}\n" for each in texts)
    if isinstance(before, dict) and isinstance(flags := before.get("flags"), dict) and (plain := plain_flags(value)):
        err.writelines(f"onevalue: {done}, but {printable(each)}\n" for each in _replaced(flags, plain))


def _mistakes(value: Value) -> Sequence[str]:
    if not isinstance(value, dict):
        return ()
    from onevalue.document.flag_documents import flag_warnings  # noqa: PLC0415  # for 43 it would be loaded in vain

    return flag_warnings(value)


def plain_flags(value: Value) -> dict[str, Value]:
    """Return the members of `flags` that are no objects, but plain values such as `false`."""
    flags = value.get("flags") if isinstance(value, dict) else None
    return {name: each for name, each in flags.items() if not isinstance(each, dict)} if isinstance(flags, dict) else {}


def _replaced(before: Mapping[str, Value], plain: Mapping[str, Value]) -> Iterator[str]:
    """Yield a sentence for each flag in flagd's format that a plain value has replaced."""
    from onevalue.document.flag_documents import is_flag  # noqa: PLC0415  # as above
    from onevalue.document.flag_switch import switched  # noqa: PLC0415  # as above

    replaced = ((name, old, new) for name, new in plain.items() if is_flag(old := before.get(name)))
    for name, old, new in islice(replaced, REPLACED_FLAGS_MAX):
        right: dict[Path, Value] = {("flags", name): None if new is None else switched(old, new)}
        what = f"programs that read the value file refuse all of it while flag {name} is a plain {json_text(new)}"
        yield f"{what}, and keep the flags that they have. For all programs: {_line(right)}"


def tell_missed(assignments: Sequence[Assignment], before: Value, err: TextIO) -> Sequence[Assignment]:
    """Say which assignments have left the flag as it was that the user has probably meant: `flags` has it.

    Return these assignments.

    Args:
        assignments: the arguments of the command, such as `.sale=false`.
        before: the value that they change.
        err: standard error.
    """
    if not isinstance(before, dict) or not isinstance(flags := before.get("flags"), dict):
        return ()
    from onevalue.document.flag_documents import is_flag  # noqa: PLC0415  # as above
    from onevalue.document.flag_switch import switch  # noqa: PLC0415  # as above

    missed = []
    for assignment in assignments:
        path, new, _ = assignment
        if not path:
            continue
        name, beside = path[0], before.get(path[0])
        has_settings = isinstance(beside, dict) and not is_flag(beside)  # which have the name of the flag
        cleans_up = new is None and name in before  # after such a mistake
        if name in flags and name != "flags" and not has_settings and not cleans_up:
            right: dict[Path, Value] = {("flags", *path): new}
            if path == (name,) and new is not None and is_flag(flag := flags[name]) and not is_flag(new):
                right = {("flags", name, member): part for member, part in switch(flag, new).items()}
            what = f"{path_text((name,))}, but flag {name} is as it was. To change it: {_line(right)}"
            err.write(f"onevalue: written to {printable(what)}\n")
            missed.append(assignment)
    return missed


def _line(parts: Mapping[Path, Value]) -> str:
    """Return the command that sets these parts."""
    texts = (shlex.quote(f"{path_text(path)}={json_text(new)}") for path, new in parts.items())
    return " ".join(["onevalue set", *texts])
