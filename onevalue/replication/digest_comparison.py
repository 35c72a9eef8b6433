"""Piggyback state digests on SWIM probe acks, which saves HTTP exchanges of about 3 ms of CPU each, both sides summed.

Gossip probes one member per second, and the ack carries the digest of its state. If that differs from ours, an exchange
starts immediately. If it matches, the next anti-entropy round contacts one member fewer.
"""

from onevalue.store.state import State

CALLED_EVERY = 10
"""Every tenth round ignores the acks, to discover that a member is unreachable over HTTP before a value depends on it.
"""


def ack_digest_of(state: State) -> bytes:
    """Return the digest of a state and its causal context, or just the tag if an earlier release wrote it."""
    return (state.digest or state.tag).encode()


class DigestComparison:
    """Counts the members that were compared by their acks since the last round."""

    def __init__(self) -> None:
        self._compared = self._rounds = 0

    def compared(self) -> None:
        """Count one comparison."""
        self._compared += 1

    def left(self, wanted: int) -> int:
        """Start a round that should cover `wanted` members, and return how many it must still contact."""
        compared, self._compared, self._rounds = self._compared, 0, self._rounds + 1
        return max(0, wanted - compared) if self._rounds % CALLED_EVERY else wanted
