"""Stream this node's log to `serf monitor`: first the recent backlog, then each new line."""

import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from twisted.logger import ILogObserver, LogEvent, LogLevel, formatEvent
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.errors import LocalProtocolError
from onevalue.common.types import Reactor

LINES_MAX: Final = 512  # number of recent log lines that are kept for new `serf monitor` clients
LINE_LENGTH_MAX: Final = 1024  # longer messages are truncated to this many characters

LEVELS: Final = ("TRACE", "DEBUG", "INFO", "WARN", "ERR")
"""Serf's log levels, in increasing severity. A watcher receives its level and above."""

_LEVELS: Final = {
    LogLevel.debug: LEVELS.index("DEBUG"),
    LogLevel.info: LEVELS.index("INFO"),
    LogLevel.warn: LEVELS.index("WARN"),
    LogLevel.error: LEVELS.index("ERR"),
    LogLevel.critical: LEVELS.index("ERR"),
}

Watcher = Callable[[str], None]


@implementer(ILogObserver)
class LogMonitor:
    """A Twisted log observer. Watchers are always called in the thread that created the observer.

    Args:
        reactor: the reactor, which must run in the thread that creates this observer.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._thread = threading.get_ident()
        self._lines: deque[tuple[int, str]] = deque(maxlen=LINES_MAX)
        self._unsent: deque[tuple[int, str]] = deque(maxlen=LINES_MAX)
        self._watchers: dict[object, tuple[int, Watcher]] = {}
        self._sending = False

    def __call__(self, event: LogEvent) -> None:
        line = (_level_of_event(event), line_of(event))
        if threading.get_ident() == self._thread:
            self._add(line)
        else:
            self._reactor.callFromThread(self._add, line)

    def begin(self, level: str, watcher: Watcher) -> Callable[[], None]:
        """Call `watcher` with the backlog and every new line at this level or above.

        Returns:
            A function that unsubscribes.

        Raises:
            LocalProtocolError: the level is unknown.
        """
        least = level_of(level)
        for number, line in list(self._lines):
            if number >= least:
                watcher(line)
        key = object()
        self._watchers[key] = (least, watcher)

        def unsubscribe() -> None:
            self._watchers.pop(key, None)

        return unsubscribe

    def _add(self, line: tuple[int, str]) -> None:
        self._lines.append(line)
        if not self._watchers:
            return
        self._unsent.append(line)
        if self._sending:  # logged by a watcher: the loop below will send it
            return
        self._sending = True
        try:
            for _ in range(LINES_MAX):  # bounded, in case a watcher logs on every line
                if not self._unsent:
                    break
                self._send(*self._unsent.popleft())
        finally:
            self._sending = False

    def _send(self, number: int, line: str) -> None:
        for least, watcher in list(self._watchers.values()):
            if number >= least:
                watcher(line)


def level_of(text: str) -> int:
    """Return the index of a case-insensitive level in LEVELS. Raise LocalProtocolError if it is unknown."""
    level = text.upper()
    if level not in LEVELS:
        raise LocalProtocolError(f"Unknown log level: {level}")
    return LEVELS.index(level)


def line_of(event: LogEvent) -> str:
    """Format a log event as Serf does: local time, level, source and message, on one line."""
    at = time.strftime("%Y/%m/%d %H:%M:%S", time.localtime(event.get("log_time", 0.0)))
    text = formatEvent(event)
    failure = event.get("log_failure")
    if isinstance(failure, Failure):
        text = f"{text}: {failure.getErrorMessage()}"
    source = str(event.get("log_namespace", "-"))
    line = f"{at} [{LEVELS[_level_of_event(event)]}] {source}: {text[:LINE_LENGTH_MAX]}"
    return "".join(char if char.isprintable() else " " for char in line)


def _level_of_event(event: LogEvent) -> int:
    return _LEVELS.get(event.get("log_level"), LEVELS.index("INFO"))
