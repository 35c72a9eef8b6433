"""Mirror the value to a file, which local programs can read without HTTP, even while the node is down.

The file is written when this service starts and on every change, and restored if another process modifies or removes
it. It is replaced atomically, so it is always complete, even after a crash.
"""

import errno
import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from twisted.application.service import Service
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.files.atomic import PRIVATE_MODE, creating, replacing
from onevalue.common.files.disk_threads import daemon_thread_pool
from onevalue.common.monitoring.log_text import reason
from onevalue.common.monitoring.problems import Problem
from onevalue.common.protocol.file_delay import NOTIFY_DELAY_MAX_S
from onevalue.common.scheduling.backoff import Backoff
from onevalue.common.scheduling.deferreds import Waiters
from onevalue.common.scheduling.scheduler import cancel
from onevalue.common.types import Reactor
from onevalue.node.options.value_paths import resolve_link
from onevalue.programs.streams.records import UnlistedReader
from onevalue.store.state import State
from onevalue.store.store import Store

MODE = 0o644  # the permissions of a new file, before the umask
MTIME_STEPS_NS = (1_000_000, 2_000_000_000)  # the second is for file systems that round times to one or two seconds
RETRY_MIN_S = 0.5
RETRY_MAX_S = 30.0
"""Backoff after a failure doubles from RETRY_MIN_S up to this limit. A new value is attempted immediately."""

CHECK_INTERVAL_S = 3.0
"""Interval between checks. It doubles, up to RETRY_MAX_S, while another process keeps modifying the file."""

REMEDY = "Check that onevalue's user can write there and that the disk is not full"

PRIVATE_REMEDY = "if other users' programs read it, chmod it, and start the node with umask 022 (systemd: UMask=0022)"

SLOW_S = 10.0  # if disk I/O takes longer than this, the file is reported as unhealthy until the I/O completes
FILE_READERS = UnlistedReader("readers of files")

HEALTHY_HELP = "1 if the last attempt to write the value there succeeded."


class UnfitStateError(Exception):
    """This state cannot be written in the file or directory format, so the old content stays. The message says why."""


class InTheWayError(OSError):
    """The existing file cannot be replaced, at least by this user. The message includes the remedy."""


class FileResult(Enum):
    CURRENT = auto()  # already up to date
    WRITTEN = auto()
    KEPT = auto()  # an existing file was kept, because no value has been written yet


type Fingerprint = tuple[object, ...]  # file metadata that changes when the file is modified or replaced


class ValueFile(Service):
    """Keeps the file at `path` in sync with this host's value.

    A dedicated daemon thread does all I/O, and writes only the latest state. A hung disk blocks neither the node nor
    process exit. Subclasses with another layout override `name`, `write`, `is_current`, `fingerprint`, `exists` and
    `private_path`.

    Attributes:
        problem: why the file is stale, or None.
    """

    name = "value file"
    _log = Logger()

    def __init__(self, *, reactor: Reactor, store: Store, path: Path) -> None:
        self._reactor = reactor
        self._store = store
        self._path = path
        self.problem: str | None = None
        self._written: State | None = None  # the state last known to be in the file
        self._tried: State | None = None  # the latest state attempted
        self._known: tuple[State, Fingerprint | None, FileResult] | None = None  # last check; thread only
        self._private: Path | None = None  # the last result of `private_path`; only the thread sets it
        self._keeps_existing = False  # an existing file is being kept
        self._busy = False
        self._backoff = Backoff(RETRY_MIN_S, RETRY_MAX_S)
        self._next: IDelayedCall | None = None  # the next check or retry
        self._slow: IDelayedCall | None = None
        self._stops: Waiters[None] = Waiters()
        self._begun = store.current  # the latest state when the last pass started
        self._readers: dict[Deferred[None], State] = {}  # the state that each waiter needs
        self._late = False  # the current pass is too slow to wait for
        self._threads = daemon_thread_pool(self.name)

    def content(self, state: State) -> bytes:
        """Return the file's content for this state, without the final newline. Runs in the worker thread."""
        return state.text

    def write(self, state: State) -> None:
        """Write this state. Runs in the worker thread.

        Raises:
            OSError: I/O failed. The write is retried after a backoff.
            UnfitStateError: this state cannot be represented. Writing resumes with the next state.
        """
        replace_text(self._path, self.content(state))

    def is_current(self, state: State) -> bool:
        return _holds(self._path, self.content(state))

    def fingerprint(self) -> Fingerprint | None:
        """Return a cheap fingerprint for detecting modifications, or None if the file is missing."""
        return fingerprint_of(status_of(self._path))

    def exists(self) -> bool:
        """Return whether the path already has content, which a cluster's initial value must not overwrite."""
        return self._path.is_file()

    def private_path(self) -> Path | None:
        """Return a file or directory whose permissions shut out all other users, if any. Runs in the worker thread."""
        return self._path if is_private(self._path) else None

    def startService(self) -> None:
        """Write the file now and on every change. An existing file is kept until a value has been written."""
        super().startService()
        self._threads.start()
        self._stop_observing = self._store.observe(lambda _: self._changed())
        self._begin()

    def stopService(self) -> Deferred[None]:
        """Attempt to write the last change. The Deferred has no timeout, so the caller must set one."""
        if self.running:
            super().stopService()
            self._stop_observing()
            if not self._busy and (self._is_outdated or self._backoff.delay_s):  # skip the backoff
                self._begin()
            elif not self._busy:
                self._end()
        return self._stops.wait() if self._busy else succeed(None)

    def written(self) -> Deferred[None]:
        """Fire once the file contains the current state or a later one, or after NOTIFY_DELAY_MAX_S.

        Fire immediately if no write is in progress: a failed write is retried only after a backoff, if at all.
        """
        if not self._busy or self._late:
            return succeed(None)
        reader: Deferred[None] = Deferred()
        self._readers[reader] = self._store.current
        return reader.addTimeout(NOTIFY_DELAY_MAX_S, self._reactor, lambda *_: self._is_late())

    def status(self) -> Mapping[str, object]:
        return {
            "path": str(self._path),
            "healthy": self.problem is None,
            "trouble": self.problem,
            "tag": None if self._written is None else self._written.tag,
        }

    def problems(self) -> Iterator[Problem]:
        if self.problem is not None:
            text = f"the {self.name} of {self._store.host} is stale: {self.problem.rstrip('. ')}"
            yield Problem(text, "fix its directory: the node retries automatically", here=True)

    def advisories(self) -> Iterator[Problem]:
        """Its readers may be the node's own user, so a private file fails no health check."""
        if (path := self._private) is not None:
            yield Problem(
                f"only the node's user can read the {self.name} of {self._store.host}: {path}", PRIVATE_REMEDY
            )

    @property
    def _is_outdated(self) -> bool:
        return self._store.here != self._tried

    def _changed(self) -> None:
        if not self._busy and self._is_outdated:  # otherwise `_ended` picks it up
            self._begin()

    def _begin(self) -> None:
        self._cancel_calls()
        self._busy = True
        self._late = False
        self._begun = self._store.current
        self._slow = self._reactor.callLater(SLOW_S, self._is_slow)
        if self._is_outdated:
            self._backoff.reset()
        self._tried = state = self._store.here
        syncing = deferToThreadPool(self._reactor, self._threads, self._sync, state)
        synced = syncing.addCallback(self._done, state).addErrback(self._failed)
        synced.addCallback(self._ended).addErrback(self._log_bug)

    def _sync(self, state: State) -> FileResult:
        """Bring the file up to date with this state, and check its permissions. Runs in the worker thread."""
        outcome = self._update(state)
        self._private = self.private_path()
        return outcome

    def _update(self, state: State) -> FileResult:
        fingerprint = self.fingerprint()
        if self._known is not None and self._known[:2] == (state, fingerprint):
            return self._known[2]
        self._known = None
        if self.is_current(state):
            outcome = FileResult.CURRENT
        elif state.generation == 0 and self.exists():
            outcome = FileResult.KEPT
        else:
            self.write(state)
            return FileResult.WRITTEN  # not cached: it may be modified right after the write
        self._known = state, fingerprint, outcome  # taken before the content was read, so no change is missed
        return outcome

    def _done(self, outcome: FileResult, state: State) -> None:
        if outcome is FileResult.KEPT and not self._keeps_existing:
            self._log.info("keeping the existing {path} until a value is written", path=str(self._path))
        self._keeps_existing = outcome is FileResult.KEPT
        if outcome is FileResult.WRITTEN and state == self._written:  # unhealthy until found intact
            self._backoff.failed(at_least_s=CHECK_INTERVAL_S)
            self._set_problem("another process modified or removed it. It has been restored", "was modified")
            return
        self._written = None if self._keeps_existing else state
        if self.problem is not None:
            self._log.info("{path}: the {name} is up to date again", path=str(self._path), name=self.name)
        self.problem = None
        self._backoff.reset()

    def _failed(self, failure: Failure) -> None:
        if failure.check(UnfitStateError):
            self._backoff.reset()
            self._set_problem(f"{failure.getErrorMessage()}. The previous content was kept")
            return
        if not failure.check(OSError):
            self._log_bug(failure)
        self._backoff.failed()
        remedy = "" if failure.check(InTheWayError) else f". {REMEDY}"
        self._set_problem(f"{reason(failure.value)}{remedy}; retrying")

    def _is_late(self) -> None:
        if not self._late:
            self._log.warn(
                "The {name} is still being written after {s:g} s. Notified programs may read stale content",
                name=self.name,
                s=NOTIFY_DELAY_MAX_S,
            )
        self._late = True

    def _is_slow(self) -> None:
        self._set_problem(f"the disk has not responded for {SLOW_S:g} s. {REMEDY}; retrying")

    def _set_problem(self, why: str, what: str = "cannot be written") -> None:
        problem = f"{self._path}: {why}"
        if problem != self.problem:
            self._log.error("The {name} {what}. {problem}", name=self.name, what=what, problem=problem)
        self.problem = problem

    def _ended(self, _: None) -> None:
        """After an attempt to update the file, write any newer value at once, or schedule the next check or retry."""
        self._cancel_calls()
        self._busy = False
        begun = self._begun
        if self._is_outdated:
            self._begin()
        elif self.running:
            self._next = self._reactor.callLater(self._backoff.delay_s or CHECK_INTERVAL_S, self._begin)
        else:
            self._end()
        served = [reader for reader, state in self._readers.items() if state <= begun or not self._busy]
        for reader in served:
            del self._readers[reader]
            reader.callback(None)

    def _end(self) -> None:
        self._cancel_calls()
        self._threads.stop()
        self._stops.fire(None)

    def _cancel_calls(self) -> None:
        for call in (self._next, self._slow):
            cancel(call)
        self._next = self._slow = None

    def _log_bug(self, failure: Failure) -> None:
        self._log.failure("Unexpected error while updating the {name}", failure=failure, name=self.name)


def replace_text(path: Path, text: bytes) -> None:
    """Atomically replace the file at `path` with `text` and a newline, following symlinks and keeping permissions.

    Raises:
        OSError: I/O failed. The old file is unchanged.
    """
    old = status_of(path)  # first, so that the kernel can reject another user's symlink in /tmp or the like
    target = resolve_link(path)
    try:
        with replacing(target, target.with_name(f".{target.name}.new")) as temporary:
            write_synced(temporary, text + b"\n", old)
            if old is not None:
                _advance_mtime(temporary, old)
    except OSError as error:
        if error.errno == errno.EBUSY:
            what = "the file is a mount point, so it cannot be replaced. Mount its directory instead"
            raise InTheWayError(errno.EBUSY, what) from None
        raise


def _advance_mtime(path: Path, old: os.stat_result) -> None:
    """Make a file newer than the one that it replaces, even after a backward clock step.

    Programs that poll a file, such as flagd's Python provider, reload it only if its mtime has increased.
    """
    for step_ns in MTIME_STEPS_NS:
        if path.lstat().st_mtime > old.st_mtime:
            return
        mtime_ns = old.st_mtime_ns + step_ns
        os.utime(path, ns=(mtime_ns, mtime_ns), follow_symlinks=False)


def status_of(path: Path) -> os.stat_result | None:
    """Stat `path`, following symlinks. Return None if it does not exist."""
    try:
        return path.stat()
    except FileNotFoundError:
        return None


def is_private(path: Path) -> bool:
    """Return whether this process's user owns a file or directory, and neither its group nor others may read it."""
    status = status_of(path)
    if status is None or status.st_uid != os.geteuid():
        return False
    if stat.S_ISDIR(status.st_mode):
        return not status.st_mode & (stat.S_IXGRP | stat.S_IXOTH)
    return not status.st_mode & (stat.S_IRGRP | stat.S_IROTH)


def fingerprint_of(status: os.stat_result | None) -> Fingerprint | None:
    """Return the metadata that changes with the content. Mode and owner are excluded: users may change them."""
    if status is None:
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns


def _holds(path: Path, text: bytes) -> bool:
    """Return whether a regular file has this text and a newline. Reading another file type could block."""
    status = status_of(path)
    if status is None or not stat.S_ISREG(status.st_mode) or status.st_size != len(text) + 1:
        return False
    with suppress(OSError):  # unreadable, or just removed
        return path.read_bytes() == text + b"\n"
    return False


def write_synced(path: Path, data: bytes, old: os.stat_result | None) -> None:
    """Create and fsync a file with the same permissions as the old one. Without an old one, obey the umask.

    Raises:
        InTheWayError: the old file is not world-readable, and this user cannot preserve its owner.
    """
    with creating(path, MODE if old is None else PRIVATE_MODE) as file:
        if old is not None:
            _keep_owner(file.fileno(), old)
            os.fchmod(file.fileno(), old.st_mode & 0o777)
        file.write(data)


def _keep_owner(descriptor: int, old: os.stat_result) -> None:
    new = os.fstat(descriptor)
    if (new.st_uid, new.st_gid) == (old.st_uid, old.st_gid):
        return
    try:
        os.fchown(descriptor, old.st_uid, old.st_gid)
    except OSError:  # not permitted, or the owner is unmapped in this container
        if not old.st_mode & stat.S_IROTH:  # the owner of a world-readable file does not matter
            what = "the file is not world-readable, and only root can preserve its owner and group"
            remedy = "Chown it to onevalue's user and one of that user's groups, or make it world-readable"
            raise InTheWayError(errno.EPERM, f"{what}. {remedy}") from None
