"""Data that is saved with one transaction of the journal, and the callers that wait for its result."""

from collections.abc import Sequence

from twisted.internet.defer import Deferred

from onevalue.common.errors import JournalError
from onevalue.common.scheduling.deferreds import Waiters
from onevalue.store.journal.records import OwnWrite
from onevalue.store.state import State


class AwaitedSaves:
    """At most one commit and one vote, and any number of callers that wait for a feature's rows.

    Unlike `BackgroundSaves`, a commit or a vote is not retried after a failure, because its caller gets the error.

    Attributes:
        states: the local writes of the commit, and `writes` their details.
        vote: a voter's consensus state; None if there is none to save.
    """

    def __init__(self) -> None:
        self.states: Sequence[State] = ()
        self.writes: Sequence[OwnWrite] = ()
        self.vote: str | None = None
        self._committed: Deferred[None] | None = None
        self._voted: Deferred[None] | None = None
        self._row_waiters: Waiters[JournalError | None] = Waiters()

    def __bool__(self) -> bool:
        return self._committed is not None or self._voted is not None or bool(self._row_waiters)

    def add_commit(self, states: Sequence[State], writes: Sequence[OwnWrite]) -> Deferred[None]:
        assert self._committed is None, "one commit at a time"
        self.states = states
        self.writes = writes if states else ()
        self._committed = Deferred()
        return self._committed

    def add_vote(self, vote: str) -> Deferred[None]:
        assert self._voted is None, "one vote at a time"
        self.vote = vote
        self._voted = Deferred()
        return self._voted

    def wait_for_rows(self) -> Deferred[JournalError | None]:
        return self._row_waiters.wait()

    def end(self, error: JournalError | None) -> None:
        """Give the transaction's result to each caller that is still waiting."""
        self.end_commit(error)
        voted, self._voted = self._voted, None
        _fire(voted, error)
        self._row_waiters.fire(error)

    def end_commit(self, error: JournalError | None) -> None:
        committed, self._committed = self._committed, None
        _fire(committed, error)


def _fire(waiter: Deferred[None] | None, error: JournalError | None) -> None:
    if waiter is None:
        return
    if error is None:
        waiter.callback(None)
    else:
        waiter.errback(error)
