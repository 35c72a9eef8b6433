"""Give TLS handshakes a budget in each reactor turn, as requests have.

When a node dies, thousands of programs connect to the others, and each connects again until it has a stream. Without a
budget, their handshakes would starve the requests that end this storm.

A waiting connection is not read, so it costs no cryptography. The newest goes first, because the oldest are those that
their clients are about to give up. Most new requests then pass the queue.

But a node cannot tell an operator's connection from a program's. A connection that arrives just before a burst waits
for all later ones, which can take the whole storm. The command then tries its next URL, but curl and browsers wait.
"""

from collections import OrderedDict
from typing import Any, Protocol

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from onevalue.common.net.tcp_keepalive import is_closed_by_peer
from onevalue.common.scheduling.scheduler import cancel

HANDSHAKES_PER_TURN_MAX = 4  # they take about as long as the requests of one turn


class Connection(Protocol):
    transport: Any

    def abort(self) -> None: ...


class Handshakes:
    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._waiting: OrderedDict[Connection, None] = OrderedDict()  # the oldest first
        self._left = HANDSHAKES_PER_TURN_MAX
        self._next_turn: IDelayedCall | None = None

    def add(self, connection: Connection) -> None:
        """Take a connection that has not been read yet."""
        connection.transport.pauseProducing()
        self._waiting[connection] = None
        self._begin_newest()

    def discard(self, connection: Connection) -> None:
        self._waiting.pop(connection, None)

    def stop(self) -> None:
        """Cancel the timer, once no connection is left."""
        cancel(self._next_turn)
        self._next_turn = None
        self._left = HANDSHAKES_PER_TURN_MAX

    def _begin_newest(self) -> None:
        while self._waiting and self._left:
            connection, _ = self._waiting.popitem()
            if is_closed_by_peer(connection.transport):
                connection.abort()
            else:
                self._left -= 1
                connection.transport.resumeProducing()
        if self._next_turn is None and self._left < HANDSHAKES_PER_TURN_MAX:
            self._next_turn = self._reactor.callLater(0, self._begin_turn)

    def _begin_turn(self) -> None:
        self._next_turn = None
        self._left = HANDSHAKES_PER_TURN_MAX
        self._drop_abandoned()
        self._begin_newest()

    def _drop_abandoned(self) -> None:
        """Free the room of the oldest connections, whose turn never comes while a storm lasts."""
        while self._waiting and is_closed_by_peer(next(iter(self._waiting)).transport):
            connection, _ = self._waiting.popitem(last=False)
            connection.abort()
