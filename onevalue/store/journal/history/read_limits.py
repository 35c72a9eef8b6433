"""Reads of the journal's history, limited in number and duration."""

import sqlite3
from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn

from twisted.internet.defer import Deferred, fail
from twisted.python.failure import Failure

from onevalue.common.errors import JournalError
from onevalue.common.monitoring.log_text import reason
from onevalue.common.types import Reactor
from onevalue.store.journal.condition import JournalCondition
from onevalue.store.journal.records import Damage
from onevalue.store.journal.sqlite.rows import JournalConnection
from onevalue.store.journal.storage import Storage

HISTORY_READS_MAX = 16  # The most reads that may wait for the disk. Further ones fail immediately.


class HistoryReads:
    """The reads in progress.

    Args:
        name: the journal's name, for errors.
        timeout_message: the error for a read that exceeds `timeout_s`.
    """

    def __init__(
        self,
        storage: Storage,
        reactor: Reactor,
        timeout_s: float,
        name: str,
        timeout_message: str,
        condition: JournalCondition,
    ) -> None:
        self._storage = storage
        self._reactor = reactor
        self._timeout_s = timeout_s
        self._name = name
        self._timeout_message = timeout_message
        self._condition = condition
        self._has_met_damage = False  # set in the journal's thread
        self._count = 0

    def begin[T](self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        """Run a function on the connection, and fire with its result or fail with JournalError."""
        if self._count >= HISTORY_READS_MAX:
            return fail(
                JournalError(f"{self._name}: {self._count} reads are already waiting for the disk. Try again later")
            )
        self._count += 1
        # The caller gets a separate Deferred: cancelling it does not stop the read, which counts until it ends.
        read: Deferred[T] = Deferred()
        self._storage.read(partial(self._run, reading)).addBoth(self._ended).chainDeferred(read)
        return read.addTimeout(self._timeout_s, self._reactor, self._time_out)

    def _run[T](self, reading: Callable[[sqlite3.Connection], T], connection: sqlite3.Connection) -> T:
        result = reading(connection)
        self._has_met_damage = isinstance(connection, JournalConnection) and connection.has_damaged_history
        return result

    def _ended(self, result: Any) -> Any:
        self._count -= 1
        if self._has_met_damage:
            self._condition.found(Damage.HISTORY)
        if isinstance(result, Failure):
            raise JournalError(f"{self._name}: the history cannot be read: {reason(result.value)}")
        return result

    def _time_out(self, _: object, __: float) -> NoReturn:
        raise JournalError(f"{self._name}: {self._timeout_message}")
