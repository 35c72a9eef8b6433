"""Decide which host expires a write with a TTL, and when.

The host that accepted the write expires it at the deadline. If that host is gone, the other hosts take turns in name
order, 10 s apart. In a partition each side expires the timer, and the results merge.
"""

from collections.abc import Mapping, Sequence
from math import inf

from onevalue.store.crdt.stamps import Timer

GRACE_S = 10.0
"""Time that a host gets to expire a timer before the next host takes over. Also the delay before a retry."""


class Schedule:
    """Tracks when it is this node's turn to expire each timer.

    The methods take the deadlines (`Countdown.due`) and the hosts that are up, sorted by name.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._retries: dict[Timer, float] = {}

    def next_turn(self, due: Mapping[Timer, float], hosts: Sequence[str]) -> float | None:
        """Return the next time at which this node must expire a timer; None if there is no timer."""
        return min(self._turns(due, hosts).values(), default=None)

    def take_due(self, due: Mapping[Timer, float], hosts: Sequence[str], now: float) -> Sequence[Timer]:
        """Return the timers to expire now. A timer that is still pending after GRACE_S is returned again."""
        taken = sorted(timer for timer, turn in self._turns(due, hosts).items() if turn <= now)
        self._retries = {timer: at for timer, at in self._retries.items() if timer in due}
        self._retries |= dict.fromkeys(taken, now + GRACE_S)
        return taken

    def _turns(self, due: Mapping[Timer, float], hosts: Sequence[str]) -> dict[Timer, float]:
        return {
            timer: max(deadline + GRACE_S * self._place(timer, hosts), self._retries.get(timer, -inf))
            for timer, deadline in due.items()
        }

    def _place(self, timer: Timer, hosts: Sequence[str]) -> int:
        if timer.host == self._name:
            return 0
        others = [name for name in hosts if name != timer.host]
        return 1 + (others.index(self._name) if self._name in others else len(others))
