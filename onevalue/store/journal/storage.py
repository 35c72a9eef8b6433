"""Storage backends for the journal: in memory, or a file that a thread writes so that the reactor never blocks.

Before each transaction the thread checks that the file is still in place. SQLite would keep writing to a deleted file,
and the data would be lost when the process exits.

After a crash, SQLite takes a damaged page in its write-ahead log for the log's end, and silently drops all later
commits. So an idle journal checkpoints the log into the main file, where damage is noticed.
"""

import sqlite3
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from twisted.internet.defer import Deferred, execute, succeed
from twisted.internet.threads import deferToThreadPool

from onevalue.common.files.disk_threads import daemon_thread_pool
from onevalue.common.monitoring.log_text import reason
from onevalue.common.types import Reactor
from onevalue.store.journal.records import Damage, Transaction
from onevalue.store.journal.sqlite import database as sqlite_file
from onevalue.store.journal.sqlite.rows import JournalConnection
from onevalue.store.state import State

IDLE_S = 2.0  # this long after the last essential transaction, the next probe of the disk checkpoints the log

RESTART = "Restart the node: it then learns the value from its cluster"  # the advice to the operator after a GoneError
_REMOVED = (0, 0)  # The device and inode that stand for a missing file. No real file has them.


class Storage(Protocol):
    """Serial access to a journal's database: a file, memory, or a simulated disk."""

    history_max: int

    def write(self, transaction: Transaction) -> Deferred[None]:
        """Make a transaction durable. The result fails as `sqlite_file.write` and `sqlite_file.commit` do."""

    def read[T](self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        """Call a function with the connection, and fire with its result."""

    def close(self) -> Deferred[None]:
        """Close the file once all pending requests have finished."""


class FileStorage:
    """A `Storage` on disk, with one thread and one SQLite connection. A second connection would find the file locked.

    The thread starts with the reactor, because twistd may fork before that.

    Args:
        path: a file that `sqlite_file.open_file` has accepted.
        reactor: provides IReactorCore, IReactorTime and IReactorFromThreads.
        current: the state that the file holds, which saves reading it again.
        damage: what `open_file` found.
    """

    def __init__(
        self,
        path: Path,
        reactor: Reactor,
        history_max: int,
        current: State | None = None,
        damage: Collection[Damage] = (),
    ) -> None:
        self.history_max = history_max
        self._current = current
        self._damage = damage
        self._last_essential_s = reactor.seconds()
        self._needs_checkpoint = True  # a crash may have left a log; only the thread uses this
        self._path = path
        self._reactor = reactor
        self._open_files = OpenFiles(path)
        self._connection: JournalConnection | None = None  # only the thread uses it
        self._is_used = False  # the thread has been given a request
        self._pool = daemon_thread_pool("journal")
        reactor.callWhenRunning(self._start)

    def write(self, transaction: Transaction) -> Deferred[None]:
        now = self._reactor.seconds()
        if transaction.is_essential:
            self._last_essential_s = now
        is_idle = now - self._last_essential_s > IDLE_S
        return self.read(partial(self._write, transaction, is_idle=is_idle))

    def read[T](self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        self._is_used = True
        return deferToThreadPool(self._reactor, self._pool, self._run, reading)

    def close(self) -> Deferred[None]:
        # In the thread, because SQLite checkpoints its write-ahead log when the connection closes.
        # An unused journal closes at once, because a node that refuses to start cannot wait.
        if self._pool.started and self._is_used:
            closed = deferToThreadPool(self._reactor, self._pool, self._disconnect)
        else:
            closed = succeed(None)
        return closed.addBoth(self._stop)

    def _start(self) -> None:
        if not self._pool.joined:  # else the journal was closed before the reactor ran
            self._pool.start()

    def _run[T](self, call: Callable[[sqlite3.Connection], T]) -> T:
        if self._connection is None:
            self._open_files.remember()
            self._connection = sqlite_file.connect(self._path)
            self._connection.current, self._current = self._current, None
            sqlite_file.repair(self._connection, self._damage)
        try:
            return call(self._connection)
        except Exception:
            with suppress(sqlite3.Error):  # the next transaction tries again
                self._connection.rollback()
            raise

    def _write(self, transaction: Transaction, connection: sqlite3.Connection, *, is_idle: bool) -> None:
        self._open_files.check()
        if is_idle and self._needs_checkpoint:
            self._needs_checkpoint = not sqlite_file.checkpoint(connection)
        follows_probes = transaction.is_essential and not self._needs_checkpoint
        self._needs_checkpoint |= transaction.is_essential
        try:
            self._commit(transaction, connection)
        except sqlite3.Error as error:
            # On a full disk, probes succeed while they use up the log's space. The write that they promised needs it.
            if not (follows_probes and sqlite_file.is_full(error) and sqlite_file.checkpoint(connection)):
                raise
            self._commit(transaction, connection)

    def _commit(self, transaction: Transaction, connection: sqlite3.Connection) -> None:
        sqlite_file.write(connection, transaction, self.history_max)
        if transaction.on_sync is not None:
            self._reactor.callFromThread(transaction.on_sync)
        sqlite_file.commit(connection)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()

    def _stop[T](self, result: T) -> T:
        self._pool.stop()
        return result


class MemoryStorage:
    """An in-memory SQLite database for a throw-away node, which completes requests synchronously. See `Storage`."""

    def __init__(self, history_max: int) -> None:
        self.history_max = history_max
        self._connection = sqlite_file.connect_to_memory()

    def write(self, transaction: Transaction) -> Deferred[None]:
        return execute(self._write, transaction)

    def read[T](self, reading: Callable[[sqlite3.Connection], T]) -> Deferred[T]:
        return execute(reading, self._connection)

    def close(self) -> Deferred[None]:
        return execute(self._connection.close)

    def _write(self, transaction: Transaction) -> None:
        sqlite_file.write(self._connection, transaction, self.history_max)
        sqlite_file.commit(self._connection)


class GoneError(sqlite3.OperationalError):
    """The journal's file was removed or replaced while the node had it open."""


class OpenFiles:
    """Tracks the inodes of the journal file at `path` and of its write-ahead log."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._write_ahead_log = path.with_name(f"{path.name}-wal")
        self._known: dict[Path, tuple[int, int]] = {}

    def remember(self) -> None:
        """Record the file that the connection is about to open. Raise sqlite3.OperationalError if stat fails."""
        self._known = {self._path: self._identity(self._path) or _REMOVED}

    def check(self) -> None:
        """Check that the journal file has not been replaced. Track the write-ahead log too, once it exists.

        Raises:
            GoneError: the file or its log was removed or replaced.
            sqlite3.OperationalError: stat failed.
        """
        for path in (self._path, self._write_ahead_log):
            found = self._identity(path)
            known = self._known.get(path)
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


def describe_failure(error: Exception) -> str:
    """Say why a transaction failed, and what the operator should do."""
    if sqlite_file.is_busy(error):
        remedy = f"{sqlite_file.OTHER_PROGRAM}; the node keeps retrying"
    elif isinstance(error, GoneError):
        remedy = RESTART
    else:
        remedy = "Free space, make the file writable or repair the disk; the node keeps retrying"
    return f"{reason(error)}. {remedy}"
