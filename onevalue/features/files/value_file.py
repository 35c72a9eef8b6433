"""Keep a copy of the value in a file, for programs of this host that read it without HTTP, even while no node runs.

The file is written at start and at each change, and again if somebody else has removed or changed it. It is whole at
every moment, also after a crash.
"""

import errno
import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import TypeAlias

from twisted.application.service import Service
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.backoff import Backoff
from onevalue.common.deferreds import Waiters
from onevalue.common.logs import reason
from onevalue.common.scheduler import cancel
from onevalue.common.types import Reactor
from onevalue.node.value_paths import resolve_link
from onevalue.store.journal.storage import daemon_thread_pool
from onevalue.store.state import State
from onevalue.store.store import Store

MODE = 0o644
"""Everybody on the host may read a file that is new, whatever the umask says."""

RETRY_MIN_S = 0.5
RETRY_MAX_S = 30.0
"""Pause after a failure: first RETRY_MIN_S, then doubled up to RETRY_MAX_S. A new value is tried at once."""

LOOK_INTERVAL_S = 3.0
"""Time from one look at the file to the next. If somebody else keeps changing it, it is doubled up to RETRY_MAX_S."""

REMEDY = "Let onevalue's user write there, and the disk have room"

SLOW_S = 10.0
"""If the disk takes longer, the file is in trouble until the disk has answered."""

HEARD_WITHIN_S = 0.5
"""Longest time that a change is kept from a program which reads the file, because the disk is slow."""


class UnfitStateError(Exception):
    """The place cannot show this state, and keeps what it has. The message says why."""


class InTheWayError(OSError):
    """What stands there cannot be replaced, or not by this user. The message says what to do."""


class FileResult(Enum):
    """What a thread has found or done."""

    SHOWN = auto()  # the file shows the state already
    WRITTEN = auto()
    LEFT = auto()  # the file is of somebody else, and nobody has written a value yet


Mark: TypeAlias = tuple[object, ...]
"""Changes when a file is changed or replaced."""


class ValueFile(Service):
    """Writes the value of this host to the file at `path` whenever one of both changes.

    A thread of its own looks and writes, the newest state only. If the disk hangs, neither the node nor the end of its
    process waits for the thread.

    Args:
        reactor: delayed calls, and threads report to it.
        store: shared by all services.
        path: from `node.value_paths.check_path`.

    Attributes:
        problem: why the file does not show the value; None if it does.

    Another layout overrides `name`, `write`, `shows`, `mark` and `is_there`.
    """

    name = "value file"
    _log = Logger()

    def __init__(self, *, reactor: Reactor, store: Store, path: Path) -> None:
        self._reactor = reactor
        self._store = store
        self._path = path
        self.problem: str | None = None
        self._written: State | None = None  # what the file shows, as far as is known
        self._tried: State | None = None  # the newest state that was to be written
        self._known: tuple[State, Mark | None, FileResult] | None = None  # of the last look; only the thread uses it
        self._leaves = False  # the file of somebody else stays
        self._busy = False
        self._backoff = Backoff(RETRY_MIN_S, RETRY_MAX_S)
        self._next: IDelayedCall | None = None  # the next look or try
        self._slow: IDelayedCall | None = None
        self._stops: Waiters[None] = Waiters()
        self._begun = store.current  # the newest state when the last writing began
        self._readers: dict[Deferred[None], State] = {}  # who waits for which state
        self._late = False  # the writing under way takes so long that nobody waits for it any more
        self._threads = daemon_thread_pool(self.name)

    def write(self, state: State) -> None:
        """Write this state, in a thread.

        Raises:
            OSError: the system refused. The next try comes after a pause.
            UnfitStateError: the next try comes with the next state.
        """
        replace_text(self._path, state.text)

    def shows(self, state: State) -> bool:
        """Return whether the file shows this state."""
        return _holds(self._path, state.text + b"\n")

    def mark(self) -> Mark | None:
        """Return what tells cheaply whether somebody has changed the file since; None if there is none."""
        return mark_of(status_of(self._path))

    def is_there(self) -> bool:
        """Return whether something is there that the first value of a cluster must not replace."""
        return self._path.is_file()

    def startService(self) -> None:
        """Write the file now and at each change. Leave an existing one until somebody has written a value."""
        super().startService()
        self._threads.start()
        self._stop_observing = self._store.observe(lambda _: self._changed())
        self._begin()

    def stopService(self) -> Deferred[None]:
        """Write the last change, or try to. The result has no deadline: the caller must not wait too long."""
        if self.running:
            super().stopService()
            self._stop_observing()
            if not self._busy and (self._has_news or self._backoff.delay_s):  # do not wait for the next try
                self._begin()
            elif not self._busy:
                self._end()
        return self._stops.wait() if self._busy else succeed(None)

    def written(self) -> Deferred[None]:
        """Fire when the file shows the newest state or a later one, at the latest after HEARD_WITHIN_S.

        Fire at once if no writing is under way: what could not be written comes after a pause, or never.
        """
        if not self._busy or self._late:
            return succeed(None)
        reader: Deferred[None] = Deferred()
        self._readers[reader] = self._store.current
        return reader.addTimeout(HEARD_WITHIN_S, self._reactor, lambda *_: self._is_late())

    def status(self) -> Mapping[str, object]:
        """Return what /v1/status shows: path, healthy, trouble, and the tag of the state that the file shows."""
        return {
            "path": str(self._path),
            "healthy": self.problem is None,
            "trouble": self.problem,
            "tag": None if self._written is None else self._written.tag,
        }

    @property
    def _has_news(self) -> bool:
        return self._store.here != self._tried

    def _changed(self) -> None:
        if not self._busy and self._has_news:  # else `_ended` sees the change
            self._begin()

    def _begin(self) -> None:
        self._cancel_calls()
        self._busy, self._late = True, False
        self._begun = self._store.current
        self._slow = self._reactor.callLater(SLOW_S, self._is_slow)
        if self._has_news:
            self._backoff.reset()
        self._tried = state = self._store.here
        keeping = deferToThreadPool(self._reactor, self._threads, self._keep, state)
        kept = keeping.addCallback(self._done, state).addErrback(self._failed)
        kept.addCallback(self._ended).addErrback(self._log_bug)

    def _keep(self, state: State) -> FileResult:
        """Have the file show this state. Called in the thread."""
        mark = self.mark()
        if self._known is not None and self._known[:2] == (state, mark):
            return self._known[2]
        self._known = None
        if self.shows(state):
            outcome = FileResult.SHOWN
        elif state.generation == 0 and self.is_there():
            outcome = FileResult.LEFT
        else:
            self.write(state)
            return FileResult.WRITTEN  # the next look finds out whether somebody has changed it right after that
        self._known = state, mark, outcome  # the mark is older than the look at the content, so no change is missed
        return outcome

    def _done(self, outcome: FileResult, state: State) -> None:
        if outcome is FileResult.LEFT and not self._leaves:
            self._log.info("{path} stays as it is until somebody writes a value", path=str(self._path))
        self._leaves = outcome is FileResult.LEFT
        if outcome is FileResult.WRITTEN and state == self._written:  # trouble until a look finds it as it was written
            self._backoff.failed(at_least_s=LOOK_INTERVAL_S)
            self._set_problem("somebody else had removed or changed it. It was written again", "was changed")
            return
        self._written = None if self._leaves else state
        if self.problem is not None:
            self._log.info("{path}: the {name} is up to date again", path=str(self._path), name=self.name)
        self.problem = None
        self._backoff.reset()

    def _failed(self, failure: Failure) -> None:
        if failure.check(UnfitStateError):
            self._backoff.reset()
            self._set_problem(f"{failure.getErrorMessage()}. What was there stays")
            return
        if not failure.check(OSError):
            self._log_bug(failure)
        self._backoff.failed()
        remedy = "" if failure.check(InTheWayError) else f". {REMEDY}"
        self._set_problem(f"{reason(failure.value)}{remedy}; it tries again")

    def _is_late(self) -> None:
        if not self._late:
            self._log.warn(
                "The {name} is not written after {s:g} s. Programs that hear of the change may read the old {name}",
                name=self.name,
                s=HEARD_WITHIN_S,
            )
        self._late = True

    def _is_slow(self) -> None:
        self._set_problem(f"the disk has not answered for {SLOW_S:g} s. {REMEDY}; it tries again")

    def _set_problem(self, why: str, what: str = "cannot be written") -> None:
        problem = f"{self._path}: {why}"
        if problem != self.problem:
            self._log.error("The {name} {what}. {problem}", name=self.name, what=what, problem=problem)
        self.problem = problem

    def _ended(self, _: None) -> None:
        """Write a new value now. Else look, or try again, after a pause."""
        self._cancel_calls()
        self._busy, begun = False, self._begun
        if self._has_news:
            self._begin()
        elif self.running:
            self._next = self._reactor.callLater(self._backoff.delay_s or LOOK_INTERVAL_S, self._begin)
        else:
            self._end()
        for reader in [each for each, state in self._readers.items() if state <= begun or not self._busy]:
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
        self._log.failure("A fault in the {name}", failure=failure, name=self.name)


def replace_text(path: Path, text: bytes) -> None:
    """Replace the file at `path` by this text and a line feed. Readers see the old file or the new one, both whole.

    If a link is at `path`, replace the file to which it leads. The new file is open to those to whom the old one was.

    The new file is made under one fixed name beside it, so that repeated crashes leave one such file at most. It is
    synced before it is renamed: a file system may keep the rename and lose the text, and a power cut would leave an
    empty file. If the rename itself is lost, the old file is there until the node starts again.

    Raises:
        OSError: the system refused. The old file is as it was.
    """
    old = status_of(path)  # first: the system refuses links that another user has put into a folder such as /tmp
    place = resolve_link(path)
    new = place.with_name(f".{place.name}.new")
    try:
        new.unlink(missing_ok=True)
        write_synced(new, text + b"\n", old)
        new.replace(place)
    except BaseException as error:
        with suppress(OSError):  # report the first error, not this one
            new.unlink()
        if isinstance(error, OSError) and error.errno == errno.EBUSY:
            what = "this one file is mounted, so it cannot be replaced. Mount the folder that it is in"
            raise InTheWayError(errno.EBUSY, what) from None
        raise


def status_of(path: Path) -> os.stat_result | None:
    """Return owner, mode and so on of the file at `path`, or to which a link there leads; None if there is none."""
    try:
        return path.stat()
    except FileNotFoundError:
        return None


def mark_of(status: os.stat_result | None) -> Mark | None:
    """Return what differs after a change of the content. Mode and owner do not count: people may change them."""
    return None if status is None else (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns)


def _holds(path: Path, data: bytes) -> bool:
    """Return whether a file has this content. Read no other kind of file, which may never end."""
    status = status_of(path)
    if status is None or not stat.S_ISREG(status.st_mode) or status.st_size != len(data):
        return False
    with suppress(OSError):  # closed to this user, or just removed
        return path.read_bytes() == data
    return False


def write_synced(path: Path, data: bytes, old: os.stat_result | None) -> None:
    """Make a file that is open to those to whom the old one is, and wait until its content is on the disk.

    Raises:
        InTheWayError: this user cannot keep the owner of the old file, which is closed to others.
    """
    # O_EXCL: do not write through a link that somebody has put there.
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        if old is not None:
            _keep_owner(file.fileno(), old)
        os.fchmod(file.fileno(), MODE if old is None else old.st_mode & 0o777)
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def _keep_owner(descriptor: int, old: os.stat_result) -> None:
    new = os.fstat(descriptor)
    if (new.st_uid, new.st_gid) == (old.st_uid, old.st_gid):
        return
    try:
        os.fchown(descriptor, old.st_uid, old.st_gid)
    except OSError:  # no permission; or the owner is unknown in this container
        if not old.st_mode & stat.S_IROTH:  # else everybody may read the new file, too, whoever owns it
            what = "the file is closed to others, and only root can keep its owner and group"
            remedy = "Give it to onevalue's user and a group of that user, or let everybody read it"
            raise InTheWayError(errno.EPERM, f"{what}. {remedy}") from None
