"""Compare states by the acks of probes, which come anyway. An exchange over HTTP takes two nodes some 3 ms together.

Gossip probes a member every second. Its ack carries a mark of the state that it holds. If this node holds another one,
it exchanges states with the member at once. If it holds the same, the next round of anti-entropy calls one member less.
"""

from onevalue.store.state import State

CALLED_EVERY = 10
"""Each tenth round calls as many members as without acks. So it is known that a member takes no calls before a value
depends on it.
"""


def mark_of(state: State) -> bytes:
    """Return the name of state and past together. States without a past, of earlier releases, have only their tag."""
    return (state.digest or state.tag).encode()


class DigestComparison:
    """Counts the members that were compared by their acks since the last round."""

    def __init__(self) -> None:
        self._compared = self._rounds = 0

    def compared(self) -> None:
        """Count one."""
        self._compared += 1

    def left(self, wanted: int) -> int:
        """Begin a round that is to compare `wanted` members; return how many it must call."""
        compared, self._compared, self._rounds = self._compared, 0, self._rounds + 1
        return max(0, wanted - compared) if self._rounds % CALLED_EVERY else wanted
