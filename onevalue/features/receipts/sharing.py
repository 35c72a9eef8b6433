"""Send the changes to this node's streams to the other members, about once a second and before the node stops.

Each batch also carries the dismissals of refused programs, so that they reach members that are new or were down.
"""

from typing import Any, Final

from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from onevalue.common.monitoring.log_text import shown
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.scheduling.deferreds import InFlight, error_text
from onevalue.common.scheduling.repeating_service import RepeatingService
from onevalue.features.receipts.batching import HEARTBEAT_INTERVAL_S, TICK_S, ReceiverProgress
from onevalue.health.programs.count import ProgramCount
from onevalue.programs.refusals.dismissed import DismissedRefusals
from onevalue.programs.streams.changes import Changes
from onevalue.programs.streams.changes_json import encode_changes, encode_revision, parse_changes, parse_revision
from onevalue.programs.streams.returned_programs import ReturnedPrograms
from onevalue.replication.feature_calls import MemberCalls
from onevalue.replication.sync_messages import load_json

PATH: Final = "/peer/streams"

CALL_TIME_MAX_S: Final = 5.0  # a member that serves thousands of programs is busy for seconds after a write
STOP_TIME_MAX_S: Final = 1.0


class Sharing(RepeatingService):
    name = "sharing of streams"
    stop_time_s = STOP_TIME_MAX_S
    _log = Logger(namespace="onevalue.features.receipts")

    def __init__(
        self,
        reactor: IReactorTime,
        count: ProgramCount,
        returned: ReturnedPrograms,
        dismissed: DismissedRefusals,
        calls: MemberCalls,
    ) -> None:
        super().__init__(reactor, TICK_S)
        self._count = count
        self._returned = returned
        self._dismissed = dismissed
        self._calls = calls
        self._progress: dict[str, ReceiverProgress] = {}
        self._sending: set[str] = set()
        self._in_flight = InFlight()
        self._failures = LimitedLog(self._log, reactor.seconds)

    async def receive(self, body: bytes) -> bytes:
        fields = load_json(body, "the changes to a table of streams")
        changes = parse_changes(fields, self._reactor.seconds())
        if isinstance(fields, dict) and changes.member in self._count.peers:
            self._dismissed.merge(fields.get("dismissed"))
        return encode_revision(self._count.receive(changes))

    def stopService(self) -> Deferred[Any]:  # type: ignore[override]
        """Tell the members that the streams end gracefully. Call this before the servers close them."""
        super().stopService()
        self._in_flight.cancel()
        peers = self._count.peers if self._count.shared else []
        farewells = [self._start_sending(name, is_last=True) for name in peers]
        return DeferredList([farewell.addTimeout(STOP_TIME_MAX_S, self._reactor) for farewell in farewells])

    def _tick(self) -> None:
        self._returned.update(self._reactor.seconds())
        log = self._count.shared
        log.drop_expired(self._reactor.seconds())
        if not log and not self._dismissed.to_json():
            return
        versions = log.versions()
        self._progress = {name: self._progress.get(name) or ReceiverProgress() for name in self._count.peers}
        for name, progress in self._progress.items():
            is_due = progress.is_due(log.revision, versions, self._reactor.seconds(), HEARTBEAT_INTERVAL_S)
            if is_due and name not in self._sending:
                self._start_sending(name, is_last=False)

    def _start_sending(self, name: str, *, is_last: bool) -> Deferred[None]:
        return self._in_flight.add(Deferred.fromCoroutine(self._send_all(name, is_last=is_last)))

    async def _send_all(self, name: str, *, is_last: bool) -> None:
        """Send batches until the member has all changes up to now."""
        log = self._count.shared
        progress = self._progress.setdefault(name, ReceiverProgress())
        wanted = log.revision
        restarts_left = 1  # a member that keeps rejecting batches must wait for the next tick
        self._sending.add(name)
        try:
            while True:
                changes = log.changes_since(progress.revision, is_last=is_last)
                revision = await self._send(name, changes)
                if revision == changes.revision:
                    progress.received(changes, self._reactor.seconds())
                    if revision >= wanted:
                        return
                elif revision is None or not restarts_left:
                    return
                else:
                    progress.revision = revision
                    restarts_left -= 1
        except Exception as error:  # noqa: BLE001  # whatever failed, the next tick retries
            if self.running:
                self._failures.info(
                    "cannot send the streams to {member}: {why}", member=shown(name), why=error_text(error)
                )
        finally:
            self._sending.discard(name)

    async def _send(self, name: str, changes: Changes) -> int | None:
        body = encode_changes(changes, self._reactor.seconds(), dismissed=self._dismissed.to_json())
        calling = self._calls.call(name, body)
        response = await calling.addTimeout(CALL_TIME_MAX_S, self._reactor)
        return parse_revision(load_json(response, "the response to changes"))
