"""The connections that programs keep open between receipts (common/protocol/keep_open.py)."""

KEPT_PER_ADDRESS_MAX = 32
"""More programs at one address are probably behind a proxy, whose own connection limit this node cannot protect."""


class KeptConnections[Connection]:
    """A set of connections, each with its peer's address."""

    def __init__(self) -> None:
        self._addresses: dict[Connection, str] = {}
        self._by_address: dict[str, list[Connection]] = {}

    def __len__(self) -> int:
        return len(self._addresses)

    def __contains__(self, connection: Connection) -> bool:
        return connection in self._addresses

    def add(self, connection: Connection, address: str) -> None:
        """Add a connection, unless its address has too many."""
        siblings = self._by_address.setdefault(address, [])
        if len(siblings) < KEPT_PER_ADDRESS_MAX:
            siblings.append(connection)
            self._addresses[connection] = address

    def discard(self, connection: Connection) -> None:
        address = self._addresses.pop(connection, None)
        if address is None:
            return
        self._by_address[address].remove(connection)
        if not self._by_address[address]:
            del self._by_address[address]

    def oldest(self, address: str | None = None) -> Connection | None:
        """Return the oldest connection of one address, or of any."""
        candidates = self._addresses if address is None else self._by_address.get(address, ())
        return next(iter(candidates), None)
