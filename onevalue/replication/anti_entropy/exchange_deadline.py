"""The deadline of an exchange, which moves while a large state is in transit.

A silent member must fail quickly, since a fetch queries one member at a time. But a fixed deadline would keep a large
state from ever crossing a slow or distant link, and the node behind it would miss all later changes.
"""

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.scheduling.scheduler import cancel

EXCHANGE_TIME_MAX_S = 2.0  # the deadline of a small exchange, from dialling to the last byte of the response
TRANSFER_SIZE_PER_S = 64 * 1024  # each time this many bytes are transferred, the deadline moves by a second


class ExchangeDeadline:
    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._transferred_size = 0
        self._waited_s = 0.0
        self._has_expired = False
        self._timer: IDelayedCall | None = None

    def note_transfer(self, size: int) -> None:
        self._transferred_size += size

    def enforce[T](self, exchange: Deferred[T]) -> Deferred[T]:
        """Cancel the exchange at the deadline. It then fails with RemoteProtocolError."""
        self._wait_or_cancel(exchange)
        return exchange.addBoth(self._ended)

    def _wait_or_cancel[T](self, exchange: Deferred[T]) -> None:
        allowed_s = EXCHANGE_TIME_MAX_S + self._transferred_size // TRANSFER_SIZE_PER_S
        if allowed_s > self._waited_s:
            self._timer = self._reactor.callLater(allowed_s - self._waited_s, self._wait_or_cancel, exchange)
            self._waited_s = allowed_s
        else:
            self._has_expired = True
            exchange.cancel()

    def _ended[T](self, result: T) -> T:
        cancel(self._timer)
        if self._has_expired and isinstance(result, Failure):
            raise RemoteProtocolError(f"it did not respond within {self._waited_s:g} s")
        return result
