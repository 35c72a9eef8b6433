"""What the journal writes with its next transaction, though nobody waits for it."""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace

from onevalue.store.journal.records import HistoryEntry, LamportClocks, Peer, Transaction

DECIDED_MAX = 256
"""Own writes of a strict cluster that may wait for the history. Of more, only the newest are written."""


@dataclass(frozen=True, slots=True)
class Backlog:
    """Only the newest of each kind is kept; None: nothing to write.

    Attributes:
        learnt: the largest state that came from other nodes.
        peers: the known members.
        clocks: the Lamport clocks.
        decided: all own writes that voters have decided.
        home: who uses the journal, as JSON.
        countdown: the remainders of TTLs, as JSON.
        enforced: the cluster name that the node enforces.
    """

    learnt: HistoryEntry | None = None
    peers: tuple[Peer, ...] | None = None
    clocks: LamportClocks | None = None
    decided: tuple[HistoryEntry, ...] = ()
    home: str | None = None
    countdown: str | None = None
    enforced: str | None = None

    def __bool__(self) -> bool:
        return self != Backlog()

    def over(self, older: "Backlog") -> "Backlog":
        """Return the newer of each kind, and the decided writes of both."""
        newer = {each.name: value for each in fields(self) if (value := getattr(self, each.name)) is not None}
        return replace(older, **newer | {"decided": (*older.decided, *self.decided)[-DECIDED_MAX:]})

    def transaction(self, entries: Sequence[HistoryEntry], vote: str | None, *, replaces: bool) -> Transaction:
        """Return the transaction for this backlog. `entries` must include its states."""
        return Transaction(entries, self.peers, self.clocks, vote, self.home, replaces, self.countdown, self.enforced)
