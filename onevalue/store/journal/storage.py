"""What a journal writes to: a file, by a thread, so that a slow disk does not hold up the reactor; or memory.

Before each transaction the thread checks that the file is still where it was opened. SQLite goes on writing to a file
that somebody has removed, and what is in such a file is gone when the process ends.
"""

import sqlite3
from collections.abc import Callable
from pathlib import Path
from threading import Thread
from typing import Any, Protocol, TypeVar

from twisted.enterprise.adbapi import ConnectionPool
from twisted.internet.defer import Deferred, execute, succeed
from twisted.internet.threads import deferToThreadPool

from onevalue.common.types import Reactor
from onevalue.store.journal import sqlite_file
from onevalue.store.journal.records import Transaction

T = TypeVar("T")

RESTART = "Restart the node: it then learns the value from its cluster"
"""What to do after a GoneError."""

_REMOVED = (0, 0)
"""Identity of a file that was removed just after it was opened. No real file has this one."""


class Storage(Protocol):
    """Writes and reads a journal's database, one request after the other: a file, memory, or a simulated disk.

    Attributes:
        history_max: number of accepted states to keep.
    """

    history_max: int

    def write(self, transaction: Transaction) -> "Deferred[None]":
        """Make a transaction durable. The result fails as `sqlite_file.write` and `sqlite_file.commit` do."""

    def read(self, reading: "Callable[[sqlite3.Connection], T]") -> "Deferred[T]":
        """Return what a function reads, which gets the connection."""

    def close(self) -> "Deferred[None]":
        """Close the file after all requests."""

    def abandon(self) -> None:
        """Let the process end without waiting for the disk."""


class DaemonThread(Thread):
    """A thread that does not keep the process from ending, even while its disk hangs."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs, daemon=True)


class FileStorage:
    """The storage of a real node: one thread with one SQLite connection. See `Storage` for the methods.

    The thread starts with the reactor, because twistd may fork before.

    Args:
        path: a file that `sqlite_file.open_file` has accepted.
        reactor: IReactorCore and IReactorFromThreads in one.
        history_max: number of accepted states to keep.
    """

    def __init__(self, path: Path, reactor: Reactor, history_max: int) -> None:
        self._reactor = reactor
        self.history_max = history_max
        self._place = Place(path)
        pool = ConnectionPool(
            "sqlite3",
            sqlite_file.connection_uri(path),
            **sqlite_file.CONNECTION_OPTIONS,
            cp_min=1,
            cp_max=1,  # a second thread would get "database is locked"
            cp_openfun=self._opened,
            cp_reactor=reactor,
        )
        pool.threadpool.threadFactory = DaemonThread
        self._pool: Any = pool  # adbapi is not annotated

    def write(self, transaction: Transaction) -> Deferred[None]:
        """See Storage."""
        written: Deferred[None] = self._pool.runWithConnection(self._write, transaction)
        return written

    def read(self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        """See Storage."""
        read: Deferred[T] = self._pool.runWithConnection(reading)
        return read

    def close(self) -> Deferred[None]:
        """See Storage."""
        # Disconnect in the thread: SQLite moves its log into the file then, which takes the disk's time.
        disconnected: Deferred[None] = (
            deferToThreadPool(self._reactor, self._pool.threadpool, self._disconnect)
            if self._pool.running
            else succeed(None)
        )
        return disconnected.addBoth(self._stop)

    def abandon(self) -> None:
        """See Storage."""
        if self._pool.shutdownID is not None:
            self._reactor.removeSystemEventTrigger(self._pool.shutdownID)
            self._pool.shutdownID = None

    def _opened(self, connection: sqlite3.Connection) -> None:
        self._place.remember()
        sqlite_file.configure(connection)

    def _write(self, connection: sqlite3.Connection, transaction: Transaction) -> None:
        self._place.check()
        sqlite_file.write(connection, transaction, self.history_max)
        sqlite_file.commit(connection)

    def _disconnect(self) -> None:
        for connection in list(self._pool.connections.values()):
            connection.close()
        self._pool.connections.clear()

    def _stop(self, result: Any) -> Any:
        self._pool.close()
        return result


class MemoryStorage:
    """The storage of a throw-away node: an SQLite database in memory, which answers at once. See `Storage`.

    Args:
        history_max: number of accepted states to keep.
    """

    def __init__(self, history_max: int) -> None:
        self.history_max = history_max
        self._connection = sqlite_file.connect_to_memory()

    def write(self, transaction: Transaction) -> Deferred[None]:
        """See Storage."""
        return execute(self._write, transaction)

    def read(self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        """See Storage."""
        return execute(reading, self._connection)

    def close(self) -> Deferred[None]:
        """See Storage."""
        return execute(self._connection.close)

    def abandon(self) -> None:
        """See Storage."""

    def _write(self, transaction: Transaction) -> None:
        sqlite_file.write(self._connection, transaction, self.history_max)
        sqlite_file.commit(self._connection)


class GoneError(sqlite3.OperationalError):
    """The journal's file was removed or replaced while the node had it open."""


class Place:
    """Knows which files the connection has open: the journal's file and its write-ahead log.

    Args:
        path: the journal's file.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._write_ahead_log = path.with_name(f"{path.name}-wal")
        self._known: dict[Path, tuple[int, int]] = {}

    def remember(self) -> None:
        """Remember the file that the connection has just opened.

        Raises:
            sqlite3.OperationalError: the system does not let us look at the file.
        """
        self._known = {self._path: self._identity(self._path) or _REMOVED}

    def check(self) -> None:
        """Check that the file is the one that was opened. The log is remembered when it first appears.

        Raises:
            GoneError: file or log was removed or replaced.
            sqlite3.OperationalError: the system does not let us look at them.
        """
        for path in (self._path, self._write_ahead_log):
            found, known = self._identity(path), self._known.get(path)
            if found is None and known is not None:
                raise GoneError(f"{path.name} was removed while the node had it open")
            if found is not None and self._known.setdefault(path, found) != found:
                raise GoneError(f"{path.name} was replaced while the node had it open")

    @staticmethod
    def _identity(path: Path) -> tuple[int, int] | None:
        """Return device and inode of a file; None if there is no file."""
        try:
            status = path.stat()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise sqlite3.OperationalError(f"{path.name}: {error.strerror}") from error
        return status.st_dev, status.st_ino
