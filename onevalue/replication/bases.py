"""Bases: an event has no room for the past of its state, so it names a state that the others know, its base.

Who holds the base, or has got it lately, derives the past from the two values. Everybody else asks the sender.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import field, replace

from onevalue.common.errors import RemoteProtocolError
from onevalue.lib.frozen import frozen
from onevalue.store.causal import CausalContext, Stamp, Temporary, context_from_json, seconds_from_json
from onevalue.store.json_parts import Path
from onevalue.store.json_values import Value, canonical
from onevalue.store.merging import apply_write, leads_to
from onevalue.store.state import State
from onevalue.store.store import writer_of

KNOWN_MAX = 8
"""States that a node remembers as bases: some MB at most."""


@frozen
class Basis:
    """What an event says of the past of its state.

    Attributes:
        on: the digest of the base; "" if the past does not follow from one, so that others must ask.
        start: see Store.
        also: marks of this node that do not follow from the two values.
        at: the time of its mark, if that is not the time of the state.
        for_s: seconds after which its changes go back by themselves; 0 if they stay.
    """

    on: str
    start: str
    also: Mapping[Path, Stamp] = field(default_factory=dict)
    at: float | None = None
    for_s: float = 0.0


class Bases:
    """The states on which events may build, at one node.

    Args:
        host: name of the node.
        start: see Store.
        current: the state that it holds.
    """

    def __init__(self, host: str, start: str, current: State) -> None:
        self._start = start
        self._writer = writer_of(host, start)
        self._shared = current  # the newest state that others have from this node, or it from them
        self._known: deque[State] = deque(maxlen=KNOWN_MAX)  # digests take time, so they are made when an event comes
        self.note(current)

    def note(self, *states: State) -> None:
        """Remember these states."""
        for state in states:
            if state.context is not None and state is not (self._known[-1] if self._known else None):
                self._known.append(state)

    def share(self, current: State) -> None:
        """Note that others have all that led to this state."""
        self._shared = current

    @property
    def shared(self) -> State:
        """The base of this node's next event."""
        return self._shared

    def base_of(self, basis: Basis) -> State | None:
        """Return the base that an event names; None if this node does not know it."""
        return next((each for each in self._known if each.digest == basis.on), None) if basis.on else None

    def has_led_to(self, current: State, write: State) -> bool:
        """Return whether a write of this node is part of a state."""
        return leads_to(write, self._writer, current)

    def basis_of(self, state: State) -> Basis | None:
        """Return what the event of an own write says of its past; None for one that voters have decided."""
        if state.context is None:
            return None
        time = next((stamp.time for stamp in state.context.stamps.values() if self._has_made(stamp, state)), state.time)
        for_s = next((each.for_s for each in state.context.temporary if self._has_made(each, state)), 0.0)
        basis = Basis(self._shared.digest, self._start, at=None if time == state.time else time, for_s=for_s)
        follows = apply_write(self._shared, state, self._writer, at=time, for_s=for_s).context
        if follows == state.context:
            return basis
        known = {} if follows is None else follows.stamps
        also = {path: stamp for path, stamp in state.context.stamps.items() if known.get(path) != stamp}
        own = all(stamp.writer == self._writer for stamp in also.values())
        is_exact = (
            own and apply_write(self._shared, state, self._writer, also, at=time, for_s=for_s).context == state.context
        )
        return replace(basis, also=also) if is_exact else Basis("", self._start)

    def _has_made(self, stamp: Stamp | Temporary, state: State) -> bool:
        return stamp.generation == state.generation and stamp.writer == self._writer

    def derived(self, state: State, basis: Basis) -> State | None:
        """Return the state of an event with its past; None if this node does not know the base."""
        base = self.base_of(basis)
        if base is None:
            return None
        self._known.remove(base)
        self.note(base)  # others may have built on it, too
        time = state.time if basis.at is None else basis.at
        return apply_write(base, state, writer_of(state.origin, basis.start), basis.also, at=time, for_s=basis.for_s)


def basis_texts(basis: Basis) -> dict[str, bytes]:
    """Return a basis as members of the JSON object of an event, each as its canonical text."""
    texts = {"on": canonical(basis.on), "start": canonical(basis.start)}
    if basis.also:
        texts["also"] = canonical(CausalContext(stamps=basis.also).to_json()["parts"])
    if basis.at is not None:
        texts["at"] = canonical(basis.at)
    if basis.for_s:
        texts["for"] = canonical(basis.for_s)
    return texts


def basis_from_json(obj: Mapping[str, Value]) -> Basis | None:
    """Return the basis in an event; None if there is none, as in those of older versions.

    Raises:
        RemoteProtocolError: it is malformed.
    """
    if "on" not in obj:
        return None
    on, start, also = obj["on"], obj.get("start", ""), obj.get("also", [])
    if not (isinstance(on, str) and isinstance(start, str)):
        raise RemoteProtocolError("on and start of a value event are texts")
    at = seconds_from_json(obj["at"]) if "at" in obj else None
    return Basis(on, start, context_from_json({"parts": also}).stamps, at, seconds_from_json(obj.get("for", 0.0)))
