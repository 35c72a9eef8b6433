"""Run the command of `onevalue once` as `env` would, but keep track of its descendants.

The command stays in the caller's process group, so the terminal, job control and signals to the group work as they do
without a wrapper. A signal sent only to `onevalue once` is forwarded to all descendants. Otherwise a shell script would
exit and leave its child running. After a signal, the task ends when the descendants have exited, or at another Ctrl-C.

Unlike `env`, Python resets SIGPIPE to its default, and replaces the C locale with `LC_CTYPE=C.UTF-8`.
"""

import errno
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from onevalue.cli.processes.exec_errors import plain_script

SHELL = "/bin/sh"
PROC = Path("/proc")

POLL_INTERVAL_S = 0.02

SCAN_INTERVAL_S = 0.2
"""The polling interval while only descendants remain. It is longer because each check lists all processes."""

GROUP_DELAY_MAX_S = 0.2
"""How long to wait for the sentinel process to exit, which shows that a signal went to the whole process group."""

PR_SET_CHILD_SUBREAPER = 36


def signals(*names: str) -> list[signal.Signals]:
    """Return the numbers of the named signals, skipping any that this platform lacks."""
    return [getattr(signal, name) for name in names if hasattr(signal, name)]


TERMINATING = signals("SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM")
"""Termination signals, which are forwarded to the command and its descendants."""

USER_DEFINED = signals("SIGUSR1", "SIGUSR2")
"""User-defined signals, which are forwarded to the command but not to its descendants."""


class Entry(NamedTuple):
    parent: int
    is_zombie: bool


class ProcessTree:
    """A command and its descendants, except those that have left the session to become daemons.

    Raises:
        OSError: the command cannot be started.

    Attributes:
        lingering: the descendants that are still being waited for after a signal has ended the command itself.
    """

    def __init__(self, command: Sequence[str]) -> None:
        self.lingering: list[int] = []
        self._received: list[tuple[int, bool]] = []
        self._terminating = self._abandoned = self._busy = False
        self._known: list[int] = []  # without a subreaper, orphans cannot be found again
        self._inherited = _descendants(process_table(), [os.getpid()])  # children of a shell that called exec
        self._adopts = _set_subreaper(on=True)
        self._sentinel = _sentinel()
        try:
            self._child = _spawn(command)
        except OSError:
            self.close()
            raise

    def receive(self, number: int, *, before_start: bool = False) -> None:
        """Forward a signal to the command. A signal handler may call this."""
        self._received.append((number, before_start))
        if not self._busy:
            with self._exclusive():
                self._forward_all()

    @contextmanager
    def _exclusive(self) -> Iterator[None]:
        """Within this context, signal handlers only queue their signal, because Popen's methods are not reentrant."""
        self._busy = True
        try:
            yield
        finally:
            self._busy = False

    def wait(self, seconds: float) -> int | None:
        """Wait up to `seconds`. Return the exit status (negative for a signal), or None if it is still running."""
        with self._exclusive():
            return self._wait(seconds)

    def _wait(self, seconds: float) -> int | None:
        until = time.monotonic() + seconds
        while True:
            if self._sentinel is not None and self._sentinel.poll() is not None and not self._received:
                self._replace_sentinel()  # it was signalled alone
            self._forward_all()
            status = self._child.poll()
            self._reap_orphans()
            if status is not None and not self._received:
                was_signalled = self._terminating or status < 0
                self.lingering = self._members() if was_signalled and not self._abandoned else []
                if not self.lingering:
                    return status
            if time.monotonic() >= until:
                return None
            if status is None:
                with suppress(subprocess.TimeoutExpired):
                    self._child.wait(POLL_INTERVAL_S)
            else:
                time.sleep(SCAN_INTERVAL_S)

    def close(self) -> None:
        """Stop the sentinel, and stop adopting orphans."""
        self._busy = True
        self._stop_sentinel()
        if self._adopts:
            _set_subreaper(on=False)

    def _forward_all(self) -> None:
        while self._received:
            number, before_start = self._received.pop(0)
            self._forward(number, before_start=before_start)

    def _forward(self, number: int, *, before_start: bool) -> None:
        if number == signal.SIGINT and self.lingering:  # a second Ctrl-C
            self._abandoned = True
        if number in TERMINATING:
            self._terminating = True
        if self._reached_group() and not before_start:
            return
        pids = [self._child.pid] if self._child.poll() is None else []
        if number in TERMINATING:
            pids += self._members()
        for pid in dict.fromkeys(pids):
            with suppress(ProcessLookupError, PermissionError):  # sudo forwards to the processes of another user
                os.kill(pid, number)

    def _reached_group(self) -> bool:
        """Return whether the command has received the signal too. A duplicate could abort its cleanup."""
        if self._sentinel is None:
            return os.name != "posix"  # a Windows console signals all its processes
        try:
            self._sentinel.wait(GROUP_DELAY_MAX_S)
        except subprocess.TimeoutExpired:
            return False
        self._replace_sentinel()
        return True

    def _replace_sentinel(self) -> None:
        self._stop_sentinel()
        self._sentinel = _sentinel()

    def _stop_sentinel(self) -> None:
        if self._sentinel is not None:
            with self._sentinel:
                self._sentinel.kill()

    def _members(self) -> list[int]:
        """Return the live processes of the tree, parents first."""
        table = process_table()
        outside = {*self._inherited, *_descendants(table, self._inherited), self._sentinel and self._sentinel.pid}
        found = [*self._known, *_descendants(table, [os.getpid(), *self._known])]
        alive = [pid for pid in dict.fromkeys(found) if pid in table and not table[pid].is_zombie]
        self._known = [pid for pid in alive if pid not in outside and _shares_session(pid)]
        return self._known

    def _reap_orphans(self) -> None:
        with suppress(ChildProcessError):
            while self._adopts:
                ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
                if not ended:
                    return
                own = [child for child in (self._child, self._sentinel) if child and child.pid == ended.si_pid]
                if own:
                    own[0].poll()
                else:
                    os.waitpid(ended.si_pid, 0)


def process_table() -> Mapping[int, Entry]:
    """Return all processes by PID. The table is empty on Windows."""
    table = {}
    if (PROC / "self" / "stat").exists():
        for path in PROC.glob("[0-9]*"):
            with suppress(OSError, ValueError):  # it has just ended
                state, parent = (path / "stat").read_bytes().rpartition(b")")[2].split()[:2]
                table[int(path.name)] = Entry(int(parent), state == b"Z")
        return table
    with suppress(OSError):
        listed = subprocess.run(["/bin/ps", "-A", "-o", "pid=,ppid=,stat="], capture_output=True, check=False)
        for pid, parent, state in map(bytes.split, listed.stdout.splitlines()):
            table[int(pid)] = Entry(int(parent), state.startswith(b"Z"))
    return table


def _descendants(table: Mapping[int, Entry], roots: Sequence[int]) -> list[int]:
    found: dict[int, None] = {}
    generation = set(roots)
    while children := [pid for pid, entry in table.items() if entry.parent in generation and pid not in found]:
        found.update(dict.fromkeys(children))
        generation = set(children)
    return list(found)


def _shares_session(pid: int) -> bool:
    with suppress(OSError):
        return os.getsid(pid) == os.getsid(0)
    return False


def _spawn(command: Sequence[str]) -> subprocess.Popen[bytes]:
    """Start a command with all inherited descriptors. Like execvp, run a script without `#!` in the shell."""
    try:
        return subprocess.Popen(command, close_fds=False)  # noqa: S603  # the user names the program
    except OSError as error:
        script = plain_script(command[0]) if error.errno == errno.ENOEXEC else None
        if script is None:
            raise
    return subprocess.Popen([SHELL, script, *command[1:]], close_fds=False)  # noqa: S603  # as above


def _sentinel() -> subprocess.Popen[bytes] | None:
    """Start a sentinel process in our process group. If it dies, a signal was sent to the group, not only to us."""
    with suppress(OSError):
        script = "trap exit HUP INT QUIT TERM USR1 USR2; read line"
        quiet = subprocess.DEVNULL
        return subprocess.Popen([SHELL, "-c", script], stdin=subprocess.PIPE, stdout=quiet, stderr=quiet)  # noqa: S603  # a constant
    return None


def _set_subreaper(*, on: bool) -> bool:
    """Turn Linux's reparenting of orphaned descendants to this process on or off. Return whether it worked."""
    with suppress(ImportError, OSError):
        import ctypes  # noqa: PLC0415  # not every build of Python has it

        return sys.platform == "linux" and not ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, int(on), 0, 0, 0)
    return False
