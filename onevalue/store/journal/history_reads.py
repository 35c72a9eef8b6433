"""Readings of the journal's history: they wait for the disk, but not without end, and not too many of them."""

import sqlite3
from collections.abc import Callable
from typing import Any, NoReturn, TypeVar

from twisted.internet.defer import Deferred, fail
from twisted.python.failure import Failure

from onevalue.common.errors import JournalError
from onevalue.common.logs import reason
from onevalue.common.types import Reactor
from onevalue.store.journal.storage import Storage

T = TypeVar("T")

HISTORY_READS_MAX = 16
"""Readings of the history that may wait for the disk. One more fails at once."""


class HistoryReads:
    """Readings under way.

    Args:
        storage: has the history.
        reactor: delayed calls.
        timeout_s: a reading fails after this time.
        name: name of the journal, for errors.
        no_answer: why a reading has failed after that time.
    """

    def __init__(self, storage: Storage, reactor: Reactor, timeout_s: float, name: str, no_answer: str) -> None:
        self._storage = storage
        self._reactor = reactor
        self._timeout_s = timeout_s
        self._name = name
        self._no_answer = no_answer
        self._count = 0

    def begin(self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        """Return what a function reads. The result fails with JournalError."""
        if self._count >= HISTORY_READS_MAX:
            return fail(JournalError(f"{self._name}: {self._count} readings wait already. Try again later"))
        self._count += 1
        # A second Deferred for the caller: to cancel it does not end the reading, which counts until the disk answers.
        read: Deferred[T] = Deferred()
        self._storage.read(reading).addBoth(self._ended).chainDeferred(read)
        return read.addTimeout(self._timeout_s, self._reactor, self._time_out)

    def _ended(self, result: Any) -> Any:
        self._count -= 1
        if isinstance(result, Failure):
            raise JournalError(f"{self._name}: the history cannot be read: {reason(result.value)}")
        return result

    def _time_out(self, _: object, __: float) -> NoReturn:
        raise JournalError(f"{self._name}: {self._no_answer}")
