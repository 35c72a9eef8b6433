"""Piggyback state digests on SWIM probe acks, to avoid HTTP exchanges (about 3 ms of CPU each, for both nodes).

Gossip probes one member per second, and the ack carries a digest of that member's state. If the digest differs from
ours, an exchange starts immediately. If it matches, the next anti-entropy round contacts one member fewer.
"""

from collections.abc import Mapping

from onevalue.store.state import State

CALLED_EVERY = 10
"""Every Nth anti-entropy round ignores the digests in acks, to detect early which members are unreachable over HTTP."""


def ack_digest_of(state: State, digests: Mapping[str, str] | None = None) -> bytes:
    """Return the digest of a state (just the tag if it has no causal context), followed by those of features."""
    return "".join([state.digest or state.tag, *sorted((digests or {}).values())]).encode()


class DigestComparison:
    """Counts the members whose state was compared through probe acks since the last anti-entropy round."""

    def __init__(self) -> None:
        self._compared = self._rounds = 0

    def compared(self) -> None:
        """Record that a member's state was compared through a probe ack."""
        self._compared += 1

    def left(self, wanted: int) -> int:
        """Start an anti-entropy round for `wanted` members, and return how many of them still need an HTTP exchange."""
        compared = self._compared
        self._compared = 0
        self._rounds = self._rounds + 1
        return max(0, wanted - compared) if self._rounds % CALLED_EVERY else wanted
