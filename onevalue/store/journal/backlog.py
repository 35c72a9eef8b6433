"""What the journal writes with its next transaction, though nobody waits for it."""

from dataclasses import dataclass

from onevalue.store.journal.records import HistoryEntry, LamportClocks, Peer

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
        return Backlog(
            learnt=older.learnt if self.learnt is None else self.learnt,
            peers=older.peers if self.peers is None else self.peers,
            clocks=older.clocks if self.clocks is None else self.clocks,
            decided=(*older.decided, *self.decided)[-DECIDED_MAX:],
            home=older.home if self.home is None else self.home,
            countdown=older.countdown if self.countdown is None else self.countdown,
            enforced=older.enforced if self.enforced is None else self.enforced,
        )
