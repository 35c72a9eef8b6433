"""Find what a change of parts does that its writer has probably not meant.

Where programs would go on with the old value, or read another one than was typed, nothing is written. All else is
written, and standard error says what may be wrong.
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

ALIKE_MIN = 0.8
"""How much two names must be alike, from 0 to 1, if one may be the other misspelt."""


def reject_mistakes(assignments: Sequence[Assignment], value: Value) -> None:
    """Raise CommandError if an assignment would not do what it says. Nothing is written then."""
    for path, new, typed in assignments:
        old = find(value, path)
        if old is ABSENT and (meant := _existing(value, path)) is not None:
            what = f"{path_text(path)} is not there, but {path_text(meant)} is. To change that: {_line(meant, typed)}"
            raise CommandError(printable(what))
        if old is ABSENT and (bare := _without_operator(value, path)) != path:
            right = _applied(path[-1][-1:], find(value, bare), new)
            raise CommandError(f"a part is set with = alone: {_line(bare, typed if right is None else right)}")
        if isinstance(new, float) and (written := as_written(typed)) and not _is_number(old):
            text, number = _line(path, json_text(typed)), _line(path, written)
            raise CommandError(f"{typed} would be written as {written}. For the text: {text}, for the number: {number}")


def mistakes_in(assignments: Sequence[Assignment], value: Value, *, new_parts: bool) -> Iterator[str]:
    """Yield what may be wrong in what was written, to continue a sentence: parts of another kind, and misspelt names.

    Args:
        assignments: what was written.
        value: the value before.
        new_parts: name all parts that are new, as nobody has been shown them.
    """
    for path, new, typed in assignments:
        old = find(value, path)
        name = printable(path_text(path)) if path else "it"
        yield from _changed_kind(path, name, old, new, json_text(new) if typed.startswith(FILE_MARK) else typed)
        if (gone := _null_member(new, path)) is not None:
            yield f"{printable(path_text(gone))} is not there, as null removes a part"
        if old is ABSENT and new is not None and ((meant := _misspelt(value, path, typed)) or new_parts):
            yield f"{name} is new{meant}"


def _changed_kind(path: Path, name: str, old: object, new: Value, typed: str) -> Iterator[str]:
    """Yield what programs read now that expect a text, a version or a switch."""
    if isinstance(new, float) and (written := as_written(typed)) and _is_number(old):
        yield f"{name} is the number {written}. If {typed} is a version: {_line(path, json_text(typed))}"
    if isinstance(old, str) and _is_number(new):
        was = shortened(json_text(old))
        yield f"{name} was the text {was} and is a number now. For a text: {_line(path, json_text(typed))}"
    is_flag = path[:-1] == ("flags",) and isinstance(old, dict) and "variants" in old  # cautions.py says more of these
    if isinstance(old, dict | list) and not isinstance(new, dict | list | None) and not is_flag:
        was = "an object" if isinstance(old, dict) else "a list"
        yield f"{name} was {was}, and all that was in it is gone. To bring it back: onevalue undo"
    if isinstance(old, bool) and (isinstance(new, str) or _is_number(new)):
        kind = "a text now, which counts as true" if isinstance(new, str) else "a number now"
        word = str(new).lower()
        switch = SPELLINGS.get(word) or SWITCHES.get(word) or {"0": "false", "1": "true"}.get(word, json_text(old))
        yield f"{name} was {json_text(old)} and is {kind}. For a switch: {_line(path, switch)}"


def _line(path: Path, json: str, *, without: Path = ()) -> str:
    """Return the command that gives a part, or the whole value, this JSON, and removes another part."""
    removal = f" {shlex.quote(f'{path_text(without)}=null')}" if without else ""
    return f"{SET} {shlex.quote(f'{path_text(path)}={json}' if path else json)}{removal}"


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _null_member(value: object, path: Path) -> Path | None:
    """Return a member of an object, or of an object in it, that is null; None if there is none."""
    if not isinstance(value, dict):
        return None
    inner = (_null_member(each, (*path, name)) for name, each in value.items() if each is not None)
    own = ((*path, name) for name, each in value.items() if each is None)
    return next((each for each in (*own, *inner) if each is not None), None)


def _existing(value: Value, path: Path) -> Path | None:
    """Return the part that somebody means who writes its path in another way; None if there is none.

    A name may have dots, as `checkout.v2` has. A path may be a JSON pointer, or one of JSONPath.
    """
    return next((each for each in _readings(path) if each and find(value, each) is not ABSENT), None)


def _without_operator(value: Value, path: Path) -> Path:
    """Return the path that somebody means who writes `.a:=1`, `.a: 1` or `.a+=1`; else the same path."""
    bare = (*path[:-1], path[-1].rstrip(":+-"))
    return bare if path[-1].endswith(":") or find(value, bare) is not ABSENT else path


def _applied(operator: str, old: object, new: Value) -> str | None:
    """Return the JSON that `+=` and `-=` make of a number, and `+=` of a list; None for all else."""
    if operator == "+" and isinstance(old, list):
        return json_text([*old, new])
    if operator in {"+", "-"} and _is_number(old) and _is_number(new):
        return json_text(old + new if operator == "+" else old - new)  # type: ignore[operator]  # both are numbers
    return None


def _readings(path: Path) -> Iterator[Path]:
    for start, end in combinations(range(len(path) + 1), 2):
        if end - start > 1:
            yield (*path[:start], ".".join(path[start:end]), *path[end:])
    if path[0] == "$":
        yield path[1:]
    if "/" in path[0]:
        yield (*path[0].strip("/").split("/"), *path[1:])


def _misspelt(value: Value, path: Path, typed: str) -> str:
    """Return ". If you mean .checkout: ..." where a name looks like one that is there; "" for all others."""
    if (found := _alike(value, path)) is None:
        return ""
    meant, wrong = found
    return f". If you mean {printable(path_text(meant))}: {_line(meant, typed, without=wrong)}"


def _alike(value: Value, path: Path) -> tuple[Path, Path] | None:
    """Return the path with a name that is there in place of one that looks like it, and the path up to that one."""
    from difflib import get_close_matches  # noqa: PLC0415  # few parts are new

    for count, name in enumerate(path):
        holder = find(value, path[:count])
        if not isinstance(holder, dict):
            return None
        if name not in holder:
            small = {each.lower(): each for each in holder}
            close = get_close_matches(name.lower(), small, 1, ALIKE_MIN)
            return ((*path[:count], small[close[0]], *path[count + 1 :]), path[: count + 1]) if close else None
    return None


def part_meant(value: Value, path: Path) -> Path | None:
    """Return the part that is there, and that somebody means who writes this path; None if none looks like it."""
    found, _ = _alike(value, path) or (path, path)
    return _existing(value, path) or (None if find(value, found) is ABSENT else found)
