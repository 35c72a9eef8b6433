"""Detect likely mistakes in assignments.

An assignment is rejected if programs would keep reading the old value, or would read something other than what was
typed. Other suspicious assignments are written, with a warning on stderr.
"""

import shlex
from collections.abc import Iterator, Sequence
from itertools import combinations

from onevalue.cli.assignments import Assignment
from onevalue.cli.subcommand import CommandError, json_text, printable, shortened
from onevalue.cli.value_arguments import FILE_MARK, SET
from onevalue.document.non_json_literals import SPELLINGS, SWITCHES, as_written
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import Value

SIMILARITY_MIN = 0.8
"""Similarity, from 0 to 1, above which a name counts as a misspelling of another."""


def reject_mistakes(assignments: Sequence[Assignment], value: Value) -> None:
    """Raise CommandError if an assignment would not do what it appears to."""
    for path, new, typed in assignments:
        old = find(value, path)
        if old is ABSENT and (meant := _existing(value, path)) is not None:
            what = f"{path_text(path)} does not exist. To set {path_text(meant)}: {_set_command(meant, typed)}"
            raise CommandError(printable(what))
        if old is ABSENT and (bare := _without_operator(value, path)) != path:
            right = _applied(path[-1][-1:], find(value, bare), new)
            raise CommandError(f"only = is supported: {_set_command(bare, typed if right is None else right)}")
        if isinstance(new, float) and (written := as_written(typed)) and not _is_number(old):
            text, number = _set_command(path, json_text(typed)), _set_command(path, written)
            raise CommandError(f"{typed} would be written as {written}. For a string: {text}, for a number: {number}")


def mistakes_in(assignments: Sequence[Assignment], value: Value, *, new_keys: bool) -> Iterator[str]:
    """Yield warning clauses about completed assignments: changed types and misspelt names.

    Args:
        assignments: what was written.
        value: the previous value.
        new_keys: also report every new key, because the user has not been shown a diff.
    """
    for path, new, typed in assignments:
        old = find(value, path)
        name = printable(path_text(path)) if path else "it"
        yield from _type_warnings(path, name, old, new, json_text(new) if typed.startswith(FILE_MARK) else typed)
        if (gone := _null_field(new, path)) is not None:
            yield f"{printable(path_text(gone))} does not exist, because null removes a key"
        if old is ABSENT and new is not None and ((meant := _misspelt(value, path, typed)) or new_keys):
            yield f"{name} is new{meant}"


def _type_warnings(path: Path, name: str, old: object, new: Value, typed: str) -> Iterator[str]:
    """Yield warnings for programs that expect a string, a version or a boolean."""
    if isinstance(new, float) and (written := as_written(typed)) and _is_number(old):
        yield f"{name} is the number {written}. If {typed} is a version: {_set_command(path, json_text(typed))}"
    if isinstance(old, str) and _is_number(new):
        was = shortened(json_text(old))
        yield f"{name} changed from the string {was} to a number. For a string: {_set_command(path, json_text(typed))}"
    is_flag = path[:-1] == ("flags",) and isinstance(old, dict) and "variants" in old  # see flag_warnings.py
    if isinstance(old, dict | list) and not isinstance(new, dict | list | None) and not is_flag:
        was = "an object" if isinstance(old, dict) else "a list"
        yield f"{name} was {was}, and its contents were replaced. To restore them: onevalue undo"
    if isinstance(old, bool) and (isinstance(new, str) or _is_number(new)):
        kind = "now a string, which counts as true" if isinstance(new, str) else "now a number"
        word = str(new).lower()
        switch = SPELLINGS.get(word) or SWITCHES.get(word) or {"0": "false", "1": "true"}.get(word, json_text(old))
        yield f"{name} was {json_text(old)} and is {kind}. For a boolean: {_set_command(path, switch)}"


def _set_command(path: Path, json: str, *, without: Path = ()) -> str:
    """Return the command that sets a key to the given JSON, and removes the key at the path `without`, if given."""
    removal = f" {shlex.quote(f'{path_text(without)}=null')}" if without else ""
    return f"{SET} {shlex.quote(f'{path_text(path)}={json}' if path else json)}{removal}"


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _null_field(value: object, path: Path) -> Path | None:
    """Return the path of a null field in nested objects, or None."""
    if not isinstance(value, dict):
        return None
    inner = (_null_field(each, (*path, name)) for name, each in value.items() if each is not None)
    own = ((*path, name) for name, each in value.items() if each is None)
    return next((each for each in (*own, *inner) if each is not None), None)


def _existing(value: Value, path: Path) -> Path | None:
    """Return the existing key that `path` denotes in another notation, or None.

    Covers names with dots (`checkout.v2`), JSON Pointer and JSONPath.
    """
    return next((each for each in _interpretations(path) if each and find(value, each) is not ABSENT), None)


def _without_operator(value: Value, path: Path) -> Path:
    """Strip a trailing operator from the path, as in `.a:=1`, `.a: 1` or `.a+=1`."""
    bare = (*path[:-1], path[-1].rstrip(":+-"))
    return bare if path[-1].endswith(":") or find(value, bare) is not ABSENT else path


def _applied(operator: str, old: object, new: Value) -> str | None:
    """Evaluate `+=` or `-=` on a number, or `+=` on a list, and return the result as JSON; None for other operands."""
    if operator == "+" and isinstance(old, list):
        return json_text([*old, new])
    if operator in {"+", "-"} and _is_number(old) and _is_number(new):
        return json_text(old + new if operator == "+" else old - new)  # type: ignore[operator]  # both are numbers
    return None


def _interpretations(path: Path) -> Iterator[Path]:
    for start, end in combinations(range(len(path) + 1), 2):
        if end - start > 1:
            yield (*path[:start], ".".join(path[start:end]), *path[end:])
    if path[0] == "$":
        yield path[1:]
    if "/" in path[0]:
        yield (*path[0].strip("/").split("/"), *path[1:])


def _misspelt(value: Value, path: Path, typed: str) -> str:
    """Return a suggestion if the path resembles an existing key, or ""."""
    if (found := _closest(value, path)) is None:
        return ""
    meant, wrong = found
    return f". If you meant {printable(path_text(meant))}: {_set_command(meant, typed, without=wrong)}"


def _closest(value: Value, path: Path) -> tuple[Path, Path] | None:
    """Correct the first unknown name in a path. Return the corrected path, and the original cut off after that name."""
    from difflib import get_close_matches  # noqa: PLC0415  # new keys are rare

    for count, name in enumerate(path):
        parent = find(value, path[:count])
        if not isinstance(parent, dict):
            return None
        if name not in parent:
            small = {each.lower(): each for each in parent}
            close = get_close_matches(name.lower(), small, 1, SIMILARITY_MIN)
            return ((*path[:count], small[close[0]], *path[count + 1 :]), path[: count + 1]) if close else None
    return None


def key_meant(value: Value, path: Path) -> Path | None:
    """Return the existing key that `path` probably means, or None."""
    found, _ = _closest(value, path) or (path, path)
    return _existing(value, path) or (None if find(value, found) is ABSENT else found)
