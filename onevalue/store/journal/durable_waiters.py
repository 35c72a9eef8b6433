"""The callers of `Journal.when_durable`, which wait until a state is on disk."""

from collections.abc import Container
from typing import NoReturn

from twisted.internet.defer import Deferred, fail

from onevalue.common.errors import JournalError
from onevalue.common.types import Reactor
from onevalue.store.state import State

DURABLE_WAITERS_MAX = 4096  # The most callers that may wait for durability. It equals the limit on queued writes.


class DurableWaiters:
    """Callers that wait for a state to become durable, without writing it themselves.

    Args:
        timeout_s: the time after which a waiter fails, in case its state is never passed to the journal.
    """

    def __init__(self, reactor: Reactor, timeout_s: float, name: str) -> None:
        self._reactor = reactor
        self._timeout_s = timeout_s
        self._name = name
        self._states: dict[Deferred[None], State] = {}

    def add(self, state: State) -> Deferred[None]:
        """Return a Deferred that fires when `state` or a larger one is durable, or fails with JournalError."""
        if len(self._states) >= DURABLE_WAITERS_MAX:
            return fail(
                JournalError(
                    f"{self._name}: {len(self._states)} requests are already waiting for the disk. Try again later"
                )
            )
        waiter: Deferred[None] = Deferred(self._forget)
        self._states[waiter] = state
        return waiter.addTimeout(self._timeout_s, self._reactor, self._time_out)

    def fire(self, durable: State, but: Container[State]) -> None:
        """Fire the Deferreds that are waiting for the given state or any lower-sorting state, except those in `but`."""
        for waiter in [waiter for waiter, state in self._states.items() if state <= durable and state not in but]:
            if self._states.pop(waiter, None) is not None:  # a callback may have cancelled another waiter
                waiter.callback(None)

    def fail_all(self, problem: str) -> None:
        for waiter in list(self._states):
            if self._states.pop(waiter, None) is not None:  # a callback may have cancelled another waiter
                waiter.errback(JournalError(problem))

    def _forget(self, waiter: Deferred[None]) -> None:
        self._states.pop(waiter, None)

    def _time_out(self, _: object, seconds: float) -> NoReturn:
        raise JournalError(f"{self._name}: the state did not reach the disk within {seconds:g} s")
