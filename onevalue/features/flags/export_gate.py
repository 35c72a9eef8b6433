"""The service that holds back the sync stream and the flags file until `Freshness` allows them."""

from twisted.application.service import MultiService
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from onevalue.common.scheduler import cancel
from onevalue.common.signals import Signal
from onevalue.features.flags.freshness import Freshness
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.store import Change
from onevalue.web.context import Context


class ExportGate(MultiService):
    """Opens once per run of the node. A child service that is added then starts at once."""

    _log = Logger(namespace="onevalue.features.flags")

    def __init__(self, context: Context, *, has_peers: bool, join_timeout_s: float) -> None:
        super().__init__()
        self.is_open = False
        self.opened: Signal[[]] = Signal(context.store.on_error)
        self._store, self._clock, self._join_timeout_s = context.store, context.clock, join_timeout_s
        self._freshness = Freshness(has_peers=has_peers)
        self._timeout: IDelayedCall | None = None
        context.replicator.sync_messages.connect(self._message_received)
        context.replicator.observe_ready(self._initial_sync_ended)
        context.store.observe(self._state_changed)

    def stopService(self) -> Deferred[object]:
        """Cancel the timeout, and stop the children."""
        cancel(self._timeout)
        stopped: Deferred[object] = super().stopService()
        return stopped

    def _message_received(self, message: SyncMessage) -> None:
        self._freshness.message_received(message, self._store.current)
        self._check()

    def _state_changed(self, change: Change) -> None:
        self._freshness.state_changed(change.source)
        self._check()

    def _initial_sync_ended(self) -> None:
        self._freshness.initial_sync_ended(self._store.current)
        self._check()
        if not self.is_open:
            self._log.info("not exporting flags until a value is written here or received from a member")
            self._timeout = self._clock.callLater(self._join_timeout_s, self._timed_out)

    def _timed_out(self) -> None:
        self._freshness.timed_out()
        self._check()

    def _check(self) -> None:
        if not self.is_open and self._freshness.allows(self._store.current):
            self.is_open = True
            self.opened.send()
