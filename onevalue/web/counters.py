"""What the HTTP server counts, and which write has changed the value last: for /v1/status and /metrics."""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from onevalue.store.state import State
from onevalue.store.store import Change, Store


@dataclass(slots=True)
class Traffic:
    """Numbers of connections and requests since the start, and of what is open now.

    Attributes:
        connections: open now.
        connections_refused: closed at once, because too many were open.
        requests_refused: answered with an error before any route, because of their form, size or slowness.
        requests_expired: those of `requests_refused` that were not complete in time.
        requests_denied: answered 401, 403 or 421 before any route.
        requests_remembered: answered from the cache (`response_cache`), without any route.
        errors: unexpected errors.
        watchers: streams, and reads that wait, open now.
        watchers_refused: streams and waiting reads that were refused, because there were too many.
        connections_max: bound of `connections`.
        watchers_max: bound of `watchers`.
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


UNROUTED: Final = "none"
"""The route of requests that were answered before any route."""

_METHODS: Final = frozenset([b"GET", b"HEAD", b"POST", b"PUT", b"DELETE", b"PATCH", b"OPTIONS"])


class Served:
    """Counts answers by method, route and status."""

    def __init__(self) -> None:
        self._answers: Counter[tuple[bytes, str, int]] = Counter()

    def count(self, method: bytes, route: str, code: int) -> None:
        """Count an answer. All unknown methods count as "other": a client could invent any number of them."""
        self._answers[method if method in _METHODS else b"other", route, code] += 1

    def rows(self) -> list[tuple[str, str, int, int]]:
        """Return method, route, status and number of answers, sorted."""
        return sorted((method.decode(), route, code, count) for (method, route, code), count in self._answers.items())


class LastChangingWrite:
    """Knows which write has changed the value last. Some programs write the same value again and again.

    Args:
        store: the value.
        kept: that write as the journal knows it from before the start; None if it does not.

    Attributes:
        state: the state that the write led to. The time and the author of the present one may be later ones.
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
