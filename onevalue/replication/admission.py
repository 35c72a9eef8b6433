"""Admission control: reject states with an implausibly high generation.

`Store.merge` accepts any generation, so one bad message with the maximum would freeze the value: no write could exceed
it. These limits apply before the merge (docs/internals/crdt.md).
"""

from onevalue.common.types import GENERATION_MAX, Generation

GENERATION_LEAP_MAX = 2**32  # the maximum amount by which a pushed state's generation can exceed ours

PULLED_GENERATION_MAX = GENERATION_MAX - GENERATION_LEAP_MAX
"""The highest generation accepted in a state that this node requested. It leaves room for 2**32 more writes."""


def refuse_pushed(generation: Generation, ours: Generation) -> str | None:
    """Return why an unsolicited state is rejected; None if it may be merged."""
    if not 0 <= generation <= GENERATION_MAX:
        return f"generation {generation} is not between 0 and {GENERATION_MAX}"
    if generation > ours + GENERATION_LEAP_MAX:
        return f"generation {generation} is more than {GENERATION_LEAP_MAX} ahead of ours"
    return None


def refuse_pulled(generation: Generation) -> str | None:
    """Return why a state that we requested is rejected; None if it may be merged."""
    if generation > PULLED_GENERATION_MAX:
        return f"generation {generation} would leave no room for writes"
    return None
