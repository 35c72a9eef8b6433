"""The services that expire overrides and save their remaining time."""

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from onevalue.common.errors import WriteRefusedError
from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import HTTP_TAG
from onevalue.common.monitoring.logs import class_log
from onevalue.common.scheduling.repeating_service import RepeatingService
from onevalue.common.scheduling.scheduler import cancel
from onevalue.features.overrides.schedule import Schedule
from onevalue.store.countdown import Countdown
from onevalue.store.journal.journal import Journal
from onevalue.store.state import context_of
from onevalue.store.store import Store
from onevalue.writing.kinds import EXPIRY_MESSAGE
from onevalue.writing.options import WriteOptions
from onevalue.writing.writer import Writer

SAVE_INTERVAL_S = 60.0
"""Interval for saving timers' remaining times. A fleet-wide crash prolongs a TTL by up to this plus the downtime."""


class Expirer(Service):
    """Expires the timers that `Schedule` assigns to this node. Idle while there are no timers."""

    _log = class_log("onevalue.features.ttl.service.Expirer")

    def __init__(
        self, *, reactor: IReactorTime, countdown: Countdown, store: Store, writer: Writer, membership: IMembership
    ) -> None:
        self._reactor = reactor
        self._countdown = countdown
        self._store = store
        self._writer = writer
        self._membership = membership
        self._schedule = Schedule(store.host)
        self._next_tick: IDelayedCall | None = None
        membership.observe_members(self._tick_soon)  # this node's turn may have come
        countdown.on_change = self._tick_soon

    def startService(self) -> None:
        """Resume the timers that were saved in the journal."""
        super().startService()
        self._tick_soon()

    def stopService(self) -> None:
        """Stop expiring timers; the other hosts take over."""
        super().stopService()
        cancel(self._next_tick)

    def _tick_soon(self) -> None:
        cancel(self._next_tick)
        if self.running and self._countdown.due:
            self._next_tick = self._reactor.callLater(0, self._tick)  # an observer of the store must not write

    def _tick(self) -> None:
        state = self._store.current
        due = self._countdown.due
        now = self._reactor.seconds()
        members = self._membership.members()
        hosts = [member.name for member in members if member.is_present and HTTP_TAG in member.tags]
        expired = self._schedule.take_due(due, hosts, now)
        if (turn := self._schedule.next_turn(due, hosts)) is not None:
            self._next_tick = self._reactor.callLater(max(0.0, turn - now), self._tick)
        for timer in expired:
            author = context_of(state).timers[timer].author
            expiring = self._writer.expire(timer, WriteOptions(author=author, message=EXPIRY_MESSAGE))
            Deferred.fromCoroutine(expiring).addErrback(self._log_unexpected)

    def _log_unexpected(self, failure: Failure) -> None:
        # Expected if another host was faster, the disk is failing or the node is stopping. The timer is retried.
        if failure.check(WriteRefusedError) is None:
            self._log.failure("expiring an override failed", failure=failure)


class CountdownSaver(RepeatingService):
    """Saves the remaining time of each TTL timer in the journal, periodically and at shutdown."""

    _log = class_log("onevalue.features.ttl.service.CountdownSaver")

    name = "saving of TTLs"

    def __init__(self, reactor: IReactorTime, countdown: Countdown, journal: Journal) -> None:
        super().__init__(reactor, SAVE_INTERVAL_S)
        self._countdown = countdown
        self._journal = journal
        self._saved = journal.contents.countdown

    def startService(self) -> None:
        """Start saving periodically.

        If nothing was ever saved, save at once, so that the next start does not fall back on the wall clock.
        """
        super().startService()
        if not self._saved:
            self._tick()

    def stopService(self) -> None:
        """Save the remaining times once more before shutdown."""
        super().stopService()
        self._tick()

    def _tick(self) -> None:
        if (encoded := self._countdown.encoded()) != self._saved:
            self._saved = encoded
            self._journal.save_countdown(encoded)
