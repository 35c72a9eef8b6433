"""Poll the hosts for their state while a client is watching. An idle fleet sends no queries."""

from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, DeferredList, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import LocalProtocolError
from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import EVENT_NAME, QueryRequest, QueryResult
from onevalue.common.scheduling.backoff import Backoff
from onevalue.common.scheduling.deferreds import Waiters
from onevalue.common.types import Rng
from onevalue.health.fleet import ALL_POLLED_MAX, Fleet
from onevalue.health.node_status import PROBLEM_QUERY_NAME, decode_host_status
from onevalue.health.programs.count import ProgramCount
from onevalue.store.store import Store

RESPONSE_TIME_MAX_S = 1.0
REFRESH_TIME_MAX_S = 0.2
STALLED_AFTER_S = 0.5  # a healthy host may miss a shorter poll

PAUSE_MIN_S = 0.02
"""The first pause before lagging hosts are polled again, enough for a healthy fleet to converge. Each pause doubles."""

NAMES_SIZE_MAX = 700  # the maximum total size of the host names in a filtered query, which must fit Serf's size limit


class _SharedPoll:
    def __init__(self) -> None:
        self._waiters: Waiters[None] = Waiters()
        self._polling: Deferred[Any] | None = None

    def join(self, send_queries: Callable[[], list[Deferred[None]]]) -> Deferred[None]:
        """Wait for the running poll, or start one."""
        waiter = self._waiters.wait().addErrback(self._cancelled)
        if self._polling is None:
            self._polling = DeferredList(send_queries())
            self._polling.addCallback(self._finished)
        return waiter

    def _cancelled(self, failure: Failure) -> Failure:
        """Cancel the query when its last waiter is gone."""
        if not self._waiters and self._polling is not None:
            self._polling.cancel()
        return failure

    def _finished(self, _: object) -> None:
        self._polling = None
        self._waiters.fire(None)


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
        self._poll = _SharedPoll()
        self._short_poll = _SharedPoll()

    def ask(self, time_max_s: float = RESPONSE_TIME_MAX_S) -> Deferred[None]:
        """Query all hosts, or a sample of a large fleet. Fire when they have responded, or at the timeout."""
        return self._poll.join(lambda: [self._send(query) for query in self._queries(time_max_s)])

    async def settle(self, time_max_s: float, *, programs: bool = False) -> None:
        """Poll until all hosts are in sync, and optionally their programs, for about `time_max_s`."""
        until = self._clock.seconds() + time_max_s
        backoff = Backoff(PAUSE_MIN_S, time_max_s / 8 if programs else time_max_s)
        while True:
            await self.ask(min(RESPONSE_TIME_MAX_S, until - self._clock.seconds()))
            hosts = self._fleet.hosts()
            pause_s = backoff.failed()
            waits = hosts.behind or hosts.silent or hosts.ahead or (programs and not self._count.total().is_settled)
            if not waits:
                return
            if self._clock.seconds() + pause_s >= until:
                await self._refresh()
                return
            await deferLater(self._clock, pause_s)

    async def _refresh(self) -> None:
        """Poll once more if the responses have aged while the last query waited for a dead host.

        Otherwise a write in that second would make all live hosts look silent, and their programs behind.
        """
        others = self._others()
        now = self._clock.seconds()
        ages_s = [now - response.at for response in filter(None, map(self._fleet.last_response, others))]
        recent_s = [age_s for age_s in ages_s if age_s < RESPONSE_TIME_MAX_S + REFRESH_TIME_MAX_S]
        if len(others) < ALL_POLLED_MAX and max(recent_s, default=0.0) > REFRESH_TIME_MAX_S:
            query = QueryRequest(EVENT_NAME, timeout_s=REFRESH_TIME_MAX_S, expected=len(recent_s) + 1)
            await self._short_poll.join(lambda: [self._send(query)])

    def _others(self) -> list[str]:
        return [member.name for member in self._fleet.up() if member.name != self._membership.local_name]

    def _queries(self, time_max_s: float) -> list[QueryRequest]:
        others = self._others()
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
        queried = maybeDeferred(self._membership.query, request)
        return queried.addCallback(self._record, request).addErrback(self._failed)

    def _record(self, result: QueryResult, request: QueryRequest) -> None:
        membership = self._membership
        for (name, payload), at in zip(result.answers, result.times, strict=True):
            status = decode_host_status(payload)
            if status is not None:
                trip_s = (membership.rtt_s(membership.local_name, name) or 0.0) / 2
                self._fleet.record(name, status, at, trip_s)
        is_for_all = request.name == EVENT_NAME and not request.nodes
        if is_for_all and (request.timeout_s or 0.0) >= STALLED_AFTER_S:
            self._fleet.note_full_poll({name for name, _ in result.answers})

    def _failed(self, failure: Failure) -> None:
        if failure.check(CancelledError, LocalProtocolError) is None:  # e.g. too many concurrent queries
            self._log.failure("internal error while polling the hosts", failure)
