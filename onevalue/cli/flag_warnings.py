"""Warn about writes that nodes accept, but that break a feature flag or miss it.

Example: `onevalue: written, but programs cannot use flag sale: state must be ENABLED or DISABLED`.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import TextIO

from onevalue.cli.subcommand import json_text, printable, shortened
from onevalue.client.responses import Document
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, command_for, path_text
from onevalue.document.values import Value
from onevalue.store.crdt.registers import leaves

WARNING_LENGTH_MAX = 500

REPLACED_FLAGS_MAX = 10  # maximum number of warnings about flags that plain values have replaced


def warn_about_flags(
    value: Value, done: str, err: TextIO, response: Document | None = None, before: Value = None
) -> None:
    """Print warnings about the flags in a value.

    Args:
        done: the word for what succeeded despite the warnings, such as "written".
        response: the node's response to the write. Its warnings take precedence, because the node knows which consumers
            are configured.
    """
    reported = (response or {}).get("warnings")
    items = [*map(str, reported if isinstance(reported, list) else _mistakes(value, before))]
    items += islice(replaced_flags(before, value), REPLACED_FLAGS_MAX)
    err.writelines(f"onevalue: {done}, but {shortened(printable(item), WARNING_LENGTH_MAX)}\n" for item in items)


def _mistakes(value: Value, before: Value) -> Sequence[str]:
    if not isinstance(value, dict):
        return ()
    from onevalue.flags.checks import flag_warnings  # noqa: PLC0415  # slow, and not needed for scalars

    return flag_warnings(value, before=before)


def replaced_flags(before: Value, after: Value) -> Iterator[str]:
    found = differences(before, after)
    plain = {path: new for path, old, new in found if path and isinstance(old, dict) and new is not ABSENT}
    if not plain:
        return
    from onevalue.flags.export import export  # noqa: PLC0415  # as above
    from onevalue.flags.shapes import Kind  # noqa: PLC0415  # as above

    flags = export(before)
    for path, new in plain.items():
        old = flags.at(path)
        if old is not None and old.kind in {Kind.AUDIENCE, Kind.FLAGD}:
            lost = "audience" if old.kind is Kind.AUDIENCE else "variants and rules"
            quoted = shlex.quote(path_text(path))
            command = f"onevalue flag {quoted} {'on' if new is True else 'off'}"
            undo = f". `onevalue undo {quoted}` reverts that"
            yield f"a plain {json_text(new)} drops the {lost} of {path_text(path)}, unlike `{command}`{undo}"
            if old.kind is Kind.FLAGD and path[:-1] == ("flags",):
                yield "flagd's providers reject a --value-file that has a plain flag. Give them --flags-file"


def warn_about_missed_flags(
    keys: Mapping[Path, Value], before: Value, err: TextIO, for_s: float = 0.0, *, done: str = "written to"
) -> set[Path]:
    """Warn about keys such as `.sale` that were set although the flag is `.flags.sale`, and return their paths."""
    if not isinstance(before, dict):
        return set()
    flags = before.get("flags")
    if not isinstance(flags, dict):
        return set()
    from onevalue.flags.controls import switch  # noqa: PLC0415  # as above
    from onevalue.flags.export import export  # noqa: PLC0415  # as above
    from onevalue.flags.shapes import Kind  # noqa: PLC0415  # as above

    missed = set()
    for path, new in keys.items():
        name = path[0]
        beside = before.get(path[0])
        has_settings = isinstance(beside, dict) and not beside.keys() & {"defaultVariant", "enabled_for"}
        cleans_up = new is None and name in before  # undoing an earlier such mistake
        if name in flags and name != "flags" and not has_settings and not cleans_up:
            right: dict[Path, Value] = {("flags", *path): new}
            flag = export(before).at(("flags", *path))
            if flag is not None and flag.kind in {Kind.AUDIENCE, Kind.FLAGD} and not isinstance(new, dict | None):
                patch = switch(flag, on=new) if isinstance(new, bool) else {"defaultVariant": new}
                right = dict(leaves(patch, flag.path))
            command = command_for({key: json_text(value) for key, value in right.items()}, for_s)
            what = f"{path_text((name,))}, but flag {name} is unchanged. To change it: {command}"
            err.write(f"onevalue: {done} {printable(what)}\n")
            missed.add(path)
    return missed
