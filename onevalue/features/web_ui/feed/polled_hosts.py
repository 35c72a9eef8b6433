"""Show a busy cluster's hosts as the last poll found them.

A poll proves something only about the state that was current then. If writes arrive faster than the web UI polls, a
fresh count would nearly always find hosts that have not reported, and programs that have not confirmed.
"""

from collections.abc import Mapping, Sequence
from math import inf

from onevalue.common.membership.members import Member
from onevalue.features.web_ui.feed.poll_schedule import ASK_PAUSE_S
from onevalue.health.poller import RESPONSE_TIME_MAX_S

REPORT_AGE_MAX_S = 2.5 * ASK_PAUSE_S  # bridges one poll that a write has spoiled

WRITE_PAUSE_MAX_S = ASK_PAUSE_S + RESPONSE_TIME_MAX_S
"""After this long without a write, a poll of the newest state has ended, so a fresh count is fair."""


class PolledHosts:
    def __init__(self) -> None:
        self._report: Mapping[str, object] | None = None
        self._members: Sequence[Member] = ()
        self._reported_s = -inf
        self._changed_s = -inf
        self._changed_before_s = -inf

    def changed(self, now: float) -> None:
        self._changed_before_s = self._changed_s
        self._changed_s = now

    def is_busy(self, now: float) -> bool:
        """Return whether the last two writes followed each other closely, and the next may do so too."""
        pauses_s = (self._changed_s - self._changed_before_s, now - self._changed_s)
        return all(pause_s < WRITE_PAUSE_MAX_S for pause_s in pauses_s)

    def keep(self, report: Mapping[str, object], members: Sequence[Member], now: float) -> None:
        """Keep the `hosts` event of a count that found no node on its way to the current state."""
        self._report = report
        self._members = members
        self._reported_s = now

    def forget(self) -> None:
        self._report = None

    def forget_unless(self, members: Sequence[Member]) -> None:
        """Forget a report about other members. Their observers are also called after each attempt to dial one."""
        if members != self._members:
            self.forget()

    def report(self, now: float) -> Mapping[str, object] | None:
        """Return the event to send instead of a fresh count, if there is one."""
        if self.is_busy(now) and now - self._reported_s < REPORT_AGE_MAX_S:
            return self._report
        return None
