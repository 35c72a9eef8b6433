"""Callers of `Journal.when_durable`: they wait until a state is on the disk."""

from typing import NoReturn

from twisted.internet.defer import Deferred, fail

from onevalue.common.errors import JournalError
from onevalue.common.types import Reactor
from onevalue.store.state import State

DURABLE_WAITERS_MAX = 4096
"""Callers that may wait for a state to be durable: as many as may wait to write."""


class DurableWaiters:
    """Callers that wait until a state is durable, which somebody else writes.

    Args:
        reactor: delayed calls.
        timeout_s: a waiter fails after this time. Perhaps nobody has given its state to the journal.
        name: name of the journal, for errors.
    """

    def __init__(self, reactor: Reactor, timeout_s: float, name: str) -> None:
        self._reactor = reactor
        self._timeout_s = timeout_s
        self._name = name
        self._states: dict[Deferred[None], State] = {}

    def add(self, state: State) -> Deferred[None]:
        """Return a Deferred that fires when `state` or a larger one is durable, or fails with JournalError."""
        if len(self._states) >= DURABLE_WAITERS_MAX:
            return fail(JournalError(f"{self._name}: {len(self._states)} wait already. Try again later"))
        waiter: Deferred[None] = Deferred(self._forget)
        self._states[waiter] = state
        return waiter.addTimeout(self._timeout_s, self._reactor, self._time_out)

    def fire(self, durable: State) -> None:
        """Fire the waiters for this state and for smaller ones."""
        for waiter in [waiter for waiter, state in self._states.items() if state <= durable]:
            if self._states.pop(waiter, None) is not None:  # a callback may have cancelled another waiter
                waiter.callback(None)

    def fail_all(self, problem: str) -> None:
        """Fail all waiters with JournalError."""
        for waiter in list(self._states):
            if self._states.pop(waiter, None) is not None:  # as above
                waiter.errback(JournalError(problem))

    def _forget(self, waiter: Deferred[None]) -> None:
        self._states.pop(waiter, None)

    def _time_out(self, _: object, seconds: float) -> NoReturn:
        raise JournalError(f"{self._name}: the state has not reached the disk for {seconds:g} s")
