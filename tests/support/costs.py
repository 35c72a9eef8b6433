"""Measure work in a way that does not depend on the machine's speed."""

import sys
from collections import Counter, defaultdict
from collections.abc import Callable
from types import CodeType

_TOOL = sys.monitoring.PROFILER_ID
_EVENTS = sys.monitoring.events


def calls(function: Callable[[], object]) -> int:
    """Return how many Python calls a function makes. Each step of a generator counts as one."""
    return _counts_of(function, _EVENTS.PY_START, _EVENTS.PY_RESUME).total()


def work(function: Callable[[], object]) -> int:
    """Like `calls`, but each round of a loop counts too."""
    return work_by_function(function).total()


def work_by_function(function: Callable[[], object]) -> Counter[str]:
    """Like `work`, by the qualified name of each function that runs."""
    return _counts_of(function, _EVENTS.PY_START, _EVENTS.PY_RESUME, _EVENTS.JUMP)


def _counts_of(function: Callable[[], object], *events: int) -> Counter[str]:
    counts: defaultdict[str, int] = defaultdict(int)

    def count(code: CodeType, *_offsets: int) -> None:
        counts[code.co_qualname] += 1

    sys.monitoring.use_tool_id(_TOOL, "costs")
    try:
        for event in events:
            sys.monitoring.register_callback(_TOOL, event, count)
        sys.monitoring.set_events(_TOOL, sum(events))
        function()
    finally:
        sys.monitoring.free_tool_id(_TOOL)
    return Counter(counts)
