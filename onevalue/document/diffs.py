"""Compare and merge values, and show their differences in a few short lines however large they are.

`differences` walks the two trees. `within_lists`, `within_objects` and store/crdt/registers.py refine its result.
"""

import marshal
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import compress, repeat, zip_longest
from operator import eq, is_, is_not
from typing import Any, NamedTuple

from onevalue.common.errors import OneValueError
from onevalue.common.scheduling.work_budget import check_budget
from onevalue.common.text.wording import and_more
from onevalue.document.paths import ABSENT, Path, path_text
from onevalue.document.values import Value, canonical, is_same

VALUE_SHOWN_MAX = 80  # maximum number of characters of a value, or of a path, in the report of a conflict
DIFFERENCES_SHOWN_MAX = 5

REMEMBERED_LENGTH_MIN = 100
"""Dozens of steps of a write ask what it changes. For an object with this many fields, they share one comparison."""

LONG_RESULTS_KEPT = 3  # one for each pair that a write has: the visible, the permanent and the staged documents

_CONTEXT_LENGTH = 20
_BLOCK_LENGTH = 256  # elements of a long sequence that are compared at once

_recent_comparisons: deque[tuple[object, object, Mapping[str, object]]] = deque(maxlen=12)


class MergeConflictError(OneValueError):
    """The two sides of a three-way merge made different changes to the key at `path`."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"both sides changed {path_text(path)}")
        self.path = path


class Difference(NamedTuple):
    """A key whose value differs between two documents. The side that lacks the key is ABSENT."""

    path: Path
    old: Any
    new: Any

    @property
    def sides(self) -> dict[str, Value]:
        """The JSON fields "old" and "new", without an absent one."""
        return {side: value for side, value in (("old", self.old), ("new", self.new)) if value is not ABSENT}


def remembered_if_long[T](compare: Callable[[Any, Any], list[T]]) -> Callable[[Any, Any], Sequence[T]]:
    """Let the steps of a large write share one comparison of its two documents."""
    recent: deque[tuple[object, object, list[T]]] = deque(maxlen=LONG_RESULTS_KEPT)

    def remembering(old: Any, new: Any) -> Sequence[T]:
        for first, second, result in tuple(recent):
            if first is old and second is new:
                return result
        result = compare(old, new)
        if len(result) >= REMEMBERED_LENGTH_MIN:
            recent.append((old, new, result))
        return result

    return remembering


def differences(old: Any, new: Any, path: Path = ()) -> list[Difference]:
    """Return the deepest keys that differ, in the order of `differing_names`. Either value may be ABSENT.

    Lists are compared whole, because writes replace them whole. So is an object that exists on only one side.
    A large document must not be modified afterwards, because the result may be remembered.
    """
    if path:
        return _differences(old, new, path)
    return [*_differences_of_documents(old, new)]


@remembered_if_long
def _differences_of_documents(old: Any, new: Any) -> list[Difference]:
    return _differences(old, new, ())


def _differences(old: Any, new: Any, path: Path) -> list[Difference]:
    check_budget()
    if old is new or not (isinstance(old, dict) and isinstance(new, dict)):
        return [] if is_same(old, new) else [Difference(path, old, new)]
    found = []
    for name in differing_names(old, new):
        before, after = old.get(name, ABSENT), new.get(name, ABSENT)
        if isinstance(before, dict) or before == after:
            found += _differences(before, after, (*path, name))
        else:  # most keys of a large write; this is only faster
            found.append(Difference((*path, name), before, after))
    return found


def differing_names(one: dict[str, Any], other: dict[str, Any]) -> Mapping[str, object]:
    """Return the field names whose values may differ: those of `one` in its order, then those only in `other`.

    A large object must not be modified afterwards, because the result may be remembered.
    """
    if not (one and other):
        return one or other
    if len(one) < REMEMBERED_LENGTH_MIN:
        return _compare_fields(one, other)
    for first, second, names in tuple(_recent_comparisons):
        if (first is one and second is other) or (first is other and second is one):
            return names
    names = _compare_fields(one, other)
    if len(names) <= 1:  # then the result is the same in both directions
        _recent_comparisons.append((one, other, names))
    return names


def _compare_fields(one: dict[str, Any], other: dict[str, Any]) -> Mapping[str, object]:
    # A patch leaves most of a large document shared, and identity is the cheapest comparison.
    counterparts = map(other.get, one, repeat(ABSENT))
    is_replaced = map(is_not, one.values(), counterparts, strict=False)
    names: dict[str, None] = {}
    equal = []
    added_count = len(other) - len(one)
    for name in compress(one, is_replaced):
        names[name] = None
        if name not in other:
            added_count += 1
        elif one[name] == other[name]:
            equal.append(name)
    # `==` misses a change from 0 to false. One comparison of all those keys rules that out faster than one of each.
    if equal and _are_same([one[name] for name in equal], [other[name] for name in equal]):
        for name in equal:
            del names[name]
    if added_count:
        names |= dict.fromkeys(_added_names(one, other, added_count))
    return names


def _are_same(ones: list[Any], others: list[Any]) -> bool:
    match ones, others:
        case [dict(one)], [dict(other)] if any(map(is_, one.values(), other.values(), strict=False)):
            # During a rollout, a write makes two equal copies of its team's group. They share most of their flags.
            return not _compare_fields(one, other)
    return is_same(ones, others)


def _added_names(one: dict[str, Any], other: dict[str, Any], count: int) -> list[str]:
    """Return the `count` names that only `other` has. They are usually its last ones, so search from its end."""
    added = []
    for name in reversed(other):
        if name not in one:
            added.append(name)
            if len(added) == count:
                break
    return added[::-1]


def changed_paths(old: Value, new: Value) -> list[Path]:
    return [difference.path for difference in differences(old, new)]


def within_objects(found: Iterable[Difference]) -> list[Difference]:
    """Return each difference, followed by one for every key in an object that it adds, removes or replaces."""
    check_budget()
    result = []
    for difference in found:
        result.append(difference)
        path, old, new = difference
        if isinstance(old, dict):
            result += within_objects([Difference((*path, name), item, ABSENT) for name, item in old.items()])
        elif isinstance(new, dict):
            result += within_objects([Difference((*path, name), ABSENT, item) for name, item in new.items()])
    return result


def within_lists(found: Iterable[Difference]) -> Iterator[Difference]:
    """Replace each changed list by its changed elements. An insertion does not mark the later elements as changed."""
    for path, old, new in found:
        if not (isinstance(old, list) and isinstance(new, list)):
            yield Difference(path, old, new)
            continue
        one, other = ([marshal.dumps(item, 2) for item in side] for side in (old, new))  # fast, and 1 is not True
        start = common_prefix_length(one, other)
        end = common_prefix_length(one[start:][::-1], other[start:][::-1])
        pairs = zip_longest(old[start : len(old) - end], new[start : len(new) - end], fillvalue=ABSENT)
        for at, pair in enumerate(pairs, start):
            element = Difference((*path, str(at)), *pair)
            if isinstance(element.old, list) and isinstance(element.new, list):  # compared by marshal alone
                yield from within_lists([element])
            else:
                yield from within_lists(differences(element.old, element.new, element.path))


def merged(base: Value, ours: Value, theirs: Value, path: Path = ()) -> Value:
    """Three-way merge: return `ours` plus the changes from `base` to `theirs`.

    Objects merge field by field, and all other values atomically. To undo a write, use its result as `base`, the
    current value as `ours` and the value before the write as `theirs`.

    Raises:
        MergeConflictError: both sides changed the same key differently.
    """
    if is_same(theirs, base) or is_same(ours, theirs):
        return ours
    if is_same(ours, base):
        return theirs
    if not (isinstance(base, dict) and isinstance(ours, dict) and isinstance(theirs, dict)):
        raise MergeConflictError(path)
    result = {}
    for name in ours | theirs:
        item = merged(base.get(name, ABSENT), ours.get(name, ABSENT), theirs.get(name, ABSENT), (*path, name))
        if item is not ABSENT:
            result[name] = item
    return result


def first_difference[T](old: Sequence[T], new: Sequence[T]) -> int:
    """Return the first index at which two strings differ; 0 if one begins with the other."""
    length = common_prefix_length(old, new)
    return 0 if length == min(len(old), len(new)) else length


def common_prefix_length[T](one: Sequence[T], other: Sequence[T], are_same: Callable[[Any, Any], bool] = eq) -> int:
    """Return how many elements two sequences begin with alike. `are_same` compares both elements and slices."""
    length = min(len(one), len(other))
    start = 0
    for end in range(_BLOCK_LENGTH, length, _BLOCK_LENGTH):
        if not are_same(one[start:end], other[start:end]):
            break
        start = end
    return next((at for at in range(start, length) if not are_same(one[at], other[at])), length)


def json_excerpt(text: bytes, start: int, size_max: int) -> str:
    """Return short JSON whole, and of longer JSON the `size_max` bytes from `start`."""
    if len(text) <= size_max:
        return text.decode()
    end = start + size_max
    before = "…" if start else ""
    after = "…" if end < len(text) else ""
    return before + text[start:end].decode(errors="ignore") + after


def writer_at[T](path: Path, writers: Mapping[Path, T]) -> T | None:
    """Return the last of the writers whose key is at or above `path`."""
    return next((writer for key, writer in reversed([*writers.items()]) if path[: len(key)] == key), None)


def clipped(text: str, start: int = 0) -> str:
    """Return a short text whole, and of a long one the VALUE_SHOWN_MAX characters from `start`."""
    if len(text) <= VALUE_SHOWN_MAX:
        return text
    end = start + VALUE_SHOWN_MAX
    before = "..." if start > 0 else ""
    after = "..." if len(text) > end else ""
    return before + text[start:end] + after


def diff_lines(old: Value, new: Value, path: Path) -> list[str]:
    """Return a bounded diff of the values at `path`, with lines such as `.hosts.7: "a" -> "b"`."""
    found = [*within_lists(differences(old, new, path))]
    lines = []
    for key, *sides in found[:DIFFERENCES_SHOWN_MAX]:
        texts = ["nothing" if side is ABSENT else canonical(side).decode() for side in sides]
        start = max(0, first_difference(*texts) - _CONTEXT_LENGTH)
        lines.append(f"{clipped(path_text(key))}: {' -> '.join(clipped(text, start) for text in texts)}")
    if rest := and_more(len(found) - len(lines), "and {} more"):
        lines.append(rest)
    return lines


def changed_leaves(found: Iterable[Difference]) -> list[Difference]:
    """Return the changed keys. An object that is new or gone counts as its leaves."""
    return [change for change in within_objects(found) if not _is_whole_object(change.old, change.new)]


def _is_whole_object(old: object, new: object) -> bool:
    """Return whether a change adds or removes an object that has keys."""
    if old is not ABSENT and new is not ABSENT:
        return False
    present = new if old is ABSENT else old
    return isinstance(present, dict) and bool(present)
