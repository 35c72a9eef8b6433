"""Network namespaces, which a thread enters to create sockets and processes there.

A namespace is held only by a file descriptor of this process, so it disappears however the process ends.
"""

import ctypes
import os
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from tests.lab.errors import LabError

PATH = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
TREE_UNDER_TEST = {name: os.environ[name] for name in ["PYTHONPATH"] if name in os.environ}
COMMAND_TIME_MAX_S = 120.0

_OWN = "/proc/thread-self/ns/net"
_CLONE_NEWNET = 0x40000000
_CLONE_NEWUTS = 0x04000000
_LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(eq=False)
class Namespace:
    """A place for sockets and processes.

    Attributes:
        path: the file of the network namespace; None for the one that the calling thread is in.
        hostname: what a `Process` sees there; None for this machine's.
    """

    path: str | None = None
    hostname: str | None = None

    @contextmanager
    def inside(self) -> Iterator[None]:
        """Move this thread into the namespace for the duration of the block."""
        if self.path is None:
            yield
            return
        with _returning():
            enter(self.path)
            yield

    def run(self, *command: str, stdin: str = "", admitted: Sequence[int] = (0,)) -> str:
        """Run a short command, and return its output. Raise LabError unless its exit status is admitted."""
        with self.inside():
            done = subprocess.run(
                command,
                input=stdin,
                env={"PATH": PATH, **TREE_UNDER_TEST},
                capture_output=True,
                text=True,
                timeout=COMMAND_TIME_MAX_S,
                check=False,
                start_new_session=True,  # Ctrl-C is for the caller, which then cleans up
            )
        if done.returncode not in admitted:
            reason = done.stderr.strip() or done.stdout.strip()
            raise LabError(f"{' '.join(command)}: exit status {done.returncode}: {reason}")
        return done.stdout


LOCAL = Namespace()


def create() -> int:
    """Create a network namespace, and return the file descriptor that holds it."""
    with _returning():
        _check(_LIBC.unshare(_CLONE_NEWNET))
        return os.open(_OWN, os.O_RDONLY)


def enter(path: str) -> None:
    """Move this thread into the network namespace at this path."""
    file = os.open(path, os.O_RDONLY)
    try:
        _check(_LIBC.setns(file, _CLONE_NEWNET))
    finally:
        os.close(file)


def take_hostname(hostname: str) -> None:
    """Change the hostname for this process alone."""
    _check(_LIBC.unshare(_CLONE_NEWUTS))
    socket.sethostname(hostname)


@contextmanager
def _returning() -> Iterator[None]:
    home = os.open(_OWN, os.O_RDONLY)
    try:
        yield
    finally:
        result = _LIBC.setns(home, _CLONE_NEWNET)
        os.close(home)
        _check(result)


def _check(result: int) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
