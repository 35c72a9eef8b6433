"""Data that joins the journal's next transaction, and for which no caller waits."""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace

from onevalue.store.journal.records import HistoryEntry, LamportClocks, Peer, Transaction

DECIDED_MAX = 256
"""The most local writes of a strict cluster that may await the history. Older ones are dropped."""


@dataclass(frozen=True, slots=True)
class Backlog:
    """The newest pending item of each kind; None means that there is nothing to write.

    Attributes:
        learnt: the greatest state received from other nodes.
        peers: the known members.
        decided: all local writes that voters have decided.
        home: the data directory's identity, as JSON.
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
