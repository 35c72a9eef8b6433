"""Process-wide settings and signals, for a node that owns its process (daemon.py)."""

import codecs
import gc
import os
import resource
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from twisted.application.service import Service
from twisted.internet.error import ReactorNotRunning
from twisted.logger import Logger

from onevalue.common.installation import PACKAGE
from onevalue.common.types import Reactor

SWITCH_INTERVAL_S = 0.0005
"""How long a CPU-bound thread may hold the GIL. Python's default is ten times as long.

The reactor may have to wait this long for the GIL after each system call, several times per packet.
"""

SINCE_BOOT: Callable[[], float] = (
    partial(time.clock_gettime, time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic
)
"""A monotonic clock, in seconds."""

_LOG = Logger(namespace="onevalue")


def use_monotonic_clock(reactor: Reactor) -> None:
    """Give the reactor a monotonic clock, unless it already has delayed calls.

    By default Twisted uses the wall clock, so setting the time back by an hour would stop all timers for an hour. Where
    possible, the new clock includes time spent suspended, so that information from before a suspend counts as old.
    """
    if not reactor.getDelayedCalls():
        reactor.seconds = SINCE_BOOT


def open_files_max() -> int:
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft


def allow_open_files(wanted: int) -> None:
    """Raise the soft limit of open files to `wanted`, or to the hard limit if that is lower.

    The usual soft limit of 1024 is meant for programs that call select().
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    if soft != resource.RLIM_INFINITY and soft < allowed:
        with suppress(OSError, ValueError):  # the system's limit is lower; keep the old one
            resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))


def has_terminal() -> bool:
    """Return whether standard input is a terminal that is still open."""
    return os.isatty(0)


def stop(reactor: Reactor) -> None:
    """Stop the reactor, and with it the node, unless it is already stopping."""
    with suppress(ReactorNotRunning):
        reactor.stop()


def _warn_of_unreadable_code() -> None:
    for path in (sys.base_prefix, PACKAGE):
        if not os.access(path, os.R_OK, effective_ids=True):
            _LOG.warn(
                "this user cannot read {path}, so code that is loaded on demand will fail, as for /metrics."
                " Install Python and OneValue where the user of --uid can read them",
                path=str(path),
            )


class ProcessService(Service):
    """Tunes the interpreter, and calls `reload` on SIGHUP.

    If SIGHUP means that the terminal has closed, the service stops the reactor instead. It does not stop the reactor if
    SIGHUP was ignored at startup, as under nohup.
    """

    name = "process"

    def __init__(self, reactor: Reactor, reload: Callable[[], None]) -> None:
        self._reactor = reactor
        self._reload = reload
        self._previous: Any = None
        self._had_terminal = False

    def privilegedStartService(self) -> None:
        codecs.lookup("idna")  # every request needs it, and the user of --uid may be unable to import it

    def startService(self) -> None:
        """Install the handler once the reactor runs, which is after Twisted has installed its own."""
        super().startService()
        _warn_of_unreadable_code()
        sys.setswitchinterval(SWITCH_INTERVAL_S)
        gc.freeze()  # modules and services live until the end, so collections need not scan them
        self._reactor.callWhenRunning(self._install)

    def stopService(self) -> None:
        """Restore the previous handler, unless another one has been installed since."""
        super().stopService()
        if signal.getsignal(signal.SIGHUP) == self._on_signal:
            signal.signal(signal.SIGHUP, self._previous)

    def _install(self) -> None:
        if self.running and signal.getsignal(signal.SIGHUP) != self._on_signal:
            # A daemon has detached from its terminal by now.
            self._had_terminal = has_terminal() and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN
            # None means a handler that was not installed from Python and cannot be restored.
            self._previous = signal.signal(signal.SIGHUP, self._on_signal) or signal.SIG_DFL

    def _on_signal(self, _number: int, _frame: object) -> None:
        self._reactor.callFromThread(self._handle)  # a signal handler may interrupt any code

    def _handle(self) -> None:
        if self._had_terminal and not has_terminal():
            self._previous = signal.SIG_IGN  # the shell sends the signal again, which would kill the stopping node
            _LOG.info("the terminal was closed, so this node is stopping")
            stop(self._reactor)
        elif self.running:
            self._reload()
