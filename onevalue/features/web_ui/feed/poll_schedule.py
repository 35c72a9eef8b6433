"""Decide when the web UI polls the hosts: soon after a change, and again while some are behind."""

from math import inf

ASK_SOON_S = 0.02  # The delay from a change of the value to the next poll. A healthy cluster has converged by then.
ASK_PAUSE_S = 2.0  # the minimum interval between polls, since each is a broadcast that all members respond to
ASK_INTERVAL_S = 10.0  # the interval between polls when nothing changes


class PollSchedule:
    def __init__(self) -> None:
        self._asked_at = -inf
        self._wanted_at = inf
        self._in_progress = False

    def want(self, now: float) -> None:
        """Request a poll soon: the value has changed, or a tab was opened."""
        self._wanted_at = min(self._wanted_at, now + ASK_SOON_S)

    def next_poll(self, hosts: int) -> float | None:
        """Return the reactor time of the next poll, or None if none is due."""
        if self._in_progress or hosts < 2:  # no other host to poll
            return None
        in_turn = inf if self._asked_at == -inf else self._asked_at + ASK_INTERVAL_S
        at = max(self._asked_at + ASK_PAUSE_S, min(self._wanted_at, in_turn))
        return None if at == inf else at

    def asked(self, now: float) -> None:
        self._asked_at = now
        self._wanted_at = inf
        self._in_progress = True

    def ended(self, now: float, *, all_in_sync: bool) -> None:
        """Record that the poll has ended, and request another unless all members are in sync."""
        self._in_progress = False
        if not all_in_sync:
            self.want(now)
