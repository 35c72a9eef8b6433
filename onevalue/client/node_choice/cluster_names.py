"""Which of a client's URLs lead to its own cluster, for streams and requests alike, without I/O."""

from collections.abc import Callable, Iterable
from typing import NamedTuple

OUTVOTING_URLS_MIN = 3  # with fewer URLs, the others cannot outvote the first

REMEMBERED_S = 60.0
"""How long a URL counts towards a new name. Otherwise two wrong URLs, months apart, would look like a renaming."""


class _Sighting(NamedTuple):
    name: str
    seen_s: float


class ClusterNames:
    """Keeps a client at its cluster if one URL comes to lead elsewhere, and follows a cluster that is renamed.

    Only several URLs can show a renaming. A single URL that changes its name may as well lead to staging, so a program
    that has flags from it refuses the new name (`keep`).

    Several threads may use one instance.

    Args:
        seconds: a monotonic clock.
        warn: receives the lines of `warn_of_foreign`.

    Attributes:
        own: the name of the client's cluster. If a cache file has not set it, the first named node does.
    """

    def __init__(
        self, urls: Iterable[str], seconds: Callable[[], float], warn: Callable[[str], object] = lambda _: None
    ) -> None:
        self.own = ""
        self._is_kept = False
        self._seconds = seconds
        self._warn = warn
        self._reported: dict[str, str] = {}  # for each foreign URL, the reason that the user knows
        self._sightings = dict.fromkeys(urls, _Sighting("", 0.0))

    def for_watch(self) -> ClusterNames:
        """Return the names for one watch. Requests to a single URL learn no name, and would erase what it has seen."""
        if len(self._sightings) > 1:
            return self
        return ClusterNames(self._sightings, self._seconds, self._warn)

    def keep(self, name: str) -> None:
        """Record the cluster whose flags the program uses, or "" if it has no name."""
        if len(self._sightings) == 1:
            self.own = name
            self._is_kept = True

    def note(self, url: str, name: str) -> None:
        """Record the cluster name in a node's response, or "" if it has none. Adopt a name that most URLs have."""
        now_s = self._seconds()
        self._sightings[url] = _Sighting(name, now_s)
        if not name:
            return
        recent = [seen.name for seen in list(self._sightings.values()) if now_s - seen.seen_s < REMEMBERED_S]
        has_majority = 2 * recent.count(name) > len(self._sightings)
        if not self.own or (has_majority and not self._is_kept):
            self.own = name

    def name_at(self, url: str) -> str:
        """Return the cluster name in the last response from this URL; "" if there was none."""
        seen = self._sightings.get(url)
        return "" if seen is None else seen.name

    def is_foreign(self, url: str) -> bool:
        """Return whether the last response from this URL named another cluster. An unnamed node matches."""
        seen = self._sightings.get(url)
        return seen is not None and seen.name not in {"", self.own}

    def reason(self, url: str) -> str:
        """Say why a foreign URL is skipped."""
        reason = f"it belongs to the cluster {self._sightings[url].name!r}, not to {self.own!r}"
        return f"{reason}. If that is intended, restart this program" if self._is_kept else reason

    def warn_of_foreign(self) -> None:
        """Log each URL that has become foreign since the last call."""
        reported = self._reported
        self.mark_reported()
        for url, reason in self._reported.items():
            if reported.get(url) != reason:
                self._warn(f"skipping {url}: {reason}")

    def mark_reported(self) -> None:
        self._reported = {url: self.reason(url) for url in list(self._sightings) if self.is_foreign(url)}
