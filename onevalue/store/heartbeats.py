"""Detect programs that are stuck on an old value.

`Progress` runs in `onevalue watch --exec` and monitors its own program. `WatcherMonitor` runs in the node, keeps each
watcher's last heartbeat, and also notices a watcher that has frozen or died without signing off.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

STATES = ("idle", "busy", "hung", "failing", "stopped")

INTERVAL_S = 10.0
"""Time between two heartbeats."""

SILENT_AFTER_S = 3 * INTERVAL_S

FORGOTTEN_AFTER_S = 900.0
"""A silent watcher may have been killed on purpose, so it is forgotten after this time."""

STUCK_AFTER_S = 120.0
"""Default time after which a program counts as stuck, if one run lasts that long or all its runs keep failing.

The limit grows to twice the longest successful run.
"""

WATCHERS_MAX = 64
"""Maximum number of watchers that a node tracks."""


class Progress:
    """Tracks whether the program that a watcher runs is making progress. `state` may be read from another thread.

    Args:
        seconds: a monotonic clock.
        limit_s: `--stuck-after`; None for the adaptive default.
    """

    def __init__(self, seconds: Callable[[], float], limit_s: float | None = None) -> None:
        self._seconds = seconds
        self._adapts = limit_s is None
        self._limit_s = limit_s or STUCK_AFTER_S
        self._began_s: float | None = None
        self._failed_s: float | None = None  # the first of consecutive failures

    def begin(self) -> None:
        """Record that a run has begun."""
        self._began_s = self._seconds()

    def end(self, *, ok: bool) -> None:
        """Record the outcome of a run, or of other work that must succeed."""
        now, began_s, self._began_s = self._seconds(), self._began_s, None
        if ok and self._adapts and began_s is not None:
            self._limit_s = max(self._limit_s, 2 * (now - began_s))
        if ok or self._failed_s is None:
            self._failed_s = None if ok else now

    @property
    def state(self) -> str:
        """The program's current condition, as one of STATES."""
        now, began_s, failed_s = self._seconds(), self._began_s, self._failed_s
        if began_s is not None and now - began_s > self._limit_s:
            return "hung"
        if failed_s is not None and now - failed_s > self._limit_s:
            return "failing"
        return "idle" if began_s is None else "busy"


@dataclass
class _Watcher:
    program: str
    state: str
    last_heartbeat_s: float
    value_tag: str
    replaced: bool = False  # another watcher of the same program has started since


class WatcherMonitor:
    """Tracks the heartbeats of the `onevalue watch` processes that report to this node.

    Args:
        seconds: a monotonic clock.
        value_tag: returns the tag of the value that programs on this host read.
    """

    def __init__(self, seconds: Callable[[], float], value_tag: Callable[[], str]) -> None:
        self._seconds = seconds
        self._value_tag = value_tag
        self._watchers: dict[str, _Watcher] = {}  # by id, oldest heartbeat first

    def take(self, watcher_id: str, program: str, state: str) -> None:
        """Record a heartbeat."""
        if self._watchers.pop(watcher_id, None) is None:
            for each in self._watchers.values():
                each.replaced |= each.program == program
        if state != "stopped":
            self._watchers[watcher_id] = _Watcher(program, state, self._seconds(), self._value_tag())
        if len(self._watchers) > WATCHERS_MAX:
            del self._watchers[next(iter(self._watchers))]

    def stuck(self) -> Iterator[tuple[str, str]]:
        """Yield each stuck program with the reason: "hung", "failing" or "silent"."""
        for each in self._watchers.values():
            silence_s = self._seconds() - each.last_heartbeat_s
            if silence_s <= SILENT_AFTER_S:
                if each.state in {"hung", "failing"}:
                    yield each.program, each.state
            elif silence_s < FORGOTTEN_AFTER_S and not each.replaced:
                is_current = each.state == "idle" and each.value_tag == self._value_tag()
                if not is_current:
                    yield each.program, "silent"
