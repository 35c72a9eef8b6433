"""When a program that is ahead of its own node opens a new stream there. This does no I/O.

The program merges its two streams itself, so no write waits for this. But only a node that knows the program's cursor
can report the keys that it keeps, and end the overrides that it has from elsewhere.
"""

from collections.abc import Callable
from typing import NamedTuple

from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.held_state import Held, has_all_writes
from onevalue.common.types import Rng

CATCH_UP_S = 1.0  # how long a node that responds has to fetch the program's writes
INTERVAL_MIN_S = 30.0  # between two such streams. In a partition, each write of the standby puts the program ahead


class _Lead(NamedTuple):
    """A state of the program that its node lacks. If the node still does at `due_s`, the program reconnects."""

    state: Held
    due_s: float


class CatchUp:
    def __init__(self, follower: StateFollower, rng: Rng, seconds: Callable[[], float]) -> None:
        self._follower = follower
        self._rng = rng
        self._seconds = seconds
        self._lead: _Lead | None = None
        self._earliest_s = seconds()

    @property
    def due_s(self) -> float | None:
        return None if self._lead is None else self._lead.due_s

    def review(self) -> None:
        """Call this after each data from the program's own node. A node that has stalled thus gets no connection."""
        follower = self._follower
        held = follower.held
        node_state = follower.node_state
        if not follower.is_ahead or held is None or node_state is None:
            self._lead = None
        elif follower.cannot_merge:
            self._lead = _Lead(held, self._seconds())
        elif self._lead is None or has_all_writes(node_state, self._lead.state):
            begins_s = max(self._seconds() + CATCH_UP_S, self._earliest_s)
            self._lead = _Lead(held, begins_s + self._rng.uniform(0.0, follower.spread_s))

    def note_attempt(self) -> None:
        """Record a reconnection, whether or not it has succeeded."""
        self._lead = None
        self._earliest_s = self._seconds() + INTERVAL_MIN_S
