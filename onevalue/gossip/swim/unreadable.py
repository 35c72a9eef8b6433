"""Remember the addresses whose recent messages had another key or label.

Such messages can be forged, so they decide nothing. They only explain why an expected host is not a member.
"""

from typing import Final

from onevalue.common.errors import MislabelledError, RemoteProtocolError, UndecipherableError
from onevalue.common.types import Address
from onevalue.gossip.wire.encryption import NO_KEY, NOT_ENCRYPTED

UNREADABLE_MAX: Final = 256
"""Addresses that are remembered. One more replaces the oldest."""

UNREADABLE_S: Final = 600.0
"""An address is forgotten after this time without a new sign. Nodes dial each join address twice a minute."""

ANY_PORT: Final = 0
"""The port of a host that opened a stream: the port of its gossip is unknown."""

OTHER_KEY: Final = "has another key"
OTHER_LABEL: Final = "has another --label"

_BY_MESSAGE: Final = {NO_KEY: "has a key, and this node has none", NOT_ENCRYPTED: "has no key"}


class Unreadable:
    """The addresses, each with its problem as a predicate to follow the host's name."""

    def __init__(self) -> None:
        self._seen: dict[Address, tuple[str, float]] = {}

    def note(self, address: Address, error: object, now: float) -> None:
        """Note why the last message from `address` could not be read; anything but such an error ends the entry."""
        self._seen.pop(address, None)
        if isinstance(error, MislabelledError):
            self.note_reason(address, OTHER_LABEL, now)
        elif isinstance(error, UndecipherableError):
            self.note_reason(address, _BY_MESSAGE.get(str(error), OTHER_KEY), now)

    def note_reason(self, address: Address, reason: str, now: float) -> None:
        """Record why the node at `address` cannot become a member."""
        self._seen[address] = reason, now
        if len(self._seen) > UNREADABLE_MAX:
            del self._seen[next(iter(self._seen))]

    def note_packet(self, source: Address, error: RemoteProtocolError, now: float) -> None:
        """Record an unreadable packet.

        Streams are more informative: a packet from a node without a key looks encrypted.
        """
        if self.why(source, now) is None:
            self.note(source, error, now)

    def forget(self, address: Address) -> None:
        """Note that the node at `address` is a member again. If it fails later, its old key is not the reason."""
        self._seen.pop(address, None)
        self._seen.pop((address[0], ANY_PORT), None)

    def found(self, now: float) -> dict[Address, str]:
        """Return what is wrong at each address whose messages cannot be read."""
        return {address: text for address, (text, at) in self._seen.items() if now - at < UNREADABLE_S}

    def why(self, address: Address, now: float) -> str | None:
        """Return what is wrong with the node at `address`; None if its messages can be read, or none came."""
        text, at = self._seen.get(address, (None, now))
        return text if now - at < UNREADABLE_S else None
