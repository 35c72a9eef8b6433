"""When the live page has the hosts asked what they hold."""

from math import inf

ASK_SOON_S = 0.02
"""Seconds from a change to the question. By then a healthy cluster has the change."""

ASK_PAUSE_S = 2.0
"""Seconds between two questions at least, since each is a broadcast that all members answer."""

ASK_INTERVAL_S = 10.0
"""Seconds between two questions when nothing changes."""


class Survey:
    """Decides when to ask: soon after a change, and again while some hosts lack it."""

    def __init__(self) -> None:
        self._asked_at = -inf
        self._wanted_at = inf
        self._under_way = False

    def want(self, now: float) -> None:
        """Plan a question soon: the value has changed, or a page was opened."""
        self._wanted_at = min(self._wanted_at, now + ASK_SOON_S)

    def next_question(self, hosts: int) -> float | None:
        """Return when to ask next, in seconds of the reactor; None if no question is planned."""
        if self._under_way or hosts < 2:  # there is nobody else
            return None
        in_turn = inf if self._asked_at == -inf else self._asked_at + ASK_INTERVAL_S
        at = max(self._asked_at + ASK_PAUSE_S, min(self._wanted_at, in_turn))
        return None if at == inf else at

    def asked(self, now: float) -> None:
        """Note that a question has been sent."""
        self._asked_at, self._wanted_at, self._under_way = now, inf, True

    def ended(self, now: float, *, all_hold_it: bool) -> None:
        """Note that the question is over. Plan another one soon unless all members hold this node's state."""
        self._under_way = False
        if not all_hold_it:
            self.want(now)
