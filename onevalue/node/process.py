"""Settings, figures and signals of the whole process.

The functions set the clock, threads, open files and garbage collection, so that nothing holds up the reactor.
`Collector` collects garbage in turns of its own: with thousands of members it takes 30 to 60 ms, and Python would do it
in the middle of a long turn. `LagProbe` measures how late the reactor is. `Reloading` has files read again at SIGHUP,
and ends a node whose terminal was closed.
"""

import gc
import os
import resource
import signal
import sys
import time
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Any

from twisted.application.service import Service
from twisted.internet.error import ReactorNotRunning
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python import log
from twisted.python.failure import Failure

from onevalue.common.errors import ConfigError
from onevalue.common.metrics import Histogram, LagFigures
from onevalue.common.services import RepeatingService
from onevalue.common.types import Reactor

SWITCH_INTERVAL_S = 0.0005
"""Time that a computing thread may keep the reactor waiting. Python's default is ten times as long.

The reactor may wait for this time after each system call: several times for each packet.
"""

GC_THRESHOLDS = (5_000, 5, 2**31 - 1)
"""Python collects young objects often, and old ones never: `Collector` does that."""

SINCE_BOOT: Callable[[], float] = (
    partial(time.clock_gettime, time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic
)
"""Seconds of a clock that never goes back."""

_LOG = Logger(namespace="onevalue")


def use_monotonic_clock(reactor: Reactor) -> None:
    """Give the reactor a clock that never goes back. Do nothing if delayed calls exist already.

    Twisted uses the wall clock. If somebody sets that back by an hour, no timer fires for an hour. Where the system can
    tell, the clock also counts the time in which this host was suspended: what was heard before the night is old.
    """
    if not reactor.getDelayedCalls():
        reactor.seconds = SINCE_BOOT


def open_files_max() -> int:
    """Return how many files and sockets this process may have open."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft


def allow_open_files(wanted: int) -> None:
    """Raise the soft limit of open files to `wanted`, or to the hard limit if that is lower.

    The usual soft limit of 1024 is meant for programs that call select().
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    if soft != resource.RLIM_INFINITY and soft < allowed:
        with suppress(OSError, ValueError):  # the system has a lower limit; the old one stays
            resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))


def tune() -> None:
    """Shorten the pauses that threads and the garbage collector cause, and the way to each socket that is ready.

    Only `Collector` looks again at the objects that exist now. Hardly any of them is garbage.
    """
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.set_threshold(*GC_THRESHOLDS)
    gc.freeze()
    log.callWithLogger = call_plainly  # type: ignore[assignment]  # reactors have no other way to do without it


def call_plainly(_socket: object, function: Callable[..., object], *arguments: object, **keywords: object) -> object:
    """Call a function for a socket that is ready, and log what it raises.

    Twisted would first note the socket's name for its old way of logging, which takes a quarter of the time of a read.
    """
    try:
        return function(*arguments, **keywords)
    except Exception:  # noqa: BLE001  # the other sockets must be served
        _LOG.failure("serving a socket failed")
        return None


def has_terminal() -> bool:
    """Return whether standard input is a terminal that is still open."""
    return os.isatty(0)


def stop(reactor: Reactor) -> None:
    """Stop the reactor, and with it the node, unless it stops already."""
    with suppress(ReactorNotRunning):
        reactor.stop()


LOOK_INTERVAL_S = 0.5
"""From one look of `Collector` or `LagProbe` to the next.

`LagProbe` sees each stall of this length, and a shorter one with a probability of its length / LOOK_INTERVAL_S. Two
calls a second cost some 0.01% of a processor.
"""

YOUNGER_MAX = 5
"""Collections of younger objects after which older ones are collected: after about 125,000 new objects."""

ALL_EVERY = 40
"""Every 40th collection looks at all objects. The others leave out the objects that the last one found alive."""

OLD_OBJECTS_MAX = 250_000
"""The look at all objects waits while more are alive, but not for longer than ALL_EVERY collections.

A node with 16,000 members has 140,000. It has a million while it reads and merges the largest messages, and to look at
them all would hold up the reactor for 150 ms.
"""


class Collector(RepeatingService):
    """Collect the garbage of long-lived objects, in turns of the reactor of their own."""

    name = "collector"

    def __init__(self, reactor: IReactorTime) -> None:
        super().__init__(reactor, LOOK_INTERVAL_S)
        self._looks = 0

    def _look(self) -> None:
        is_due = gc.get_count()[2] >= YOUNGER_MAX
        self._looks += is_due
        at_all = (self._looks >= ALL_EVERY and gc.get_freeze_count() <= OLD_OBJECTS_MAX) or self._looks >= 2 * ALL_EVERY
        if at_all:
            self._looks = 0
            gc.unfreeze()
        if is_due or at_all:
            gc.collect()
            gc.freeze()


STALL_MIN_S = 0.25
"""A lag from which on it counts as a stall and is logged: half of what a probe on a LAN waits for its ack."""

PEAK_AGE_MAX_S = 60.0
"""How long the largest lag is remembered."""

LINE_PAUSE_S = 10.0
"""Minimum time between two stall warnings, unless the second stall is at least twice as long."""

BUCKETS_S = (0.001, 0.005, 0.02, 0.1, 0.25, 1.0, 5.0)
"""Upper bounds of the histogram."""


class LagProbe(RepeatingService):
    """Measure every LOOK_INTERVAL_S how late the reactor makes its calls.

    A late call means a stopped process, a busy processor or a long computation. Gossip looks for itself
    (`gossip/swim/gossip.py`), as it must know before its own timers act.
    """

    name = "lag probe"

    def __init__(self, reactor: IReactorTime) -> None:
        super().__init__(reactor, LOOK_INTERVAL_S)
        self._lag_s = 0.0
        self._stalls = 0
        self._lags = Histogram(BUCKETS_S)
        self._peaks: deque[tuple[float, float]] = deque()  # time and lag; each lag is larger than all behind it
        self._line_at = float("-inf")
        self._logged_lag_s = 0.0
        self._untold = 0

    def figures(self) -> LagFigures:
        """Return what was measured so far."""
        return LagFigures(self._lag_s, self._peaks[0][1] if self._peaks else 0.0, self._stalls, self._lags)

    def _look(self) -> None:
        now = self._reactor.seconds()
        lag_s = max(0.0, now - self._due_s)
        self._lag_s = lag_s
        self._lags.observe(lag_s)
        while self._peaks and self._peaks[-1][1] <= lag_s:
            self._peaks.pop()
        self._peaks.append((now, lag_s))
        while now - self._peaks[0][0] > PEAK_AGE_MAX_S:
            self._peaks.popleft()
        if lag_s >= STALL_MIN_S:
            self._stalls += 1
            self._tell(lag_s, now)

    def _tell(self, lag_s: float, now: float) -> None:
        if now - self._line_at < LINE_PAUSE_S and lag_s < 2 * self._logged_lag_s:
            self._untold += 1
            return
        more = f"; {self._untold} times since the last such line" if self._untold else ""
        self._log.warn("this node stood still for {lag_s:.2f} s{more}", lag_s=lag_s, more=more)
        self._line_at, self._logged_lag_s, self._untold = now, lag_s, 0


Reload = Callable[[], None]
"""Reads a file again. If the file is wrong, raises ConfigError and changes nothing."""


class Reloading(Service):
    """Call all observers at each SIGHUP. But if this process had a terminal, and that was closed, stop the reactor.

    A process that was started with SIGHUP ignored only reloads.

    Args:
        reactor: makes the calls.
        around: a context in which the calls are made.

    Attributes:
        errors: a message for each file that the last reload rejected.
    """

    name = "reloading"
    log = Logger()

    def __init__(self, reactor: Reactor, around: Callable[[], AbstractContextManager[None]] = nullcontext) -> None:
        self.errors: list[str] = []
        self._reactor = reactor
        self._around = around
        self._observers: list[tuple[Reload, str]] = []
        self._former: Any = None
        self._installed: Any = None
        self._had_terminal = False

    def observe_reload(self, observer: Reload, kept: str = "one part stays as it was") -> None:
        """Call `observer` at each SIGHUP, after the observers that were added before.

        `kept` is what the log says if its file is wrong: "the tokens stay as they were". Other files may have changed.
        """
        self._observers.append((observer, kept))

    def startService(self) -> None:
        """Handle the signal once the reactor runs: Twisted sets its own handlers before that."""
        super().startService()
        self._reactor.callWhenRunning(self._install)

    def stopService(self) -> None:
        """Restore the handler from before, unless somebody has set another one since."""
        super().stopService()
        if self._installed is not None and signal.getsignal(signal.SIGHUP) is self._installed:
            signal.signal(signal.SIGHUP, self._former)
        self._installed = self._former = None

    def reload(self) -> None:
        """Call all observers, and log what goes wrong."""
        if not self.running:
            return
        self.log.info("SIGHUP: reading again what can change while the node runs")
        self.errors = []
        with self._around():
            for observer, kept in self._observers:
                self._call(observer, kept)

    def _call(self, observer: Reload, kept: str) -> None:
        try:
            observer()
        except ConfigError as error:
            self.log.error("{kept}: {why}", kept=kept, why=str(error))  # noqa: TRY400  # the line says all
            self.errors.append(f"{kept}: {error}")
        except Exception:  # noqa: BLE001  # the other observers must be called
            self.log.failure("a part could not reload", Failure())

    def _install(self) -> None:
        if self.running and self._installed is None:
            # A daemon has left its terminal by now. A caller that ignores SIGHUP wants the node to outlive it.
            self._had_terminal = has_terminal() and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN
            self._installed = self._heard
            # None if the handler was not set from Python; it cannot be restored then
            self._former = signal.signal(signal.SIGHUP, self._installed) or signal.SIG_DFL

    def _heard(self, _number: int, _frame: object) -> None:
        self._reactor.callFromThread(self._act)  # a signal handler may interrupt any code

    def _act(self) -> None:
        if self._had_terminal and not has_terminal():
            self._former = signal.SIG_IGN  # the shell sends the signal again, which would kill a node that stops
            self.log.info("the terminal was closed, so this node stops")
            stop(self._reactor)
        else:
            self.reload()
