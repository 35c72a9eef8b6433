"""Fetching: get a state of which this node knows only the tag, because the value is too large for an event.

Or it knows the value and not the past, because it lacks the base of the event (bases.py). Where calls need an HTTP
port, and nobody tells the past in time, the value counts without one.

The node asks one member at a time: first the members that announced the state, then random ones. Any exchange of
statements will do, because a member with a newer state answers with the whole of it. All nodes that hear an
announcement at once start at different random times, so that they do not all call its sender in the same moment.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf

from onevalue.common.types import Generation, Rng
from onevalue.replication.peers import Contact
from onevalue.store.state import State, generation_of
from onevalue.store.store import Source

SPACING_S = 0.002
"""The first question waits for a random time of up to this much for each member of the cluster. So the sender of an
announcement gets about 500 questions a second.
"""

WAIT_MAX_S = 1.0
"""Longest wait before the first question."""

REORDER_S = 0.1
"""Extra wait before fetching the state of a patch whose base is missing. The base is usually still in transit."""

PATIENCE_S = 5.0
"""Seconds after the first question until a value counts without its past. Otherwise one lost event would freeze a node
whose calls a firewall stops.
"""

LATE_S = 1.0
"""Seconds after which it is clear that this node has stood still, perhaps with its whole host. Answers may have come
meanwhile, and nobody has read them yet. So patience begins anew: without the past, changes of this node may be lost.
"""

PAUSE_S = 0.25
"""Pause before the next member is asked."""

ATTEMPTS_MAX = 12
"""Members that are asked for one state. After that, anti-entropy brings the state."""

GIVE_UP_S = 30.0
"""After ATTEMPTS_MAX members did not have a state, new announcements of it are ignored for this long. A member that
holds the state notices in anti-entropy that this node lacks it, and sends it.
"""

HOLDERS_MAX = 8
"""Members that are remembered as holders of a state, to be asked first."""


@dataclass(slots=True)
class _Wanted:
    """A state to fetch.

    Attributes:
        source: how this node heard of the state.
        holders: names of the members to ask first.
        next_at: time of the next question.
        attempts: number of members that were asked.
        value: the state without its past, if that is known.
        until: when that counts.
    """

    tag: str
    generation: Generation
    source: Source
    holders: list[str]
    next_at: float
    attempts: int = 0
    value: State | None = None
    until: float = inf

    def add(self, holders: Sequence[str]) -> None:
        """Ask the first of these members too, if there is room for it."""
        if len(self.holders) < HOLDERS_MAX:
            self.holders += [name for name in holders[:1] if name not in self.holders]


@dataclass(frozen=True, slots=True)
class Missed:
    """A newer state that this node has heard of and has not got.

    Attributes:
        generation: of the state.
        holder: name of a member that has announced it.
        since_s: when this node first heard of such a state, in seconds of `now`.
    """

    generation: Generation
    holder: str
    since_s: float


class Fetcher:
    """The newest state that this node has heard of and does not hold.

    Attributes:
        missed: the same, also after all attempts to get it have failed; None if this node has the newest state.
    """

    def __init__(self, rng: Rng) -> None:
        self.missed: Missed | None = None
        self._rng = rng
        self._wanted: _Wanted | None = None
        self._rival: _Wanted | None = None  # another state of the same generation: only the values tell which one wins
        self._asked: str | None = None  # name of the member that is being asked
        self._compared = ""  # tag of the last state that was fetched; it may have lost against ours
        self._given_up = ""  # tag of the last state that no member had
        self._given_up_until = 0.0

    @property
    def deadline(self) -> float | None:
        """When to ask the next member or to call `overdue`, in seconds of `now`; None if nothing is due."""
        if self._wanted is None:
            return None
        deadline = min(self._wanted.until, inf if self._asked is not None else self._wanted.next_at)
        return None if deadline == inf else deadline

    def heard(
        self,
        tag: str,
        holders: Sequence[str],
        source: Source,
        current: State,
        members: int,
        now: float,
        value: State | None = None,
        *,
        at_once: bool = False,
        has_patch: bool = False,
    ) -> bool:
        """Fetch the state `tag`, which these members hold. Return False if it is known, or older than another one.

        Args:
            tag: tag of the state.
            holders: names of members that hold the state.
            source: how this node heard of the state.
            current: the state that this node holds.
            members: number of members in the cluster.
            now: seconds.
            value: the state without its past, if only that is missing.
            at_once: few nodes lack the state, so that none has to wait for the others.
            has_patch: a patch for the state is kept, so that no fetch is needed if its base arrives.
        """
        generation = generation_of(tag)
        if generation < current.generation or tag in {current.tag, self._compared}:
            return False
        if tag == self._given_up and now < self._given_up_until:
            return False
        for known in (self._wanted, self._rival):
            if known is not None and known.tag == tag:
                known.add(holders)
                return False
        if self._wanted is not None and generation < self._wanted.generation:
            return False
        wait_s = 0.0 if at_once else self._rng.uniform(0.0, min(WAIT_MAX_S, SPACING_S * members))
        if has_patch:
            wait_s += REORDER_S
            if self._wanted is not None:  # a stream of patches must not postpone the fetch of their base indefinitely
                wait_s = min(wait_s, self._wanted.next_at - now)
        first = list(dict.fromkeys(name for name in holders if name))
        until = inf if value is None else now + wait_s + PATIENCE_S
        news = _Wanted(tag, generation, source, first, now + wait_s, value=value, until=until)
        if self._wanted is not None and generation == self._wanted.generation:
            self._rival = news
        else:
            self._wanted, self._rival = news, None
        if generation > current.generation and first:
            self.missed = Missed(generation, first[0], now if self.missed is None else self.missed.since_s)
        return True

    def holds_now(self, current: State) -> None:
        """Note that this node holds `current` now, and drop what is not newer."""
        if self.missed is not None and self.missed.generation <= current.generation:
            self.missed = None
        for _ in range(2):  # the rival takes the place of the first, and may be old as well
            if self._wanted is not None and _is_over(self._wanted, current):
                self._wanted, self._rival = self._rival, None

    def overdue(self, now: float) -> State | None:
        """Return the value whose past has not come in time, and want it no more; None if there is none."""
        if self._wanted is None or now < self._wanted.until:
            return None
        if now > self._wanted.until + LATE_S:
            self._wanted.until = now + PATIENCE_S
            return None
        value, self._wanted, self._rival = self._wanted.value, self._rival, None
        return value

    def whom_to_ask(self, idle: Sequence[Contact], now: float) -> tuple[Contact, Source] | None:
        """Return the member to ask now, out of those that are `idle`, and how this node heard of the state."""
        wanted = self._wanted
        if wanted is None or self._asked is not None or now < wanted.next_at:
            return None
        if wanted.attempts >= ATTEMPTS_MAX:
            self._given_up, self._given_up_until = wanted.tag, now + GIVE_UP_S
            self._wanted, self._rival = self._rival, None
            return self.whom_to_ask(idle, now)
        wanted.attempts += 1
        wanted.next_at = now + PAUSE_S
        contact = self._choose(wanted, idle)
        if contact is None:
            return None
        self._asked = contact.name
        return contact, wanted.source

    def ended(self, name: str, tag: str | None, now: float) -> None:
        """Note that an exchange with a member is over. The member holds the state `tag`; None if it did not answer."""
        if name != self._asked:
            return
        self._asked = None
        wanted = self._wanted
        if wanted is not None and tag == wanted.tag:  # fetched, and compared with our state
            self._compared = wanted.tag
            self._wanted, self._rival = self._rival, None
        elif wanted is not None:
            wanted.next_at = now + PAUSE_S

    def _choose(self, wanted: _Wanted, idle: Sequence[Contact]) -> Contact | None:
        while wanted.holders:
            name = wanted.holders.pop(0)
            for contact in idle:
                if contact.name == name:
                    return contact
        return self._rng.sample(idle, 1)[0] if idle else None


def _is_over(wanted: _Wanted, current: State) -> bool:
    return wanted.generation < current.generation or wanted.tag == current.tag
