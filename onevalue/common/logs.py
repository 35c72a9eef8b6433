"""Log what others did: in printable text, and at a bounded rate.

Whoever can reach the ports of a node can cause such lines at any rate, and could fill the disk.
"""

from collections.abc import Callable
from typing import Any

from twisted.logger import Logger, LogLevel
from twisted.python.failure import Failure

from onevalue.common.escaping import escape_controls

LINES_MAX = 200
"""Lines that are usually written in one period. The others are counted."""

PERIOD_S = 10.0
"""Usual length of a period."""

SHOWN_MAX = 200
"""Characters of a foreign text in one line: enough for the message of a write."""


class LimitedLog:
    """Pass a bounded number of lines in each period on to a log, and report how many were left out.

    Args:
        log: the log of the calling class.
        seconds: returns the seconds of the reactor.
        lines_max: lines in one period.
        period_s: seconds of a period.
    """

    def __init__(
        self, log: Logger, seconds: Callable[[], float], lines_max: int = LINES_MAX, period_s: float = PERIOD_S
    ) -> None:
        self._log = log
        self._seconds = seconds
        self._lines_max = lines_max
        self._period_s = period_s
        self._period_start = float("-inf")
        self._lines = 0

    def info(self, line: str, **fields: object) -> None:
        """See twisted.logger.Logger."""
        self._emit(LogLevel.info, line, fields)

    def info_of(self, compute: Callable[[], tuple[str, dict[str, object]]]) -> None:
        """Log what `compute` returns, a line and its fields. If the line is left out, save the time to compute it."""
        if self._passes():
            self._write(LogLevel.info, *compute())

    def warn(self, line: str, **fields: object) -> None:
        """See twisted.logger.Logger."""
        self._emit(LogLevel.warn, line, fields)

    def error(self, line: str, **fields: object) -> None:
        """See twisted.logger.Logger."""
        self._emit(LogLevel.error, line, fields)

    def failure(self, line: str, failure: Failure, **fields: str) -> None:
        """See twisted.logger.Logger."""
        if self._passes():
            self._log.failure(line, failure, LogLevel.critical, **fields)

    def observer_failed(self, error: Exception) -> None:
        """Log the exception of a `Signal`'s observer."""
        self.failure("an observer failed; the node continues", Failure(error))

    def _emit(self, level: Any, line: str, fields: dict[str, object]) -> None:
        if self._passes():
            self._write(level, line, fields)

    def _write(self, level: Any, line: str, fields: dict[str, object]) -> None:
        printable = {name: shown(each) if isinstance(each, str) else each for name, each in fields.items()}
        self._log.emit(level, line, **printable)

    def _passes(self) -> bool:
        now = self._seconds()
        if not self._period_start <= now < self._period_start + self._period_s:  # also when the clock stepped back
            if self._lines > self._lines_max:
                self._log.warn("{count} more lines were left out of the log", count=self._lines - self._lines_max)
            self._period_start, self._lines = now, 0
        self._lines += 1
        return self._lines <= self._lines_max


def shown(text: str) -> str:
    """Return the first SHOWN_MAX characters of an untrusted string, escaped for one log line."""
    return escape_controls(text[:SHOWN_MAX])


def reason(error: BaseException | None) -> str:
    """Return why SQLite or the system refused something, in one line without a full stop."""
    name = getattr(error, "sqlite_errorname", None)
    text = (error.strerror if isinstance(error, OSError) else None) or str(error)
    return f"{text} ({name})" if name else text
