"""Ask the hosts what they hold, while somebody looks. An idle fleet asks nothing."""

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
from onevalue.health.fleet import ALL_ASKED_MAX, Fleet
from onevalue.health.node_status import PROBLEM_QUERY_NAME, decode_host_status
from onevalue.store.store import Store

ANSWER_TIME_MAX_S = 1.0
"""Seconds to wait for the answers to one question."""

PAUSE_MIN_S = 0.02
"""Pause before hosts that lacked the newest state are asked again. By then a healthy fleet has it. It doubles."""

NAMES_SIZE_MAX = 700
"""Bytes of names in a question to some hosts, which must fit a query of Serf."""


class FleetPoller:
    """Asks questions, and gives the answers to the fleet. Those who look at the same time share a question.

    Args:
        clock: delayed calls.
        membership: asks.
        fleet: takes the answers.
        store: has the newest state.
        rng: chooses hosts that speak for all of a large fleet.
    """

    _log = Logger(namespace="onevalue")

    def __init__(self, *, clock: IReactorTime, membership: IMembership, fleet: Fleet, store: Store, rng: Rng) -> None:
        self._clock = clock
        self._membership = membership
        self._fleet = fleet
        self._store = store
        self._rng = rng
        self._waiters: Waiters[None] = Waiters()
        self._asking: Deferred[Any] | None = None

    def ask(self, time_max_s: float = ANSWER_TIME_MAX_S) -> Deferred[None]:
        """Ask all hosts, or some of a large fleet. The result fires when they have answered, or time is up."""
        waiter = self._waiters.wait().addErrback(self._cancelled)
        if self._asking is None:
            self._asking = DeferredList([self._answered(each) for each in self._questions(time_max_s)])
            self._asking.addCallback(self._over)
        return waiter

    async def settle(self, time_max_s: float) -> None:
        """Ask until all have said that they hold the newest state. End after a time in any case."""
        until, backoff = self._clock.seconds() + time_max_s, Backoff(PAUSE_MIN_S, time_max_s)
        while True:
            await self.ask(min(ANSWER_TIME_MAX_S, until - self._clock.seconds()))
            hosts, pause_s = self._fleet.hosts(), backoff.failed()
            if not (hosts.behind or hosts.silent or hosts.ahead) or self._clock.seconds() + pause_s >= until:
                return
            await deferLater(self._clock, pause_s)

    def _cancelled(self, failure: Failure) -> Failure:
        """Cancel the query if nobody waits for it any more."""
        if not self._waiters and self._asking is not None:
            self._asking.cancel()
        return failure

    def _over(self, _: object) -> None:
        self._asking = None
        self._waiters.fire(None)

    def _questions(self, time_max_s: float) -> list[QueryRequest]:
        others = [member.name for member in self._fleet.up() if member.name != self._membership.local_name]
        if not others:
            return []
        if len(others) < ALL_ASKED_MAX:
            return [QueryRequest(EVENT_NAME, timeout_s=time_max_s, expected=len(others) + 1)]
        self._fleet.spokesmen = some = self._some(others)
        tag = self._store.current.tag.encode()
        return [
            QueryRequest(EVENT_NAME, nodes=some, timeout_s=time_max_s, expected=len(some)),
            QueryRequest(PROBLEM_QUERY_NAME, tag, timeout_s=time_max_s),  # who is well and has this state says nothing
        ]

    def _some(self, names: Sequence[str]) -> list[str]:
        """Return so many random names as fit a question."""
        some: list[str] = []
        size = 0
        for name in self._rng.sample(names, ALL_ASKED_MAX):
            size += len(name.encode()) + 3  # the header of a text in MessagePack
            if size > NAMES_SIZE_MAX:
                break
            some.append(name)
        return some

    def _answered(self, request: QueryRequest) -> Deferred[None]:
        return maybeDeferred(self._membership.query, request).addCallback(self._hear).addErrback(self._failed)

    def _hear(self, result: QueryResult) -> None:
        membership = self._membership
        for (name, payload), at in zip(result.answers, result.times, strict=True):
            holding = decode_host_status(payload)
            if holding is not None:
                trip_s = (membership.rtt_s(membership.local_name, name) or 0.0) / 2
                self._fleet.hear(name, holding, at, trip_s)

    def _failed(self, failure: Failure) -> None:
        if failure.check(CancelledError, LocalProtocolError) is None:  # such as too many queries at the same time
            self._log.failure("asking the hosts what they hold failed, and goes on", failure)
