"""The store holds the one value of this node: it merges states, and tells its observers of each change.

`merge` makes one state of two (merging.py). So nodes that saw the same states hold the same value, even if some were
lost, repeated or reordered on the way (docs/crdt.md). Writes of this node's clients wait
at the writer (writer.py) until they are durable, and are merged then as all others.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Self

from onevalue.common.signals import OnError, Signal, reraise
from onevalue.store.crdt.merging import merge
from onevalue.store.state import State, with_context


class Source(Enum):
    """How a state came to this node."""

    SET = "set"
    """A client wrote it here."""

    NOTIFY = "notify"
    """Another node pushed it over HTTP: in its anti-entropy round, or as the original program does."""

    EVENT = "event"
    """A rumour, sent by gossip."""

    ANTI_ENTROPY = "anti-entropy"
    """The answer to an anti-entropy round of this node."""

    VOTE = "vote"
    """The voters of a strict cluster have decided it, and this node has asked them or was one of them."""

    JOIN = "join"
    """Learnt while this node did not take writes yet."""

    COPY = "copy"
    """It was in a data folder that was a copy, and the cluster had another value. Only the history has such states."""


@dataclass(frozen=True, slots=True)
class Change:
    """A change of `Store.current`.

    Attributes:
        old: the state before.
        new: the larger state that follows.
        source: how the news came.
        got: the state that came.
    """

    old: State
    new: State
    source: Source
    got: State

    @property
    def is_merge(self) -> bool:
        """Whether `new` was made of two, as each side had changes that the other one lacked."""
        return self.new != self.got


@dataclass(frozen=True, slots=True)
class Condition:
    """A demand on the state that a write replaces (RFC 9110, 13.1).

    Attributes:
        match: the tag of the state must be one of these; None permits any state (`If-Match`).
        none_match: the tag must be none of these (`If-None-Match`).
        no_state: there must be no state. There always is one, so the write is refused (`If-None-Match: *`).
    """

    match: tuple[str, ...] | None = None
    none_match: tuple[str, ...] = ()
    no_state: bool = False

    @classmethod
    def of(cls, tag: str) -> Self:
        """Demand the state with this tag."""
        return cls((tag,))

    def refusal(self, state: State) -> str | None:
        """Return why a write must not replace `state`, as a clause; None if it may."""
        if self.no_state:
            return "there is always a value"
        if self.match is not None and state.tag not in self.match:
            return f"the state is {state.tag}, not {' or '.join(self.match) or 'one that a write may name'}"
        return f"the state is {state.tag}" if state.tag in self.none_match else None


Observer = Callable[[Change], None]


class Store:
    """The one value of this node, shared by all services.

    Args:
        initial: the state to begin with: that of the journal, or the configured value at generation 0.
        host: name of this node.
        start: some characters that tell this start of the node from others. A node that lost its disk may use a
            generation twice.
        on_error: receives the exception of a failing observer.

    Attributes:
        host: the same. A stage names the hosts whose programs read the new value.
        start: the same.
        on_error: the same.
        writer: name of this node and this start, for the pasts of its writes.
    """

    def __init__(self, initial: State, host: str = "", start: str = "", on_error: OnError = reraise) -> None:
        self.host, self.start, self.on_error = host, start, on_error
        self.writer = writer_of(host, start)
        self._current = with_context(initial)
        self._here = self._current.on(host)
        self._changed: Signal[[Change]] = Signal(on_error)
        self._explained: Signal[[State]] = Signal(on_error)
        self._merging: Signal[[State, State]] = Signal(on_error)

    @property
    def current(self) -> State:
        """The newest state, the same on all nodes. `here` is for programs that read the value."""
        return self._current

    @property
    def here(self) -> State:
        """The state as programs on this host read it. It differs from `current` only while that has a stage."""
        return self._here

    def observe(self, observer: Observer) -> Callable[[], None]:
        """Call `observer` at each change of `current`, in order; return a function that ends this.

        An observer must not write or merge before it returns.
        """
        return self._changed.connect(observer)

    def observe_explanations(self, observer: Callable[[State], None]) -> None:
        """Call `observer` with `current` when more has become known of it: author, message, past."""
        self._explained.connect(observer)

    def observe_merges(self, observer: Callable[[State, State], None]) -> None:
        """Call `observer` with `current` and the other state before every merge, even one that changes nothing."""
        self._merging.connect(observer)

    def merge(self, state: State, source: Source) -> bool:
        """Go on with the state that follows from `current` and this one; return whether that is a larger one.

        All nodes must come to the same state, in whatever order states reach them. So there is no bound here on how far
        the generation may leap; replication/admission.py has one for states that are pushed.
        """
        old = self._current
        self._merging.send(old, state)
        new = merge(old, state)
        if new == old:
            self._explain(new, state)
            return False
        self._set_current(new)
        self._changed.send(Change(old, new, source, state))
        return True

    def _explain(self, new: State, state: State) -> None:
        """Complete the current state with its causal context, and the author and message that an event omitted."""
        current = self._current
        new = current.changed(context=new.context)
        # Identical concurrent writes have one tag, so only origin and time show that this is the same write.
        if state == current and (not current.time or (state.origin, state.time) == (current.origin, current.time)):
            author, message = current.author or state.author, current.message or state.message
            new = new.changed(origin=state.origin, time=state.time, author=author, message=message)
        if (new.author, new.message, new.context) != (current.author, current.message, current.context):
            self._set_current(new)
            self._explained.send(new)

    def _set_current(self, state: State) -> None:
        self._current, self._here = state, state.on(self.host)


def writer_of(host: str, start: str) -> str:
    """Return the name by which pasts know a node since one of its starts."""
    return f"{host}~{start}" if start else host
