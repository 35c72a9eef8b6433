"""Forward heartbeats to the member that has their stream, since a load balancer may send them to any member.

There is at most one call to each member at a time. Heartbeats that arrive meanwhile form the next batch. A program gets
its response only after the call, so it repeats a heartbeat that was lost, and its heartbeats stay in order.
"""

from collections import deque
from itertools import islice
from typing import Any, Final

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from onevalue.common.monitoring.log_text import shown
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.scheduling.deferreds import InFlight, error_text
from onevalue.features.receipts.heartbeats import BATCH_LENGTH_MAX, Heartbeat, Result, encode_batch, parse_results
from onevalue.replication.feature_calls import CALL_TIME_MAX_S, MemberCalls

PATH: Final = "/peer/heartbeats"
WAITING_MAX: Final = 2000  # heartbeats that may wait for one member; further ones are refused, and programs retry

_Waiting = deque[tuple[Heartbeat, Deferred[Result]]]


class Forwarder(Service):
    name = "heartbeats"
    _log = Logger(namespace="onevalue.features.receipts")

    def __init__(self, reactor: IReactorTime, calls: MemberCalls) -> None:
        self._reactor = reactor
        self._calls = calls
        self._waiting: dict[str, _Waiting] = {}  # by member, while a call to it is in flight
        self._in_flight = InFlight()
        self._failures = LimitedLog(self._log, reactor.seconds)

    def stopService(self) -> Deferred[Any]:
        super().stopService()
        return DeferredList(self._in_flight.cancel())

    def is_member(self, name: str) -> bool:
        return self._calls.is_present(name)

    def forward(self, member: str, heartbeat: Heartbeat) -> Deferred[Result]:
        """Fire with the member's result, or with None if it cannot be reached."""
        is_calling = member in self._waiting
        if not self.running or not self.is_member(member) or len(self._waiting.get(member, ())) >= WAITING_MAX:
            return succeed(None)
        result: Deferred[Result] = Deferred()
        self._waiting.setdefault(member, deque()).append((heartbeat, result))
        if not is_calling:
            self._in_flight.add(Deferred.fromCoroutine(self._send_all(member)))
        return result

    async def _send_all(self, member: str) -> None:
        waiting = self._waiting[member]
        try:
            while waiting:
                batch = [heartbeat for heartbeat, _ in islice(waiting, BATCH_LENGTH_MAX)]
                calling = self._calls.call(member, encode_batch(batch)).addTimeout(CALL_TIME_MAX_S, self._reactor)
                for result in parse_results(await calling, len(batch)):
                    _finish(waiting.popleft()[1], result)
        except Exception as error:  # noqa: BLE001  # whatever failed, the programs retry
            if self.running:
                self._failures.info(
                    "cannot forward heartbeats to {member}: {why}", member=shown(member), why=error_text(error)
                )
        finally:
            del self._waiting[member]
            for _, deferred in waiting:
                _finish(deferred, None)


def _finish(deferred: Deferred[Result], result: Result) -> None:
    if not deferred.called:  # it is cancelled if its program disconnects
        deferred.callback(result)
