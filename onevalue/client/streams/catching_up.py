"""When a program moves its stream because of what its standby (standby.py) has shown. This does no I/O.

A program can take a state whole only if that has all of its writes. Otherwise a node must merge the two, for which the
program presents its cursor there. And a program that has left its own node behind must be counted somewhere else.
"""

from collections.abc import Callable, Mapping
from math import inf
from typing import NamedTuple

from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.held_state import Held, has_all_writes
from onevalue.common.scheduling.backoff import Backoff
from onevalue.common.types import Rng

MERGE_AFTER_S = (0.2, 8.0)
"""How long the nodes have to merge concurrent writes themselves. Each move doubles it, up to the second figure."""

CALM_AFTER_S = 20.0  # without a move, after which that time starts again
LEAVE_AFTER_S = 1.0  # for a node that sends nothing


class _Missed(NamedTuple):
    """A node's state that has writes which the program lacks."""

    url: str
    state: Held
    since_s: float


class CatchUp:
    def __init__(self, follower: StateFollower, rng: Rng, seconds: Callable[[], float], head_start_s: float) -> None:
        self._head_start_s = head_start_s
        self._follower = follower
        self._rng = rng
        self._seconds = seconds
        self._backoff = Backoff(*MERGE_AFTER_S)
        self._moved_s = -inf
        self._missed: _Missed | None = None
        self._node_state: Held | None = None
        self._leave_s = inf

    @property
    def due_s(self) -> float:
        """When to move."""
        if self._missed is None:
            return max(self._leave_s, self._moved_s + self._backoff.delay_s)
        return max(self._missed.since_s + self._head_start_s, self._moved_s) + max(
            MERGE_AFTER_S[0], self._backoff.delay_s
        )

    @property
    def merging_url(self) -> str | None:
        """The node that has writes which the program lacks, if any."""
        return self._missed.url if self._missed else None

    def review(self, states: Mapping[str, Held | None]) -> None:
        """Call this whenever the program's state or one of its nodes' may have changed. `states` are by URL."""
        now_s = self._seconds()
        if now_s > self._moved_s + CALM_AFTER_S:
            self._backoff.reset()
        if self._missed is None or not self.lacks(self._missed.state):
            missed = (_Missed(url, state, now_s) for url, state in states.items() if state and self.lacks(state))
            self._missed = next(missed, None)
        follower = self._follower
        if not follower.is_ahead:
            self._leave_s = inf
        elif self._leave_s == inf or follower.node_state is not self._node_state:
            self._leave_s = now_s + LEAVE_AFTER_S + self._rng.uniform(0.0, follower.spread_s)
        self._node_state = follower.node_state

    def lacks(self, state: Held) -> bool:
        held = self._follower.held
        if held is None or held.reading.tag == state.reading.tag:
            return False
        return not has_all_writes(held, state)

    def note_attempt(self) -> None:
        """Record a move, whether or not it has succeeded. The next `review` finds what is still missing."""
        self._moved_s = self._seconds()
        self._backoff.failed()
        self._missed = None
