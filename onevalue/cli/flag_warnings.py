"""Warn about invalid feature flags: nodes accept such a value, but programs cannot use it.

Example: `onevalue: written, but programs cannot use flag sale: state must be ENABLED or DISABLED`.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import TextIO

from onevalue.cli.subcommand import json_text, printable, shortened
from onevalue.client.responses import Document
from onevalue.document.paths import Path, command_for, path_text
from onevalue.document.values import Value

WARNING_LENGTH_MAX = 500

REPLACED_FLAGS_MAX = 10
"""Maximum number of warnings about flags that plain values have replaced."""


def warn_about_flags(
    value: Value, done: str, err: TextIO, response: Document | None = None, before: Value = None
) -> None:
    """Print warnings about the flags in a value.

    Args:
        done: the word for what succeeded despite the warnings, such as "written".
        response: the node's response to the write. Its warnings take precedence, because the node knows which consumers
            are configured.
        before: the previous value, if known.
    """
    reported = (response or {}).get("warnings")
    items = map(str, reported if isinstance(reported, list) else _mistakes(value))
    err.writelines(f"onevalue: {done}, but {shortened(printable(each), WARNING_LENGTH_MAX)}\n" for each in items)
    if isinstance(before, dict) and isinstance(flags := before.get("flags"), dict) and (plain := plain_flags(value)):
        err.writelines(f"onevalue: {done}, but {printable(each)}\n" for each in _replaced(flags, plain))


def _mistakes(value: Value) -> Sequence[str]:
    if not isinstance(value, dict):
        return ()
    from onevalue.document.flag_documents import flag_warnings  # noqa: PLC0415  # slow, and not needed for scalars

    return flag_warnings(value)


def plain_flags(value: Value) -> dict[str, Value]:
    """Return the entries of `flags` that are plain values, such as `false`, rather than objects."""
    flags = value.get("flags") if isinstance(value, dict) else None
    return {name: each for name, each in flags.items() if not isinstance(each, dict)} if isinstance(flags, dict) else {}


def _replaced(before: Mapping[str, Value], plain: Mapping[str, Value]) -> Iterator[str]:
    from onevalue.document.flag_documents import is_flag  # noqa: PLC0415  # as above
    from onevalue.document.flag_switch import switched  # noqa: PLC0415  # as above

    replaced = ((name, old, new) for name, new in plain.items() if is_flag(old := before.get(name)))
    for name, old, new in islice(replaced, REPLACED_FLAGS_MAX):
        right: dict[Path, Value] = {("flags", name): None if new is None else switched(old, new)}
        what = f"programs that read the value file reject the whole file while flag {name} is a plain {json_text(new)}"
        yield f"{what}, and keep their old flags. To fix it: {_set_command(right)}"


def warn_about_missed_flags(keys: Mapping[Path, Value], before: Value, err: TextIO, for_s: float = 0.0) -> set[Path]:
    """Warn about keys such as `.sale` that were set although the flag is `.flags.sale`, and return their paths.

    `before` is the previous value, and `for_s` the write's TTL.
    """
    if not isinstance(before, dict) or not isinstance(flags := before.get("flags"), dict):
        return set()
    from onevalue.document.flag_documents import is_flag  # noqa: PLC0415  # as above
    from onevalue.document.flag_switch import switch  # noqa: PLC0415  # as above

    missed = set()
    for path, new in keys.items():
        name, beside = path[0], before.get(path[0])
        has_settings = isinstance(beside, dict) and not is_flag(beside)  # settings named after the flag
        cleans_up = new is None and name in before  # undoing an earlier such mistake
        if name in flags and name != "flags" and not has_settings and not cleans_up:
            right: dict[Path, Value] = {("flags", *path): new}
            if path == (name,) and new is not None and is_flag(flag := flags[name]) and not is_flag(new):
                right = {("flags", name, field): setting for field, setting in switch(flag, new).items()}
            what = f"{path_text((name,))}, but flag {name} is unchanged. To change it: {_set_command(right, for_s)}"
            err.write(f"onevalue: written to {printable(what)}\n")
            missed.add(path)
    return missed


def _set_command(keys: Mapping[Path, Value], for_s: float = 0.0) -> str:
    return command_for({path: json_text(new) for path, new in keys.items()}, for_s)
