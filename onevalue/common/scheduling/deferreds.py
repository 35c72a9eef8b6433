"""Collections of pending Deferreds, and the text of their errors."""

from typing import Any

from twisted.internet.defer import Deferred, TimeoutError  # noqa: A004  # Twisted has its own
from twisted.internet.error import ConnectingCancelledError


class InFlight:
    """Operations that their owner cancels when it stops. Each is dropped as soon as it has a result."""

    def __init__(self) -> None:
        self._pending: dict[Deferred[Any], None] = {}

    def __len__(self) -> int:
        return len(self._pending)

    def add[T](self, deferred: Deferred[T]) -> Deferred[T]:
        def drop(result: Any) -> Any:
            self._pending.pop(deferred, None)
            return result

        self._pending[deferred] = None
        return deferred.addBoth(drop)

    def cancel(self) -> list[Deferred[Any]]:
        """Cancel all operations, and return their Deferreds."""
        pending = list(self._pending)
        for deferred in pending:
            deferred.cancel()
        return pending


class Waiters[T](InFlight):
    """Callers that wait for the same event. Each has its own Deferred, and may cancel it."""

    def wait(self) -> Deferred[T]:
        """Return a Deferred that fires at the next call of `fire`."""
        return self.add(Deferred())

    def fire(self, result: T) -> None:
        waiters = self._pending
        self._pending = {}
        for waiter in waiters:
            if not waiter.called:  # an earlier callback may have cancelled it
                waiter.callback(result)


def error_text(error: BaseException | None) -> str:
    """Return why a Deferred with a deadline failed, for an operator.

    The error of `addTimeout` prints as "(5.0, 'Deferred')", or as an address if an endpoint was still connecting.
    """
    if isinstance(error, TimeoutError | ConnectingCancelledError):
        return "timed out"
    return str(error) or type(error).__name__
