"""Run a plan (../plans.py) with Twisted. ../blocking/plan_runner.py does the same with threads."""

import math
from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred, DeferredQueue, TimeoutError  # noqa: A004  # Twisted's own
from twisted.python.failure import Failure

from onevalue.client.plans import Attempt, Finished, Outcome, Plan, Request, Wait

Send = Callable[[str, Request, float], Coroutine[Any, Any, Outcome]]
"""Sends a request to a URL, with a timeout."""


async def run[T](plan: Plan[T], send: Send, reactor: Any) -> T:
    """No attempt outlasts the plan, even if this is cancelled."""
    attempts = _Attempts(send, reactor)
    finished = None
    try:
        while True:
            try:
                wait = plan.send(finished)
            except StopIteration as end:
                result: T = end.value
                return result
            finished = await attempts.wait_for(wait)
    finally:
        attempts.keep_only(Wait([]))


class _Attempts:
    def __init__(self, send: Send, reactor: Any) -> None:
        self._send = send
        self._reactor = reactor
        self._started: dict[Attempt, Deferred[Any]] = {}
        self._results: DeferredQueue[tuple[Attempt, Outcome | Failure]] = DeferredQueue()

    def keep_only(self, wait: Wait) -> None:
        for attempt in [attempt for attempt in self._started if attempt not in wait.attempts]:
            self._started.pop(attempt).cancel()

    async def wait_for(self, wait: Wait) -> Finished | None:
        self.keep_only(wait)
        for attempt in wait.attempts:
            if attempt not in self._started:
                self._start(attempt)
        waiting = Deferred.fromCoroutine(self._next_result())
        if wait.time_s < math.inf:
            waiting.addTimeout(wait.time_s, self._reactor)
        try:
            return await waiting
        except TimeoutError:
            return None

    def _start(self, attempt: Attempt) -> None:
        sending = Deferred.fromCoroutine(self._send(attempt.url, attempt.request, attempt.timeout_s))
        self._started[attempt] = sending
        sending.addBoth(lambda outcome: self._results.put((attempt, outcome)))

    async def _next_result(self) -> Finished:
        while True:
            attempt, outcome = await self._results.get()
            if attempt not in self._started:  # it was abandoned
                continue
            if isinstance(outcome, Failure):
                outcome.raiseException()
            return Finished(attempt, outcome)
