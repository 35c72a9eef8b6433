"""Serialize new flags for flagd's document in the background.

Each flag caches its result. Otherwise the first provider or write after a start or an import would stall the node for
all of them at once.
"""

from twisted.application.service import Service
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from onevalue.common.scheduling.scheduler import Scheduler, cancel
from onevalue.flags.export.exported_document import export
from onevalue.store.store import Store

DELAY_S = 1.0  # after a change, so that its delivery goes first, and a burst of writes is handled once


class WarmUp(Service):
    name = "warm-up of flagd's document"

    def __init__(self, reactor: IReactorTime, store: Store) -> None:
        self._reactor = reactor
        self._store = store
        self._turns = Scheduler(reactor)
        self._export = export({})
        self._waiting: dict[str, None] = {}  # names
        self._timer: IDelayedCall | None = None
        store.observe(lambda _: self._schedule())

    def startService(self) -> None:
        super().startService()
        self._schedule()

    def stopService(self) -> None:
        super().stopService()
        cancel(self._timer)
        self._turns.stop()

    def _schedule(self) -> None:
        if self.running and self._timer is None:
            self._timer = self._reactor.callLater(DELAY_S, self._begin)

    def _begin(self) -> None:
        self._timer = None
        before = self._export
        self._export = export(self._store.here.value)
        names = [*self._waiting, *self._export.changed_names(before)]
        self._waiting = {name: None for name in names if name in self._export.flags}
        self._turns.stop()
        if self._waiting:
            self._turns.begin(self._step)

    def _step(self) -> bool:
        name, _ = self._waiting.popitem()
        flag = self._export.flags[name]
        _ = flag.size, flag.extra_size
        return bool(self._waiting)
