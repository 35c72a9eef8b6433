"""Remember the addresses whose recent messages had another key or label.

Such messages can be forged, so they decide nothing. They only explain why an expected host is not a member.
"""

from typing import Final

from onevalue.common.errors import MislabelledError, RemoteProtocolError, UndecipherableError
from onevalue.common.types import Address
from onevalue.gossip.wire.encryption import NO_KEY, NOT_ENCRYPTED

UNREADABLE_MAX: Final = 256  # The maximum number of addresses to remember. On overflow, the oldest is dropped.

UNREADABLE_S: Final = 600.0
"""An address is forgotten after this long without an unreadable message. Nodes redial join addresses twice a minute."""

ANY_PORT: Final = 0
"""The placeholder port for a host that opened a stream, since a stream does not reveal the sender's gossip port."""

OTHER_KEY: Final = "has another key"
OTHER_LABEL: Final = "has another --label"

_BY_MESSAGE: Final = {NO_KEY: "has a key, and this node has none", NOT_ENCRYPTED: "has no key"}


class Unreadable:
    """The addresses whose messages are unreadable, each with a reason such as "has another key"."""

    def __init__(self) -> None:
        self._seen: dict[Address, tuple[str, float]] = {}

    def note(self, address: Address, error: object, now: float) -> None:
        """Record a wrong label or key for `address`. Any other outcome clears the entry for that address."""
        self._seen.pop(address, None)
        if isinstance(error, MislabelledError):
            self.note_reason(address, OTHER_LABEL, now)
        elif isinstance(error, UndecipherableError):
            self.note_reason(address, _BY_MESSAGE.get(str(error), OTHER_KEY), now)

    def note_reason(self, address: Address, reason: str, now: float) -> None:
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
        """Clear the entry of a node that is a member again, so that a later failure is not blamed on its old key."""
        self._seen.pop(address, None)
        self._seen.pop((address[0], ANY_PORT), None)

    def found(self, now: float) -> dict[Address, str]:
        """Return what is wrong at each address whose messages cannot be read."""
        return {address: text for address, (text, at) in self._seen.items() if now - at < UNREADABLE_S}

    def why(self, address: Address, now: float) -> str | None:
        """Return what is wrong with the node at `address`; None if its messages can be read, or none came."""
        text, at = self._seen.get(address, (None, now))
        return text if now - at < UNREADABLE_S else None
