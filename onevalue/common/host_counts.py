"""Bound how many connections to a server come from one other host."""

from collections import Counter
from ipaddress import ip_address

CONNECTIONS_PER_ADDRESS_PERCENT_MAX = 50
"""Percent of the connections that one address of another host may have, so that no single host can take all."""


class HostCounts:
    """Counts the connections of each other host. This host and local sockets have no limit."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()

    def admit(self, peer: object, connections_max: int) -> bool:
        """Return whether the host at this address may have one more of `connections_max` connections."""
        host = _counted_host(peer)
        return host is None or self._counts[host] < connections_max * CONNECTIONS_PER_ADDRESS_PERCENT_MAX // 100

    def add(self, peer: object) -> str | None:
        """Count a connection, and return what `remove` takes when it is gone."""
        host = _counted_host(peer)
        if host is not None:
            self._counts[host] += 1
        return host

    def remove(self, host: str | None) -> None:
        """Count a connection no more."""
        if host is not None:
            self._counts[host] -= 1
            if not self._counts[host]:
                del self._counts[host]


def _counted_host(addr: object) -> str | None:
    """Return the host whose connections are counted; None for this host and local sockets, which have no such limit."""
    host = getattr(addr, "host", None)
    if not isinstance(host, str):
        return None
    try:
        return None if ip_address(host).is_loopback else host
    except ValueError:
        return host
