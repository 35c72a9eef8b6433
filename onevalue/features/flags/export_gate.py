"""The service that holds back the sync stream and the flags file until `Freshness` allows them."""

from typing import Any

from twisted.application.service import MultiService
from twisted.logger import Logger

from onevalue.common.scheduler import cancel
from onevalue.features.flags.freshness import Freshness
from onevalue.web.context import Context


class ExportGate(MultiService):
    _log = Logger()
    _timeout = None

    def __init__(self, context: Context, *, has_peers: bool, join_timeout_s: float) -> None:
        super().__init__()
        self.freshness = Freshness(context.store, has_peers=has_peers)
        self._clock, self._join_timeout_s = context.clock, join_timeout_s
        context.replicator.sync_messages.connect(self.freshness.message_received)
        context.replicator.observe_ready(self._initial_sync_ended)

    def stopService(self) -> Any:
        cancel(self._timeout)
        return super().stopService()

    def _initial_sync_ended(self) -> None:
        self.freshness.initial_sync_ended()
        if not self.freshness.is_fresh:
            self._log.info("not exporting flags until a value is written here or received from a member")
            self._timeout = self._clock.callLater(self._join_timeout_s, self.freshness.stop_waiting)
