"""Measure work in a way that does not depend on the machine's speed."""

import sys
from collections.abc import Callable


def calls(function: Callable[[], object]) -> int:
    """Return how many Python calls a function makes. Each step of a generator counts as one."""
    events: list[str] = []
    previous = sys.getprofile()
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        function()
    finally:
        sys.setprofile(previous)
    return events.count("call")
