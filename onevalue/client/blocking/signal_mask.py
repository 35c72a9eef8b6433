"""Keep our threads from accepting the application's signals.

The system gives a signal to any thread that does not block it. So if a program blocks SIGTERM to protect a critical
section, as Celery's pool does, one of our threads would accept it, and the handler would run inside that section.

Threads and subprocesses inherit the mask. So the application's own code, such as an observer, runs with the mask of
the application's thread that started ours.
"""

import _thread
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import BuiltinFunctionType

_NAMES = ("SIGALRM", "SIGCHLD", "SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM", "SIGUSR1", "SIGUSR2", "SIGWINCH")
_SIGNALS = frozenset(getattr(signal, name) for name in _NAMES) if hasattr(signal, "pthread_sigmask") else frozenset()


class _ThisThread(threading.local):
    blocked: frozenset[int] = frozenset()  # the signals that we block in this thread, and the application does not


_THIS_THREAD = _ThisThread()


@contextmanager
def blocking() -> Iterator[frozenset[int]]:
    """Block the signals while a thread starts, so that it never accepts one. Yield what it must pass to `adopt`."""
    is_greenlet = not isinstance(_thread.start_new_thread, BuiltinFunctionType)  # it shares its caller's mask
    if is_greenlet or not _SIGNALS:
        yield frozenset()
        return
    added = _SIGNALS - signal.pthread_sigmask(signal.SIG_BLOCK, ())
    try:
        signal.pthread_sigmask(signal.SIG_BLOCK, added)  # it runs pending handlers, which may raise
        yield added | _THIS_THREAD.blocked
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, added)


def adopt(blocked: frozenset[int]) -> None:
    _THIS_THREAD.blocked = blocked


@contextmanager
def as_in_the_application() -> Iterator[None]:
    blocked = _THIS_THREAD.blocked
    if not blocked:
        yield
        return
    signal.pthread_sigmask(signal.SIG_UNBLOCK, blocked)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_BLOCK, blocked)
