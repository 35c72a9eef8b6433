"""Poll the hosts for their state while a client is watching. An idle fleet sends no queries."""

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, DeferredList, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.backoff import Backoff
from onevalue.common.deferreds import Waiters
from onevalue.common.errors import LocalProtocolError
from onevalue.common.members import EVENT_NAME, QueryRequest, QueryResult
from onevalue.common.membership import IMembership
from onevalue.common.types import Rng
from onevalue.health.fleet import ALL_POLLED_MAX, Fleet
from onevalue.health.node_status import PROBLEM_QUERY_NAME, decode_host_status
from onevalue.health.program_count import ProgramCount
from onevalue.store.store import Store

RESPONSE_TIME_MAX_S = 1.0

PAUSE_MIN_S = 0.02
"""The first pause before lagging hosts are polled again, enough for a healthy fleet to converge. Each pause doubles."""

NAMES_SIZE_MAX = 700  # the maximum total size of the host names in a filtered query, which must fit Serf's size limit


class FleetPoller:
    """Queries the hosts and passes their responses to `Fleet`. Concurrent callers share one query."""

    _log = Logger(namespace="onevalue")

    def __init__(
        self, *, clock: IReactorTime, membership: IMembership, fleet: Fleet, count: ProgramCount, store: Store, rng: Rng
    ) -> None:
        self._count = count
        self._clock = clock
        self._membership = membership
        self._fleet = fleet
        self._store = store
        self._rng = rng
        self._waiters: Waiters[None] = Waiters()
        self._polling: Deferred[Any] | None = None

    def ask(self, time_max_s: float = RESPONSE_TIME_MAX_S) -> Deferred[None]:
        """Query all hosts, or a sample of a large fleet. Fire when they have responded, or at the timeout."""
        waiter = self._waiters.wait().addErrback(self._cancelled)
        if self._polling is None:
            self._polling = DeferredList([self._send(query) for query in self._queries(time_max_s)])
            self._polling.addCallback(self._finished)
        return waiter

    async def settle(self, time_max_s: float, *, programs: bool = False) -> None:
        """Poll until all hosts are in sync, and optionally their programs, for at most `time_max_s`."""
        until = self._clock.seconds() + time_max_s
        backoff = Backoff(PAUSE_MIN_S, time_max_s / 8 if programs else time_max_s)
        while True:
            await self.ask(min(RESPONSE_TIME_MAX_S, until - self._clock.seconds()))
            hosts = self._fleet.hosts()
            pause_s = backoff.failed()
            waits = hosts.behind or hosts.silent or hosts.ahead or (programs and not self._count.total().is_settled)
            if not waits or self._clock.seconds() + pause_s >= until:
                return
            await deferLater(self._clock, pause_s)

    def _cancelled(self, failure: Failure) -> Failure:
        """Cancel the query when its last waiter is gone."""
        if not self._waiters and self._polling is not None:
            self._polling.cancel()
        return failure

    def _finished(self, _: object) -> None:
        self._polling = None
        self._waiters.fire(None)

    def _queries(self, time_max_s: float) -> list[QueryRequest]:
        others = [member.name for member in self._fleet.up() if member.name != self._membership.local_name]
        if not others:
            return []
        if len(others) < ALL_POLLED_MAX:
            return [QueryRequest(EVENT_NAME, timeout_s=time_max_s, expected=len(others) + 1)]
        self._fleet.sample = sample = self._sample(others)
        tag = self._store.current.tag.encode()
        return [
            QueryRequest(EVENT_NAME, nodes=sample, timeout_s=time_max_s, expected=len(sample)),
            QueryRequest(PROBLEM_QUERY_NAME, tag, timeout_s=time_max_s),  # healthy hosts in sync stay silent
        ]

    def _sample(self, names: Sequence[str]) -> list[str]:
        """Return as many random host names as fit in a query's filter."""
        sample: list[str] = []
        size = 0
        for name in self._rng.sample(names, ALL_POLLED_MAX):
            size += len(name.encode()) + 3  # MessagePack's string header
            if size > NAMES_SIZE_MAX:
                break
            sample.append(name)
        return sample

    def _send(self, request: QueryRequest) -> Deferred[None]:
        return maybeDeferred(self._membership.query, request).addCallback(self._record).addErrback(self._failed)

    def _record(self, result: QueryResult) -> None:
        membership = self._membership
        for (name, payload), at in zip(result.answers, result.times, strict=True):
            status = decode_host_status(payload)
            if status is not None:
                trip_s = (membership.rtt_s(membership.local_name, name) or 0.0) / 2
                self._fleet.record(name, status, at, trip_s)

    def _failed(self, failure: Failure) -> None:
        if failure.check(CancelledError, LocalProtocolError) is None:  # e.g. too many concurrent queries
            self._log.failure("internal error while polling the hosts", failure)
