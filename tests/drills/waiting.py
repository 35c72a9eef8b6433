"""Poll for a condition, with a timeout."""

import time
from collections.abc import Callable
from http.client import HTTPException

POLL_S = 0.05


class DrillError(Exception):
    """A condition timed out, so the drill cannot continue."""


def until(holds: Callable[[], object], within_s: float, what: str) -> float:
    """Wait until `holds()` is true; return the seconds.

    A missing or unexpected response counts as false.

    Raises:
        DrillError: on timeout. The message has `what` and the last result.
    """
    begun = time.monotonic()
    while True:
        last: object = None
        try:
            last = holds()
            if last:
                return time.monotonic() - begun
        except (OSError, HTTPException, ValueError, KeyError) as error:
            last = error
        if time.monotonic() - begun > within_s:
            raise DrillError(f"not within {within_s:g} s: {what} (last: {last!r})")
        time.sleep(POLL_S)
