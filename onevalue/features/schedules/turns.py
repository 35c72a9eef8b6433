"""Decide when this node acts on a flag. The nodes take turns in name order, so that usually only one of them writes."""

from collections.abc import Mapping
from math import inf
from typing import Final

from onevalue.document.paths import Path

TURN_S: Final = 0.5
ROUND_MIN_S: Final = 1.0  # the least time between two attempts of one node


class Turns:
    """All times are on a monotonic clock."""

    def __init__(self) -> None:
        self._rounds: dict[Path, float] = {}  # when the first node's turn comes

    def take(self, places: Mapping[Path, int], node_count: int, now: float) -> tuple[list[Path], float]:
        """Return the flags on which to act now, and the time of this node's next turn.

        `places` has each flag that needs a write, with the number of nodes whose turn comes before this node's.
        """
        self._rounds = {flag: self._rounds.get(flag, now) for flag in places}
        taken = [flag for flag, place in places.items() if self._rounds[flag] + place * TURN_S <= now]
        for flag in taken:
            self._rounds[flag] = now + max(ROUND_MIN_S, node_count * TURN_S) - places[flag] * TURN_S
        return taken, min((self._rounds[flag] + place * TURN_S for flag, place in places.items()), default=inf)

    def restart(self, flag: Path) -> None:
        """Begin a new round for a flag, because it needs another write."""
        self._rounds.pop(flag, None)
