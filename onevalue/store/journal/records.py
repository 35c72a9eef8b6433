"""The records of the journal: what it keeps, and how much of each."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from onevalue.document.paths import Path
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State, state_from_json
from onevalue.store.store import Source

HISTORY_MAX_DEFAULT = 1000
"""Accepted states that are kept if no option says otherwise. The next transaction removes older ones."""

HISTORY_MAX_LIMIT = 10000
"""The largest number of accepted states that a node can be set to keep."""

HISTORY_READ_SIZE_MAX = 4 * 1024 * 1024
"""Bytes of values, as canonical JSON, after which a reading of the history ends: all of them are held in memory."""

PEERS_MAX = 1000
"""Known peers that are kept. The rest of a longer list is left out."""


@dataclass(frozen=True, slots=True)
class Peer:
    """A member that the node looks for after a restart.

    Attributes:
        name: name of the member.
        address: numeric host.
        port: port of gossip.
        http: the member's `http` tag, which says where it serves HTTP; "" if unknown.
    """

    name: str
    address: str
    port: int
    http: str = ""


@dataclass(frozen=True, slots=True)
class LamportClocks:
    """The Lamport times from which the node goes on after a restart, each 0 .. 2**64-1."""

    member: int
    event: int
    query: int


@dataclass(frozen=True, slots=True)
class Contents:
    """What a node starts with. All is empty in a new journal.

    Attributes:
        state: the current state.
        peers: the known peers.
        clocks: the Lamport clocks.
        changed: the oldest state since which the value has been the same, as far as the history goes back.
        vote: what the node has promised as a voter of a strict cluster, as JSON; "" if it is none.
        home: who has used the journal last (home.py), as JSON; "" if that is not known.
        countdown: the remainders of TTLs (countdown.py), as JSON; "" if none were ever saved.
        enforced: the cluster name that the node last enforced; "" if none.
    """

    state: State | None
    peers: tuple[Peer, ...]
    clocks: LamportClocks | None
    changed: State | None = None
    vote: str = ""
    home: str = ""
    countdown: str = ""
    enforced: str = ""


EMPTY = Contents(state=None, peers=(), clocks=None)
"""The contents of a new journal."""


def state_at_start(contents: Contents) -> State | None:
    """Return the state that a journal holds. Its vote may have a newer one, with which an era begins."""
    match json.loads(contents.vote or "{}"):
        case {"era": {"base": dict(told)}}:
            base = state_from_json(told)
            return max(contents.state or base, base)
    return contents.state


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """A state that this node accepted.

    Attributes:
        state: the state.
        source: how it came.
        changes: who has changed which part since the state before, if it was not the write of this state.
        layers: its overrides (`undo_layers.layers_only`), when it is read from the history.
    """

    state: State
    source: Source
    changes: Mapping[Path, Stamp] = field(default_factory=dict)
    layers: CausalContext | None = None


@dataclass(frozen=True, slots=True)
class Transaction:
    """All that is written to the journal at once.

    Attributes:
        entries: accepted states, in the order in which the store accepted them.
        peers: the new known peers; None keeps the old ones.
        clocks: the new Lamport clocks; None keeps the old ones.
        vote: the new vote; None keeps the old one.
        home: who uses the journal now; None keeps the old mark.
        replaces: the present state does not count, so that a smaller one of `entries` takes its place.
        countdown: the new remainders of TTLs; None keeps the old ones.
        enforced: the cluster name that the node enforces; None keeps the old one.
    """

    entries: Sequence[HistoryEntry] = ()
    peers: Sequence[Peer] | None = None
    clocks: LamportClocks | None = None
    vote: str | None = None
    home: str | None = None
    replaces: bool = False
    countdown: str | None = None
    enforced: str | None = None
