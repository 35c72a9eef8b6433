"""Hold back what a starting node exports, until `Freshness` allows it."""

from typing import Any

from twisted.application.service import MultiService

from onevalue.common.scheduling.scheduler import cancel
from onevalue.replication.freshness import Freshness
from onevalue.web.context import Context

SYNC_WAIT_MAX_S = 6.0
"""How long a reader waits for the initial sync. By default, a node that boots alone ends that sync after 5 s."""


class SyncGate(MultiService):
    """Feeds a `Freshness`. Add a child when one of its signals is sent, which starts that child."""

    _timeout = None

    def __init__(self, context: Context, *, has_peers: bool, join_timeout_s: float) -> None:
        super().__init__()
        self.freshness = Freshness(context.store, has_peers=has_peers)
        self._clock = context.clock
        self._join_timeout_s = join_timeout_s
        context.replicator.sync_messages.connect(self.freshness.message_received)
        context.replicator.observe_ready(self._initial_sync_ended)

    def stopService(self) -> Any:
        cancel(self._timeout)
        return super().stopService()

    def _initial_sync_ended(self) -> None:
        self.freshness.initial_sync_ended()
        if not self.freshness.is_fresh:
            self._timeout = self._clock.callLater(self._join_timeout_s, self.freshness.stop_waiting)
