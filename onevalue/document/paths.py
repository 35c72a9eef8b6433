"""Read, change, compare and merge parts of a JSON value.

A part has a path, the names that lead to it. People write `.flags.checkout`, programs the JSON pointer
`/flags/checkout`; both are the path `("flags", "checkout")`.
"""

import json
import re
from collections.abc import Iterator, Mapping
from math import ceil
from shlex import quote
from typing import Any, Final, TypeAlias

from onevalue.common.errors import OneValueError
from onevalue.document.values import Value, canonical, is_same

Path: TypeAlias = tuple[str, ...]
"""Names of members, or indices of elements as texts, from the outermost in."""

ABSENT: Final[Any] = object()
"""Stands for the value of a key that does not exist, since null is a value."""

_Object: TypeAlias = dict[str, Value]

_STEP = re.compile(r'\.(?:([^\s."=\[\]]+)|("(?:[^"\\]|\\.)*"))')
_INDEX = re.compile(r"0|[1-9][0-9]{0,8}")


class PartError(OneValueError):
    """A value has no such part, or a path or pointer is written wrongly."""


class MergeConflictError(OneValueError):
    """Two sides changed the same part in different ways.

    Attributes:
        path: the part.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(f"both changed {path_text(path)}")
        self.path = path


def take_path(text: str) -> tuple[Path, str]:
    """Return the path that `text` begins with, and the rest: `.a.b=1` is `("a", "b")` and `=1`.

    A name with a dot or a space stands in quotes, as in JSON: `.flags."new checkout"`. A dot alone is the whole value.
    """
    names, end = [], 0
    while found := _STEP.match(text, end):
        try:
            names.append(found[1] if found[2] is None else str(json.loads(found[2])))
        except json.JSONDecodeError:
            break
        end = found.end()
    return tuple(names), text[end:].removeprefix(".") if not names else text[end:]


def path_of(text: str) -> Path:
    """Return the path that is written as `.flags.checkout`.

    Raises:
        PartError: `text` is no path.
    """
    path, rest = take_path(text)
    if rest or not text.startswith("."):
        raise PartError(f'{text!r} is no path. Write it as .flags.checkout, and names with dots as .flags."a.b"')
    return path


def path_text(path: Path) -> str:
    """Return a path as people write it. `path_of` reads it back."""
    plain = (name if _STEP.fullmatch(f".{name}") and not name.startswith('"') else _quoted(name) for name in path)
    return "".join(f".{name}" for name in plain) or "."


def command_for(texts: Mapping[Path, str], for_s: float = 0.0) -> str:
    """Return the command that sets keys to these JSON strings, perhaps with a TTL. An empty string removes a key."""
    words = (quote(f"{path_text(path)}={text or 'null'}" if path else text or "null") for path, text in texts.items())
    return f"onevalue set {' '.join(words)}" + (f" --for {ceil(for_s)}s" if for_s else "")


def path_of_pointer(text: str) -> Path:
    """Return the path of a JSON pointer (RFC 6901): `/a~1b` is the member `a/b`, and an empty text is the whole value.

    Raises:
        PartError: `text` is no JSON pointer.
    """
    if (text and not text.startswith("/")) or re.search("~(?![01])", text):
        raise PartError(f"{text!r} is no JSON pointer. It begins with a slash, as /flags/checkout does")
    return tuple(name.replace("~1", "/").replace("~0", "~") for name in text.split("/")[1:])


def find(value: Value, path: Path, default: Any = ABSENT) -> Any:
    """Return what is at `path`, or `default`. Unlike `registers.value_at`, this also descends into lists."""
    for name in path:
        match value:
            case dict() if name in value:
                value = value[name]
            case list() if _INDEX.fullmatch(name) and int(name) < len(value):
                value = value[int(name)]
            case _:
                return default
    return value


def part_of(value: Value, path: Path) -> Value:
    """Return what is at `path`. Raise PartError, which names the first missing step, if there is nothing."""
    found: Value = find(value, path)
    if found is ABSENT:
        end = next(end for end in range(1, len(path) + 1) if find(value, path[:end]) is ABSENT)
        raise PartError(f"the value has no {path_text(path[:end])}")
    return found


def with_part(value: Value, path: Path, part: Value) -> Value:
    """Return the value with another part at `path`, which may also be a new member of an object.

    Raises:
        PartError: there is no such part.
    """
    if not path:
        return part
    name, rest = path[0], path[1:]
    if rest or not isinstance(value, dict):
        part = with_part(part_of(value, (name,)), rest, part)
    match value:
        case dict():
            return {**value, name: part}
        case list():
            return [*value[: int(name)], part, *value[int(name) + 1 :]]
        case _:
            raise AssertionError("part_of refuses a name in what has no members")


def with_part_of(value: Value, path: Path, other: Value) -> Value:
    """Return the value with the part at `path` as another value has it; without it, if that has none."""
    part: Value = find(other, path)
    if part is ABSENT:
        return patched(value, patch_at(path, None))
    if not path:
        return part
    above = value if isinstance(find(value, path[:-1]), dict) else with_part_of(value, path[:-1], other)
    return with_part(above, path, part)


def with_json(value: Value, path: Path, text: bytes) -> Value:
    """Return the value with the part of this JSON text at `path`; without the part if the text is empty."""
    if not text:
        return patched(value, patch_at(path, None)) if path else value
    return with_part_of(value, path, patch_at(path, json.loads(text)))


def patch_at(path: Path, value: Value) -> Value:
    """Return the merge patch that sets the part at `path`; with None as the value it removes the part."""
    for name in reversed(path):
        value = {name: value}
    return value


def patched(value: Value, patch: Value) -> Value:
    """Return the value after a JSON merge patch (RFC 7396): a member that is null in the patch is removed."""
    if not isinstance(patch, dict):
        return patch
    result = dict(value) if isinstance(value, dict) else {}
    for name, change in patch.items():
        if change is None:
            result.pop(name, None)
        else:
            result[name] = patched(result.get(name), change)
    return result


def merged(base: Value, ours: Value, theirs: Value) -> Value:
    """Return `ours` with all that changed from `base` to `theirs`.

    Objects are merged member by member; everything else is changed whole. To undo a write, merge what stood before it
    into the current value, with what the write made of it as the base.

    Raises:
        MergeConflictError: both sides changed the same part, and not to the same.
    """
    return _merged({"": base}, {"": ours}, {"": theirs}, ())[""]


def text_at(path: Path, value: Value) -> bytes | None:
    """Return the JSON of a part of a value; None if there is no such part."""
    found = find(value, path)
    return None if found is ABSENT else canonical(found)


def changed_paths(old: Value, new: Value) -> Iterator[Path]:
    """Yield where two values differ: the parts that a write can set, so a list is one part."""
    return (path for path, _ in differences(old, new, in_lists=False))


def _merged(base: _Object, ours: _Object, theirs: _Object, path: Path) -> _Object:
    result: _Object = {}
    for name in dict.fromkeys([*ours, *theirs]):
        was, here, there = (canonical(side[name]) if name in side else None for side in (base, ours, theirs))
        inner = base.get(name), ours.get(name), theirs.get(name)
        if there == was or here == there:  # noqa: PLR1714  # it reads as it is said
            result |= {name: ours[name]} if name in ours else {}
        elif here == was:
            result |= {name: theirs[name]} if name in theirs else {}
        else:
            match inner:
                case dict() as old, dict() as mine, dict() as other:
                    result[name] = _merged(old, mine, other, (*path, name))
                case _:
                    raise MergeConflictError((*path, name)[1:])  # the first name is that of the whole value
    return result


def _quoted(name: str) -> str:
    return json.dumps(name, ensure_ascii=False)


def differences(
    old: Value, new: Value, path: Path = (), *, in_lists: bool = True
) -> Iterator[tuple[Path, dict[str, Value]]]:
    """Yield the smallest parts that differ: the path, and what is there as "old" and as "new", if it is there.

    An element that was inserted into a list does not make the others differ. Without `in_lists`, lists differ as a
    whole.
    """
    match old, new:
        case _ if old is new:  # a patch leaves most of a large document shared
            pass
        case dict(), dict():
            for name in dict.fromkeys([*old, *new]):
                if name in old and name in new:
                    yield from differences(old[name], new[name], (*path, name), in_lists=in_lists)
                else:
                    yield (*path, name), {"old": old[name]} if name in old else {"new": new[name]}
        case list(), list() if in_lists:
            yield from differences(*_without_equal_ends(old, new), path)
        case _ if not is_same(old, new):
            yield path, {"old": old, "new": new}


def _without_equal_ends(one: list[Value], other: list[Value]) -> tuple[_Object, _Object]:
    """Return the elements of both lists by index, without the equal ones at the start and at the end."""
    texts = [*map(repr, one)], [*map(repr, other)]  # quick, and 1 is not True
    length = min(len(one), len(other))
    start = next((at for at in range(length) if texts[0][at] != texts[1][at]), length)
    end = next((at for at in range(length - start) if texts[0][-1 - at] != texts[1][-1 - at]), length - start)
    first, second = ({str(index): side[index] for index in range(start, len(side) - end)} for side in (one, other))
    return first, second
