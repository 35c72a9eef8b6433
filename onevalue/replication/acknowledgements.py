"""Write acknowledgements (`?ack=`): wait until other members have a write on disk.

A member confirms a write when its durable state contains it. A member that lags or does not respond is retried until
the client's deadline.

The same mechanism finds out whether a write has spread (hand_offs.py). For that, a member's memory is enough.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from itertools import islice

from onevalue.common.errors import BusyError
from onevalue.common.types import Generation, Rng
from onevalue.replication.peers import Contact
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.crdt.merging import contains, is_intact
from onevalue.store.state import State

CONFIRMATIONS_MAX = 256
"""The most writes that may await confirmation at once. Further writes get status 503.

As many again may wait to spread. Further ones are handed off at once.
"""

PARALLEL_MAX = 16  # the most members that are queried concurrently
SPARE = 1  # extra members to query, so that a single slow one does not delay a write
PAUSE_S = 0.2  # the pause before retrying a member that did not confirm
SPREAD_PAUSE_S = 0.025  # the same if a write waits to spread. The member is probably fetching it


@dataclass(frozen=True, slots=True)
class Quorum:
    """The nodes that must acknowledge a write before the client gets its response.

    Attributes:
        by_all: all alive members must acknowledge, even if they are more than `nodes`.
    """

    nodes: int
    by_all: bool
    timeout_s: float


@dataclass(frozen=True, slots=True)
class Confirmed:
    """The outcome of waiting for confirmations.

    Attributes:
        superseded_by: a state in which a concurrent write overwrote some of the write's keys, if any.
        winner: a state of the same generation that beat the whole write, if any. The write then disappears everywhere.
    """

    held: int
    needed: int
    superseded_by: State | None
    winner: State | None


class PendingAcks:
    """The local writes that await confirmation. `writer` is this node's id in causal contexts."""

    def __init__(self, rng: Rng, writer: str) -> None:
        self._writer = writer
        self._rng = rng
        self._waiting: list[_Waiting] = []
        self._queried: dict[str, Generation] = {}  # requests in flight, with the generation that we announced
        self._not_before: dict[str, float] = {}  # when each member may be retried

    @property
    def full(self) -> bool:
        """Whether the limit on writes awaiting confirmation has been reached."""
        return sum(waiting.needs_disk for waiting in self._waiting) >= CONFIRMATIONS_MAX

    @property
    def deadline(self) -> float | None:
        """The time of the next timeout or retry; None if nothing is pending."""
        return min([*(waiting.until for waiting in self._waiting), *self._not_before.values()], default=None)

    def begin(
        self,
        state: State,
        needed: int,
        names: Sequence[str] | None,
        until: float,
        current: State,
        done: Callable[[Confirmed], None],
        here: int,
        *,
        writer: str | None = None,
        stored_at: Collection[str] = (),
    ) -> None:
        """Wait until enough nodes have a state on disk, another value wins, or the deadline passes.

        Args:
            needed: how many nodes must acknowledge it, including this one; at least 1.
            done: called once with the result. It must not raise.
            here: 1 if this node has the state on disk, else 0.
            writer: the id of the node that accepted the write, if that may be another one.
            stored_at: other nodes that are known to have the state on disk.

        Raises:
            BusyError: CONFIRMATIONS_MAX writes are already waiting. `done` is not called.
        """
        if self.full:
            raise BusyError(f"{CONFIRMATIONS_MAX} writes are already waiting for confirmation")
        counted = None if names is None else dict.fromkeys(names)
        waiting = _Waiting(state, writer or self._writer, needed, counted, until, done, here)
        waiting.held = dict.fromkeys(filter(waiting.counts, stored_at))
        self._add(waiting, current)

    def begin_spread(
        self, state: State, needed: int, until: float, current: State, done: Callable[[Confirmed], None]
    ) -> None:
        """Like `begin`, but count the nodes that have the state in memory. If there is no room, call `done` at once."""
        waiting = _Waiting(state, self._writer, needed, None, until, done, 1, needs_disk=False)
        if sum(not other.needs_disk for other in self._waiting) >= CONFIRMATIONS_MAX:
            done(waiting.result())
        else:
            self._add(waiting, current)

    def _add(self, waiting: _Waiting, current: State) -> None:
        waiting.update(current)
        self._waiting.append(waiting)
        self._finish()

    def state_changed(self, current: State) -> None:
        for waiting in self._waiting:
            waiting.update(current)
        self._finish()

    def choose_targets(self, idle: Sequence[Contact], announced: Generation, now: float) -> list[Contact]:
        """Choose which `idle` members to ask for confirmation now. `announced` is the generation in the request."""
        self._not_before = {name: at for name, at in self._not_before.items() if at > now and self._waiting}
        wanted = max((waiting.missing() for waiting in self._waiting), default=0)
        room = min(PARALLEL_MAX, wanted + SPARE) - len(self._queried)
        if wanted <= 0 or room <= 0:
            return []
        start = self._rng.randrange(len(idle)) if idle else 0  # spread the load over the members
        useful = (c for span in (idle[start:], idle[:start]) for c in span if self._helps(c.name))
        chosen = list(islice(useful, room))
        for contact in chosen:
            self._queried[contact.name] = announced
        return chosen

    def needs_disk_of(self, name: str) -> bool:
        """Return whether a write waits for this member's disk."""
        return any(waiting.needs_disk and waiting.counts(name) for waiting in self._waiting)

    def holds(self, message: SyncMessage, state_in: Callable[[SyncMessage], State | None]) -> None:
        """Record that a member has the state in its response. `state_in` looks that state up, which may be costly."""
        counting = [waiting for waiting in self._waiting if waiting.counts(message.name)]
        known = state_in(message) if counting else None
        for waiting in counting:
            if (message.durable or not waiting.needs_disk) and waiting.is_in(message, known):
                waiting.held[message.name] = None
        self._finish()

    def ended(self, name: str, now: float) -> None:
        """Record the end of an exchange. If the member failed to confirm a pending write, delay its next retry."""
        announced = self._queried.pop(name, None)
        if announced is None:
            return
        unconfirmed = [each for each in self._waiting if each.counts(name) and each.state.generation <= announced]
        if unconfirmed:
            is_for_disk = all(waiting.needs_disk for waiting in unconfirmed)
            self._not_before[name] = now + (PAUSE_S if is_for_disk else SPREAD_PAUSE_S)

    def expire(self, now: float) -> None:
        """End the waits that have timed out, each with its partial result."""
        self._end([waiting for waiting in self._waiting if now >= waiting.until])

    def _finish(self) -> None:
        self._end([waiting for waiting in self._waiting if waiting.is_over])

    def _end(self, over: Sequence[_Waiting]) -> None:
        self._waiting = [waiting for waiting in self._waiting if waiting not in over]
        for waiting in over:
            waiting.done(waiting.result())

    def _helps(self, name: str) -> bool:
        return name not in self._not_before and any(waiting.counts(name) for waiting in self._waiting)


@dataclass(eq=False)
class _Waiting:
    """One local write that is waiting for other nodes to confirm it. See `PendingAcks.begin` for the arguments."""

    state: State
    writer: str
    needed: int
    names: dict[str, None] | None
    until: float
    done: Callable[[Confirmed], None]
    here: int
    needs_disk: bool = True
    held: dict[str, None] = field(default_factory=dict)
    superseded_by: State | None = None
    winner: State | None = None

    def missing(self) -> int:
        return self.needed - self.here - len(self.held)

    @property
    def is_over(self) -> bool:
        """Whether enough nodes have confirmed the write, or another value has won."""
        return self.winner is not None or self.missing() <= 0

    def counts(self, name: str) -> bool:
        """Return whether this member's confirmation would count towards the required number."""
        return name not in self.held and (self.names is None or name in self.names)

    def is_in(self, message: SyncMessage, known: State | None) -> bool:
        """Return whether the state that a member reported contains the write.

        `known` is the full state, if available.
        """
        if known is not None:
            return contains(known, self.state, self.writer)
        # Strict clusters send no digest. For them, a higher generation counts.
        return message.tag == self.state.tag or (not message.digest and message.generation > self.state.generation)

    def update(self, current: State) -> None:
        if self.state < current and not is_intact(self.state, self.writer, current):
            if current.generation == self.state.generation:
                self.winner = current
            else:
                self.superseded_by = current

    def result(self) -> Confirmed:
        return Confirmed(self.here + len(self.held), self.needed, self.superseded_by, self.winner)
