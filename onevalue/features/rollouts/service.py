"""Takes a rollout back whose new value has failed on this host."""

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import WriteRefusedError
from onevalue.common.scheduler import cancel
from onevalue.features.rollouts.plan import TAKEN_BACK
from onevalue.features.rollouts.stages import NoRolloutError, end_rollout
from onevalue.health.applied import Applied
from onevalue.store.reports import Report
from onevalue.store.state import MESSAGE_SIZE_MAX, shortened
from onevalue.store.store import Store
from onevalue.store.writer import Writer

RETRY_S = 1.0
"""Pause after a return that was not written: the disk fails for example, or another write is faster."""

ANONYMOUS_REASON = "a client without a token reported a failure; see that node's log"
"""Replaces the reason in the history, which only clients with a token may write to."""


class AutoRollback(Service):
    """Looks at each report and after each change of the value, and writes the return.

    So the return is repeated if a stage was written at the same moment.

    Args:
        reactor: delayed calls.
        store: the value.
        writer: writes the return.
        applied: knows what a program on this host has reported.
    """

    _log = Logger()

    def __init__(self, *, reactor: IReactorTime, store: Store, writer: Writer, applied: Applied) -> None:
        self._reactor = reactor
        self._store = store
        self._writer = writer
        self._applied = applied
        self._next_look: IDelayedCall | None = None
        self._writes = False
        store.observe(lambda _: self._look_soon())
        applied.observe(self._look_soon)

    def stopService(self) -> None:
        """Take nothing back any more."""
        super().stopService()
        cancel(self._next_look)
        self._next_look = None

    def _look_soon(self, pause_s: float = 0.0) -> None:
        """Schedule the rollback if the rollout has failed here. An observer of the store must not write at once."""
        idle = self.running and not self._writes and self._next_look is None
        if idle and self._applied.failure is not None:
            self._next_look = self._reactor.callLater(pause_s, self._look)

    def _look(self) -> None:
        self._next_look = None
        if (report := self._applied.failure) is not None and (stage := self._store.current.stage) is not None:
            self._writes = True
            Deferred.fromCoroutine(self._take_back(stage.key, report)).addErrback(self._log_bug)

    async def _take_back(self, key: str, report: Report) -> None:
        pause_s = 0.0
        reason = ANONYMOUS_REASON if report.is_anonymous else report.reason
        why = shortened(f"{TAKEN_BACK}{self._store.host}: {reason}", MESSAGE_SIZE_MAX)
        try:
            await end_rollout(self._writer, key, message=why)
            self._log.info("the rollout was taken back, as its new value failed here: {why}", why=report.reason)
        except NoRolloutError:  # somebody else was faster. That write may still wait for the disk, and fail
            pause_s = RETRY_S
        except WriteRefusedError as error:
            self._log.error("the rollout cannot be taken back yet, trying again: {why}", why=str(error))
            pause_s = RETRY_S
        finally:
            self._writes = False
        self._look_soon(pause_s)

    def _log_bug(self, failure: Failure) -> None:
        self._log.failure("A fault while taking a rollout back", failure=failure)
