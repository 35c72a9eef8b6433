"""Compare and sort the names of an audience. Thousands of flags may name one segment, so they share large results.

Sets are recognized by identity, since telling that two are equal takes as long as comparing them.
"""

from collections import deque

from onevalue.common.scheduling.work_budget import check_budget

REMEMBERED_NAMES_MIN = 50  # fewer names take as long to compare as to look up
RESULTS_KEPT = 16

_Names = frozenset[str]

_recent_differences: deque[tuple[_Names, _Names, _Names]] = deque(maxlen=RESULTS_KEPT)
_recent_orders: deque[tuple[_Names, tuple[str, ...]]] = deque(maxlen=RESULTS_KEPT)


def without(names: _Names, others: _Names) -> _Names:
    if len(names) < REMEMBERED_NAMES_MIN:
        return names - others
    check_budget()
    if len(others) < REMEMBERED_NAMES_MIN and names.isdisjoint(others):  # a flag's own list, beside its segment
        return names
    for first, second, rest in tuple(_recent_differences):
        if first is names and second is others:
            return rest
    rest = frozenset() if names is others else names - others
    _recent_differences.append((names, others, rest))
    return rest


def in_order(names: _Names) -> tuple[str, ...]:
    if len(names) < REMEMBERED_NAMES_MIN:
        return tuple(sorted(names))
    check_budget()
    for known, ordered in tuple(_recent_orders):
        if known is names:
            return ordered
    ordered = tuple(sorted(names))
    _recent_orders.append((names, ordered))
    return ordered
