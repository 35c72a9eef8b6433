"""Admission: refuse states whose generation is absurdly high.

`Store.merge` keeps the larger of two states, whatever their generations are. So one bad message with the largest
generation would freeze the value: no write could go above it. These limits stand in front of `merge`
(docs/crdt.md).
"""

from onevalue.common.types import Generation
from onevalue.store.state import GENERATION_MAX

GENERATION_LEAP_MAX = 2**32
"""Largest distance of a pushed state's generation above ours."""

PULLED_GENERATION_MAX = GENERATION_MAX - GENERATION_LEAP_MAX
"""Largest generation of a state that we asked for. At least 2**32 writes are possible above it."""


def refuse_pushed(generation: Generation, ours: Generation) -> str | None:
    """Return why a state that was sent unasked is refused; None if it may be merged."""
    if not 0 <= generation <= GENERATION_MAX:
        return f"generation {generation} is not from 0 to {GENERATION_MAX}"
    if generation > ours + GENERATION_LEAP_MAX:
        return f"generation {generation} is more than {GENERATION_LEAP_MAX} ahead of ours"
    return None


def refuse_pulled(generation: Generation) -> str | None:
    """Return why a state that we asked a member for is refused; None if it may be merged."""
    if generation > PULLED_GENERATION_MAX:
        return f"generation {generation} would leave no room for writes"
    return None
