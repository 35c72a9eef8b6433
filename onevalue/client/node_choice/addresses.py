"""In which order a client tries the IP addresses of a URL, and how far away they are, without I/O.

One DNS name may stand for all nodes. The kernel of a frozen node still accepts connections, so connecting does not show
which address works, and the resolver may put the same address first every time.
"""

import ipaddress
from collections import Counter
from collections.abc import Iterable
from urllib.parse import urlsplit

URLS_MAX = 256  # beyond this, a client forgets what it has learned

LOOKUP_LIFETIME_S = 10.0
"""How long requests reuse a lookup, while its addresses respond. With a dead name server, a lookup takes seconds."""

RESPONSE_TIME_MIN_S = 0.25
RESPONSE_TIME_MAX_S = 1.0
ROUND_TRIPS_PER_REQUEST = 4  # one for TCP, up to two for TLS, and one for HTTP


class Addresses:
    """The last known addresses of each URL, the most promising first. Several threads may use one instance."""

    def __init__(self) -> None:
        self._by_url: dict[str, list[str]] = {}
        self._connection_times_s: dict[str, float] = {}

    def ordered(self, url: str, found: Iterable[str]) -> list[str]:
        """Record the result of a lookup, and return it in the order to try. New addresses come last."""
        addresses = dict.fromkeys(found)
        known = [address for address in self._by_url.get(url, ()) if address in addresses]
        ordered = list(dict.fromkeys([*known, *addresses]))
        if url not in self._by_url and len(self._by_url) >= URLS_MAX:
            self._by_url.clear()
        self._by_url[url] = ordered
        return ordered

    def note_success(self, url: str, address: str) -> None:
        if known := self._by_url.get(url):
            self._by_url[url] = sorted(known, key=lambda other: other != address)

    def note_failure(self, url: str, address: str | None = None) -> None:
        """Try this address last. By default it is the first, at which an attempt in progress has begun."""
        if known := self._by_url.get(url):
            failed = address or known[0]
            self._by_url[url] = sorted(known, key=lambda other: other == failed)

    def note_connection(self, url: str, time_s: float) -> None:
        """Record how long TCP took to connect. The peer's kernel does that, even if the node is busy or frozen."""
        if url not in self._connection_times_s and len(self._connection_times_s) >= URLS_MAX:
            self._connection_times_s.clear()
        self._connection_times_s[url] = time_s

    def response_time_s(self, url: str) -> float:
        """Return the time within which a healthy node at this distance responds on a new connection."""
        network_s = ROUND_TRIPS_PER_REQUEST * self._connection_times_s.get(url, 0.0)
        return min(RESPONSE_TIME_MIN_S + network_s, RESPONSE_TIME_MAX_S)

    def host_count(self, url: str) -> int | None:
        """Return how many hosts a URL stands for; None before its lookup. One host may have both kinds of address."""
        if known := self._by_url.get(url):
            return max(Counter(":" in address for address in known).values())
        return 1 if _is_one_host(urlsplit(url).hostname or "") else None


def _is_one_host(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return name == "localhost"
    return True
