"""In-memory journals whose commits and reads complete under the test's control."""

from collections.abc import Callable
from pathlib import Path
from weakref import finalize

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from onevalue.common.errors import JournalError
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_MAX_DEFAULT, Transaction
from onevalue.store.journal.storage import MemoryStorage
from onevalue.store.state import State
from onevalue.store.store import Source


def read_whole(paged_read):
    """Run a `PagedRead` without a pause, and return its result."""
    while True:
        try:
            next(paged_read)
        except StopIteration as end:
            return end.value


class MemoryJournal(Journal):
    """The journal of a node with --no-journal. With `on_disk`, it claims to be persistent."""

    def __init__(self, *, on_disk: bool = False) -> None:
        storage = MemoryStorage(HISTORY_MAX_DEFAULT)
        finalize(storage, storage._connection.close)  # a database that is left open is a warning
        super().__init__(storage, Clock(), path=Path("/n1") if on_disk else None)


class FailingJournal(MemoryJournal):
    def fail(self, problem: str | None) -> None:
        """Set the failure, or clear it with None."""
        self._set_problem(problem)


class SlowJournal(MemoryJournal):
    """Stores nothing. The test decides when and how each commit completes."""

    def __init__(self) -> None:
        super().__init__(on_disk=True)
        self.commits: list[Deferred[None]] = []
        self.waits: list[tuple[State, Deferred[None]]] = []

    def commit(self, *_: object) -> Deferred[None]:  # type: ignore[override]  # nothing is kept
        self.commits.append(Deferred())
        return self.commits[-1]

    def learn(self, state: State, source: Source, **_: bool) -> None:
        """Do nothing."""

    def when_durable(self, state: State) -> Deferred[None]:
        self.waits.append((state, Deferred()))
        return self.waits[-1][1]

    def end_waits(self, problem: str | None = None) -> None:
        """Notify all waiters that their state is durable, or why it is not."""
        waits, self.waits = self.waits, []
        for state, wait in waits:
            if problem is None:
                self._written = state
                wait.callback(None)
            else:
                wait.errback(JournalError(problem))


class HeldStorage(MemoryStorage):
    """A database whose transactions complete under the test's control.

    Attributes:
        commits: the local writes of each transaction.
    """

    def __init__(self) -> None:
        super().__init__(HISTORY_MAX_DEFAULT)
        self.commits: list[list[State]] = []
        self._end: Callable[[Exception | None], None] | None = None

    def write(self, transaction: Transaction) -> Deferred[None]:
        """See Storage. The journal must never have two transactions in flight."""
        assert self._end is None
        self.commits.append([entry.state for entry in transaction.entries if entry.source is Source.SET])
        written: Deferred[None] = Deferred()
        if transaction.on_sync is not None:
            transaction.on_sync()

        def end(error: Exception | None) -> None:
            if error is None:
                super(HeldStorage, self).write(transaction).chainDeferred(written)
            else:
                written.errback(error)

        self._end = end
        return written

    @property
    def is_busy(self) -> bool:
        return self._end is not None

    def end(self, error: Exception | None = None) -> None:
        end, self._end = self._end, None
        assert end is not None, "no transaction is under way"
        end(error)
