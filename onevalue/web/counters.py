"""Counters of the HTTP server, and the last write that changed the value, for /v1/status and /metrics."""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from onevalue.store.state import State
from onevalue.store.store import Change, Store


@dataclass(slots=True)
class Traffic:
    """Counters of connections and requests since startup, and gauges of those now open.

    Attributes:
        connections_refused: connections closed immediately, because too many were open.
        requests_refused: requests rejected before routing as malformed, too large or too slow.
        requests_expired: requests that did not arrive completely in time. They also count in `requests_refused`.
        requests_denied: requests rejected before routing with 401, 403 or 421.
        watchers_refused: streams and long polls rejected because there were too many.
    """

    connections: int = 0
    connections_refused: int = 0
    requests_refused: int = 0
    requests_expired: int = 0
    requests_denied: int = 0
    requests_remembered: int = 0
    errors: int = 0
    watchers: int = 0
    watchers_refused: int = 0
    connections_max: int = 0
    watchers_max: int = 0


UNROUTED: Final = "none"  # the route label of requests that were answered before routing
_METHODS: Final = frozenset([b"GET", b"HEAD", b"POST", b"PUT", b"DELETE", b"PATCH", b"OPTIONS"])


class Served:
    def __init__(self) -> None:
        self._counts: Counter[tuple[bytes, str, int]] = Counter()

    def count(self, method: bytes, route: str, code: int) -> None:
        """Count a response. Unknown methods count as "other", because a client could invent any number of them."""
        self._counts[method if method in _METHODS else b"other", route, code] += 1

    def rows(self) -> list[tuple[str, str, int, int]]:
        """Return method, route, status and count, sorted."""
        return sorted((method.decode(), route, code, count) for (method, route, code), count in self._counts.items())


class LastChangingWrite:
    """Tracks the last write that changed the value, ignoring later writes of the same value.

    Args:
        kept: the last write that changed the value, as read from the journal at startup; None if unknown.

    Attributes:
        state: the state that the write produced. The current state may have a later time and another author.
    """

    def __init__(self, store: Store, kept: State | None) -> None:
        self.state = kept or store.current
        store.observe(self._changed)
        store.observe_explanations(self._explained)

    def _changed(self, change: Change) -> None:
        if change.new.text != change.old.text:
            self.state = change.new

    def _explained(self, state: State) -> None:
        if state == self.state:
            self.state = state
