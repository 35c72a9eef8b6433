"""Give TLS handshakes a budget in each reactor turn, as requests have.

When a node dies, thousands of programs connect to the others, and each connects again until it has a stream. Without a
budget, their handshakes would starve the requests that end this storm.

A waiting connection is not read, so it costs no cryptography. The newest goes first, because the oldest are those that
their clients are about to give up. Most new requests then pass the queue.

But an operator who arrives just before a burst would wait for all later connections. So the first message of each is
inspected, and urgent ones have a queue of their own. Anyone can claim that, so they get only half of the budget.
"""

from collections import OrderedDict, deque
from typing import Any, Protocol

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from onevalue.common.net.tcp_keepalive import is_closed_by_peer, peek
from onevalue.common.protocol.handshake_priority import is_urgent
from onevalue.common.scheduling.scheduler import cancel

HANDSHAKES_PER_TURN_MAX = 4  # they take about as long as the requests of one turn
HELLO_SIZE_MAX = 4096
UNINSPECTED_MAX = 64  # the newest connections whose first message has not arrived yet


class Connection(Protocol):
    transport: Any

    def abort(self) -> None: ...


class Handshakes:
    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._waiting: OrderedDict[Connection, None] = OrderedDict()  # the oldest first
        self._urgent: OrderedDict[Connection, None] = OrderedDict()  # these are also in `_waiting`
        self._uninspected: deque[Connection] = deque(maxlen=UNINSPECTED_MAX)
        self._left = HANDSHAKES_PER_TURN_MAX
        self._next_turn: IDelayedCall | None = None

    def add(self, connection: Connection) -> None:
        """Take a connection that has not been read yet."""
        connection.transport.pauseProducing()
        self._waiting[connection] = None
        if not self._left:
            self._inspect(connection)
        self._begin_some()

    def discard(self, connection: Connection) -> None:
        self._waiting.pop(connection, None)
        self._urgent.pop(connection, None)

    def stop(self) -> None:
        """Cancel the timer, once no connection is left."""
        cancel(self._next_turn)
        self._next_turn = None
        self._left = HANDSHAKES_PER_TURN_MAX
        self._uninspected.clear()

    def _inspect(self, connection: Connection) -> None:
        hello = peek(connection.transport, HELLO_SIZE_MAX)
        if not hello:
            self._uninspected.append(connection)
        elif is_urgent(hello):
            self._urgent[connection] = None

    def _next(self) -> Connection:
        if self._urgent and self._left % 2 == 0:
            return next(iter(self._urgent))
        return next((each for each in reversed(self._waiting) if each not in self._urgent), next(iter(self._waiting)))

    def _begin_some(self) -> None:
        while self._waiting and self._left:
            connection = self._next()
            self.discard(connection)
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
        for _ in range(len(self._uninspected)):
            if (connection := self._uninspected.popleft()) in self._waiting:
                self._inspect(connection)
        self._begin_some()

    def _drop_abandoned(self) -> None:
        """Free the room of the oldest connections, whose turn never comes while a storm lasts."""
        while self._waiting and is_closed_by_peer(next(iter(self._waiting)).transport):
            connection = next(iter(self._waiting))
            self.discard(connection)
            connection.abort()
