"""Make work follow the change, not the size of the document.

A stored document is never modified. A write copies the objects on the path to its key, and shares all others with the
previous version. `differences` skips shared objects by identity, so comparing two versions costs only what changed.
`Incremental` uses that to derive a result, such as the JSON or the export, from that of an earlier version.
"""

from collections.abc import Callable
from itertools import repeat
from operator import is_

from onevalue.common.scheduling.work_budget import has_budget
from onevalue.document.diffs import differing_names
from onevalue.document.values import Value, is_same

VERSIONS_KEPT = 8
"""A state has up to four documents: visible, permanent, rolled out, and whole. A write needs those of two states."""

TRIALS_KEPT = 3
"""Previews and dry runs keep their results apart. Otherwise a reader could evict those that a kill switch needs."""


def shared(new: Value, old: Value) -> Value:
    """Return a value equal to `new` that reuses the unchanged parts of `old`. Call this for a parsed document.

    The result is `new` itself if that already shares them.
    """
    if new is old:
        return old
    if not (isinstance(new, dict) and isinstance(old, dict)):
        return old if is_same(new, old) else new
    changed = differing_names(old, new)
    result = dict(old)
    for name in changed:
        if name not in new:
            del result[name]
        elif name in old:
            result[name] = shared(new[name], old[name])
        else:
            result[name] = new[name]
    for candidate in (old, new):
        if len(candidate) == len(result) == _count_shared(result, candidate):
            return candidate
    return result


class Incremental[T]:
    """A function of a document that remembers its last results, and derives the next from the most similar one.

    Pass only documents that nobody modifies afterwards. Any thread may call it.

    Args:
        compute: takes a document and the result for an earlier one, or None. Its result must not depend on the latter.
        is_costly: whether a result is worth remembering.
    """

    def __init__(
        self,
        compute: Callable[[Value, T | None], T],
        is_costly: Callable[[T], bool] = lambda _: True,
        kept: int = VERSIONS_KEPT,
    ) -> None:
        self._compute = compute
        self._is_costly = is_costly
        self._kept = kept
        self._recent: tuple[tuple[Value, T], ...] = ()  # the newest first
        self._trials: tuple[tuple[Value, T], ...] = ()  # likewise, of the calls within a budget

    def __call__(self, document: Value) -> T:
        recent = self._recent + self._trials if has_budget() else self._recent
        for earlier, result in recent:
            if earlier is document:
                return result
        before = None
        if recent:
            _, before = max(recent, key=lambda entry: _likeness(entry[0], document))
        result = self._compute(document, before)
        if not self._is_costly(result):
            return result
        if has_budget():
            self._trials = ((document, result), *self._trials[: TRIALS_KEPT - 1])
        else:
            self._recent = ((document, result), *recent[: self._kept - 1])
        return result


def _likeness(one: Value, other: Value) -> tuple[bool, int]:
    if not (isinstance(one, dict) and isinstance(other, dict)):
        return False, -1
    return one.keys() == other.keys(), _count_shared(other, one)


def _count_shared(one: dict[str, Value], other: dict[str, Value]) -> int:
    counterparts = map(other.get, one, repeat(other))  # no field is `other` itself
    return sum(map(is_, one.values(), counterparts, strict=False))
