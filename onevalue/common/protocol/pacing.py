"""How a node's programs spread their work, so that it does not delay a kill switch.

A node responds to each receipt with a pause, which grows with the number of its programs. So they all know how many
they are. client/node/src/receipts.ts has the same figures.
"""

from typing import Final

from onevalue.common.types import Rng

RECEIPTS_PER_S: Final = 1000  # programs pause between receipts, so that frequent writes cause about this many

FIRST_RECEIPTS_PER_S: Final = 250  # after a quiet time. Behind NAT or a proxy, each receipt needs a handshake
RECEIPT_DELAY_MAX_S: Final = 1.2

MOVES_PER_S: Final = 30
"""A move takes four or five handshakes. At this rate, even programs that share a few cores have time for a change."""

SPREAD_MAX_S: Final = 10.0  # well within the time after which a missing program raises an alarm


def receipt_delay_s(program_count: float, rng: Rng) -> float:
    """Return how long a program waits before it confirms a change. The first third is left for the delivery to all."""
    longest_s = min(program_count / FIRST_RECEIPTS_PER_S, RECEIPT_DELAY_MAX_S)
    return rng.uniform(longest_s / 3, longest_s) if longest_s else 0.0


def spread_s(program_count: float) -> float:
    """Return the time over which this many programs leave their node, while their standby streams deliver."""
    return min(program_count / MOVES_PER_S, SPREAD_MAX_S)
