"""Count TTLs down on this host's monotonic clock. Expiry may be late, but never early.

A timer is the TTL of one write, and its remainder is the time that it has left. A host knows up to three upper bounds
on a remainder: the full TTL when it first sees the timer, the remainder saved before a restart, and the remainder that
a peer reports. The smallest bound wins, so a host that joins or restarts does not prolong a TTL.
"""

import hashlib
import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from math import ceil

from onevalue.common.errors import RemoteProtocolError
from onevalue.store.crdt.causal_parser import seconds_from_json
from onevalue.store.crdt.stamps import Timer
from onevalue.store.state import context_of
from onevalue.store.store import Store

Remainders = Mapping[str, float]  # the remaining seconds of timers, by `timer_id`

ENDED_MAX = 256
"""Maximum number of ended timers that keep counting down, in case an undo recreates them. The oldest are dropped."""


class Countdown:
    """Tracks the deadline of each TTL timer in the store's current state.

    Args:
        saved: the remaining times that were saved before the restart (see `encoded`); "" if the journal is new, or
            was last written by 0.2 or earlier.

    Attributes:
        on_change: called when `due` may have changed. It must not write.
    """

    def __init__(self, store: Store, seconds: Callable[[], float], wall_clock: Callable[[], float], saved: str) -> None:
        self.on_change: Callable[[], None] = lambda: None
        self._store = store
        self._seconds = seconds
        self._wall_clock = wall_clock
        self._due: dict[Timer, float] = {}
        self._others: dict[str, float] = {}  # the deadlines of timers that the state does not have, by id
        with suppress(ValueError, RemoteProtocolError):  # nothing saved, or damaged
            self._others = {
                name: seconds() + left_s for name, left_s in remainders_from_json(json.loads(saved)).items()
            }
        self._track()
        store.observe(lambda _: self._track())
        store.observe_explanations(lambda _: self._track())  # a merge of equal values changes only the context
        if not saved:
            # A journal of 0.2 has TTLs without remainders, so only the wall clock can tell how much time is left.
            self.shorten({timer_id(timer): max(0.0, timer.until - wall_clock()) for timer in self._due})

    @property
    def due(self) -> Mapping[Timer, float]:
        """The deadline of each timer, on the monotonic clock."""
        return self._due

    def remaining_s(self, timer: Timer) -> float:
        """Return the seconds until a timer's deadline, even if it ended early. An unknown timer has its full TTL."""
        due = self._due[timer] if timer in self._due else self._others.get(timer_id(timer))
        return timer.for_s if due is None else max(0.0, due - self._seconds())

    def until(self, timer: Timer) -> float:
        """Return what this host's wall clock will show when a timer is due."""
        return self._wall_clock() + self.remaining_s(timer)

    def remainders(self) -> Remainders:
        """Return the remaining seconds of the timers that expire soonest, to send to a peer."""
        return {timer_id(timer): self._rounded_up_s(due) for timer, due in self._due.items()}

    def encoded(self) -> str:
        """Return the remaining seconds of all timers as JSON, for the journal."""
        deadlines = self._others | {timer_id(timer): due for timer, due in self._due.items()}
        return json.dumps({name: self._rounded_up_s(due) for name, due in deadlines.items()})

    def shorten(self, remainders: Remainders) -> None:
        """Adopt each given remaining time that is shorter than this host's own. Unknown timers are ignored."""
        now = self._seconds()
        bounds = {timer: now + remainders[name] for timer in self._due if (name := timer_id(timer)) in remainders}
        if earlier := {timer: due for timer, due in bounds.items() if due < self._due[timer]}:
            self._due |= earlier
            self.on_change()

    def expect(self, remainders: Remainders) -> None:
        """Remember the remaining times of timers that the next write will add."""
        now = self._seconds()
        expected = [(name, now + max(0.0, left_s)) for name, left_s in remainders.items()]
        self._others = dict([*self._others.items(), *expected][-max(ENDED_MAX, len(expected)) :])

    def _rounded_up_s(self, due: float) -> float:
        return ceil(max(0.0, due - self._seconds()) * 1000) / 1000

    def _track(self) -> None:
        now = self._seconds()
        timers = context_of(self._store.current).timers
        if timers.keys() == self._due.keys():
            return
        for timer in sorted(timers.keys() - self._due.keys()):
            self._due[timer] = self._others.pop(timer_id(timer), now + timer.for_s)
        ended = [(timer_id(timer), self._due.pop(timer)) for timer in sorted(self._due.keys() - timers.keys())]
        self._others = dict([*self._others.items(), *ended][-ENDED_MAX:])
        self.on_change()


def timer_id(timer: Timer) -> str:
    """Return 16 hex digits that identify a timer in messages. The writer's name could be too long to send."""
    return hashlib.sha256(f"{timer.generation} {timer.writer} {timer.for_s:.3f}".encode()).hexdigest()[:16]


def remainders_from_json(obj: object) -> Remainders:
    """Validate timers' remaining times from a peer or the journal. Raise RemoteProtocolError if they are malformed."""
    if not isinstance(obj, dict):
        raise RemoteProtocolError("the remainders of TTLs must be an object")
    return {name: seconds_from_json(seconds) for name, seconds in obj.items()}
