"""Confirmations: wait until other members hold a write on their disks, for writers that ask for it with `?ack=`.

A member confirms a write when the state on its disk contains that write. A member that holds less, or does not answer,
is asked again until the writer's time is up.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import islice

from onevalue.common.errors import BusyError
from onevalue.common.types import Generation, Rng
from onevalue.replication.peers import Contact
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.crdt.merging import contains, stands
from onevalue.store.state import State

CONFIRMATIONS_MAX = 256
"""Writes that may wait for confirmations at the same time."""

PARALLEL_MAX = 16
"""Members that are asked at the same time."""

SPARE = 1
"""Members that are asked beyond those that are needed, so that one slow member does not hold up a write."""

PAUSE_S = 0.2
"""Pause before a member that did not confirm is asked again."""


@dataclass(frozen=True, slots=True)
class Confirmed:
    """Result of a wait.

    Attributes:
        held: number of nodes that have the write on their disks.
        needed: number of nodes that were asked for.
        superseded_by: a state in which a part of the write has lost against another one; None if there is none.
        winner: another value of the same generation that won against the whole write; None if there is none. The
            written value disappears from all nodes then.
    """

    held: int
    needed: int
    superseded_by: State | None
    winner: State | None


class PendingAcks:
    """The writes of this node that wait for confirmations.

    Args:
        rng: whom to ask first.
        writer: how pasts name this node.
    """

    def __init__(self, rng: Rng, writer: str) -> None:
        self._writer = writer
        self._rng = rng
        self._waiting: list[_Waiting] = []
        self._asked: dict[str, Generation] = {}  # members that are being asked, with the generation we announced
        self._not_before: dict[str, float] = {}  # time to ask a member again

    @property
    def full(self) -> bool:
        """True if no more writes may wait now."""
        return len(self._waiting) >= CONFIRMATIONS_MAX

    @property
    def deadline(self) -> float | None:
        """When a writer's time is up or a member may be asked again, in seconds of `now`; None if nothing waits."""
        return min([*(each.until for each in self._waiting), *self._not_before.values()], default=None)

    def begin(
        self,
        state: State,
        needed: int,
        names: Sequence[str] | None,
        until: float,
        current: State,
        done: Callable[[Confirmed], None],
        here: int,
    ) -> None:
        """Wait until enough nodes hold a state, until another value wins, or until the time is up.

        Args:
            state: the state that this node wrote.
            needed: number of nodes that are to hold the state, this node included; 1 or more.
            names: names of the members that count; None if all members count.
            until: time to give up, in seconds of `now`.
            current: the state that this node holds now.
            done: called once with the result. It must not raise.
            here: 1 if this node has the state on its disk, else 0.

        Raises:
            BusyError: CONFIRMATIONS_MAX writes wait already. `done` is not called.
        """
        if self.full:
            raise BusyError(f"{CONFIRMATIONS_MAX} writes wait for confirmation already")
        counted = None if names is None else dict.fromkeys(names)
        waiting = _Waiting(state, self._writer, needed, counted, until, done, here)
        waiting.sees(current)
        self._waiting.append(waiting)
        self._finish()

    def holds_now(self, current: State) -> None:
        """Note that this node holds `current` now."""
        for waiting in self._waiting:
            waiting.sees(current)
        self._finish()

    def whom_to_ask(self, idle: Sequence[Contact], announced: Generation, now: float) -> list[Contact]:
        """Return the members to ask now, out of those that are `idle`. They will hear the generation `announced`."""
        self._not_before = {name: at for name, at in self._not_before.items() if at > now and self._waiting}
        wanted = max((waiting.missing() for waiting in self._waiting), default=0)
        room = min(PARALLEL_MAX, wanted + SPARE) - len(self._asked)
        if wanted <= 0 or room <= 0:
            return []
        start = self._rng.randrange(len(idle)) if idle else 0  # so that not the same members are asked each time
        useful = (c for part in (idle[start:], idle[:start]) for c in part if self._helps(c.name))
        chosen = list(islice(useful, room))
        for contact in chosen:
            self._asked[contact.name] = announced
        return chosen

    def holds(self, name: str, told: SyncMessage, current: State) -> None:
        """Note that a member has the state that it has told on its disk. `current` is the state of this node."""
        known = current if told.digest == current.digest else told.state
        for waiting in self._waiting:
            if waiting.counts(name) and waiting.is_in(told, known):
                waiting.held[name] = None
        self._finish()

    def ended(self, name: str, now: float) -> None:
        """Note that an exchange is over. A member that could have confirmed a write, and did not, gets a pause."""
        announced = self._asked.pop(name, None)
        if announced is None:
            return
        if any(each.counts(name) and each.state.generation <= announced for each in self._waiting):
            self._not_before[name] = now + PAUSE_S

    def expire(self, now: float) -> None:
        """End the waits whose time is up, each with the result so far."""
        self._end([waiting for waiting in self._waiting if now >= waiting.until])

    def _finish(self) -> None:
        self._end([waiting for waiting in self._waiting if waiting.is_over])

    def _end(self, over: "Sequence[_Waiting]") -> None:
        self._waiting = [waiting for waiting in self._waiting if waiting not in over]
        for waiting in over:
            waiting.done(waiting.result())

    def _helps(self, name: str) -> bool:
        return name not in self._not_before and any(waiting.counts(name) for waiting in self._waiting)


@dataclass(eq=False)
class _Waiting:
    """One write that waits. See the arguments of `PendingAcks` and `PendingAcks.begin`."""

    state: State
    writer: str
    needed: int
    names: dict[str, None] | None
    until: float
    done: Callable[[Confirmed], None]
    here: int
    held: dict[str, None] = field(default_factory=dict)
    superseded_by: State | None = None
    winner: State | None = None

    def missing(self) -> int:
        """Return how many more nodes must confirm the write."""
        return self.needed - self.here - len(self.held)

    @property
    def is_over(self) -> bool:
        """True if enough nodes have confirmed the write, or another value has won."""
        return self.winner is not None or self.missing() <= 0

    def counts(self, name: str) -> bool:
        """Return whether a confirmation by this member would count."""
        return name not in self.held and (self.names is None or name in self.names)

    def is_in(self, told: SyncMessage, known: State | None) -> bool:
        """Return whether the state that a member has told contains the write. `known` is that state, if it is known."""
        if known is not None:
            return contains(known, self.state, self.writer)
        # The members of an older version, and of a strict cluster, tell no digest. There a larger state counts.
        return told.tag == self.state.tag or (not told.digest and told.generation > self.state.generation)

    def sees(self, current: State) -> None:
        """Note that this node holds `current` now."""
        if self.state < current and not stands(self.state, self.writer, current):
            if current.generation == self.state.generation:
                self.winner = current
            else:
                self.superseded_by = current

    def result(self) -> Confirmed:
        """Return the result so far."""
        return Confirmed(self.here + len(self.held), self.needed, self.superseded_by, self.winner)
