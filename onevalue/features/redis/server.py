"""The Redis protocol (`--redis`): programs read and write the value with the Redis client that they have already.

- `RedisService` listens, bounds the number of clients, and tells those that listen of changes.
- `Connection` is one client: it shares the time with the others, and bounds what is kept for it.
- `commands` says what the commands do, `resp` what they look like.
"""

from typing import Any, Final

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IDelayedCall, IHalfCloseableProtocol, IPushProducer
from twisted.internet.protocol import Protocol, connectionDone
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.errors import NotReadyError, OneValueError, RemoteProtocolError
from onevalue.common.host_counts import HostCounts
from onevalue.common.logs import LimitedLog
from onevalue.common.scheduler import FanOut, RequestTime, cancel
from onevalue.common.secret_files import Right, agree
from onevalue.common.services import ClientsService
from onevalue.common.types import Address, Reactor
from onevalue.features.redis.commands import RedisSession
from onevalue.features.redis.database import Database, RefusalError
from onevalue.features.redis.resp import Reply, Requests, encode, encode_error

CONNECTIONS_PERCENT_MAX: Final = 20
"""Percent of the connections of a node that clients of Redis may have; HTTP has the others."""

INCOMPLETE_SIZE_MAX: Final = 64 * 1024 * 1024
"""Bytes of all requests that are not complete or wait; a client that sends more is cut off."""

GREETING_TIME_MAX_S: Final = 10.0
"""Seconds in which a client must show a token, if all need one."""

REQUEST_TIME_MAX_S: Final = 10.0
"""Seconds from the first byte of a request to its last."""

BEHIND_TIME_MAX_S: Final = 30.0
"""Seconds after which a client that does not read its answers is cut off."""

EVENTS: Final = (
    "refused",  # requests that were answered with an error
    "malformed",  # clients that were cut off because they sent no request of Redis, or one that is too large
    "clients_refused",  # connections above the limit
    "clients_too_slow",  # clients that were cut off because they did not read, or did not end a request
)


class RedisService(ClientsService):
    """The server for clients of Redis.

    Args:
        reactor: time, delayed calls.
        address: where to listen.
        database: the value, and who may do what with it.
        connections_max: connections that the node may have; clients of Redis get CONNECTIONS_PERCENT_MAX of them.

    Attributes:
        database: the same.
        turn: shares the reactor's time among the clients.
        hosts: how many each other host has.
        incomplete_size: bytes of all requests that are not complete or wait.
    """

    name = "redis"
    meaning = "Redis protocol"
    _log = Logger(namespace="onevalue.features.redis")

    def __init__(self, reactor: Reactor, address: Address, database: Database, connections_max: int) -> None:
        super().__init__(reactor, address, max(1, connections_max * CONNECTIONS_PERCENT_MAX // 100), EVENTS)
        self.database = database
        self.requests = database.requests
        self.turn = RequestTime(reactor)
        self.lines = LimitedLog(self._log, reactor.seconds)
        self.hosts = HostCounts()
        self.incomplete_size = 0
        self._tokens = database.tokens()
        self._telling: FanOut[RedisSession] = FanOut(reactor, lambda: database.listeners, self._tell)
        database.store.observe(lambda _: self._telling.notify() if database.listeners else None)

    def tokens_changed(self) -> None:
        """Cut off the clients of whom the file of the tokens says something else than before."""
        before, self._tokens = self._tokens, self.database.tokens()
        for session, connection in list(self.connections.items()):
            if not agree(before, self._tokens, session.token):
                connection.cut_off()

    async def _stop(self) -> None:
        await super()._stop()
        self._telling.stop()
        self.turn.stop()

    # Clients

    def buildProtocol(self, addr: IAddress | None) -> "Connection | None":
        """Return the protocol of a new client, or None to close its connection because there are too many."""
        limit = self.connections_max
        if len(self.connections) >= limit or not self.hosts.admit(addr, limit) or not self.running:
            self.events["clients_refused"] += 1
            return None
        return Connection(self)

    def _tell(self, session: RedisSession) -> None:
        connection = self.connections.get(session)
        if connection is not None:
            connection.tell()


@implementer(IPushProducer, IHalfCloseableProtocol)
class Connection(Protocol):
    """The server's side of one connection.

    One request is handled after the other. While one waits for the disk, for its turn, or for the client to read, no
    other begins, and nothing more is read.
    """

    transport: Any  # ITransport lacks what all transports have
    _log = Logger(namespace="onevalue.features.redis")

    def __init__(self, service: RedisService) -> None:
        self._service = service
        self._session = RedisSession(service.database, self._expect_token)
        self._requests = Requests()
        self._size = 0  # bytes of it that count in `service.incomplete_size`
        self._busy = False  # an answer will come later
        self._is_serving = False  # `_serve` runs
        self._waits = False  # for a later turn
        self._behind = False  # the client does not read
        self._ended = False
        self._reads = True
        self._has_sent_all = False  # the client has closed its side
        self._greeting: IDelayedCall | None = None
        self._deadline: IDelayedCall | None = None  # of an incomplete request, or for the client to read

    # What Twisted calls

    def connectionMade(self) -> None:
        """Serve the client."""
        self.transport.setTcpNoDelay(True)  # a message and an answer may follow each other closely
        self.transport.setTcpKeepAlive(True)  # else a client whose host is gone would keep its place
        self.transport.registerProducer(self, True)
        self._service.connections[self._session] = self
        self._host = self._service.hosts.add(self.transport.getPeer())
        self._expect_token()

    def dataReceived(self, data: bytes) -> None:
        """Handle the requests that have come, or keep them while another one is under way."""
        if self._ended:
            return
        self._requests.feed(data)
        if self._busy or self._waits or self._behind:
            self._reads = False
            self.transport.pauseProducing()
        else:
            self._serve()
        self._count_size()

    def readConnectionLost(self) -> None:
        """Answer what the client has asked for, then close the connection: the client sends no more."""
        self._has_sent_all = True
        self._go_on()

    def writeConnectionLost(self) -> None:
        """Do nothing: this side never closes one direction only."""

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002  # as Protocol has it
        """Drop all that belongs to the client."""
        self._end()
        cancel(self._deadline)
        self._service.hosts.remove(self._host)
        self._service.forget(self._session)

    def pauseProducing(self) -> None:
        """Begin no other request, and give the client BEHIND_TIME_MAX_S to read what was written."""
        if not self._behind:
            self._behind = True
            self._expect(BEHIND_TIME_MAX_S)

    def resumeProducing(self) -> None:
        """Go on: the client has read all."""
        if self._behind:
            self._behind = False
            self._expect(None)
            self.tell()
            self._go_on()

    def stopProducing(self) -> None:
        """Do nothing: `connectionLost` follows."""

    # What the service calls

    def tell(self) -> None:
        """Tell the client of the newest change, unless it does not read. Then it hears when it does."""
        if not (self._behind or self._ended):
            news = self._session.news()
            if news:
                self._write(news)

    def finish_up(self) -> None:
        """Close the connection after the answer to the present request, if there is one."""
        self._session.ended = True
        if not self._busy:
            self._close()

    def cut_off(self) -> None:
        """Close the connection at once."""
        self._end()
        self.transport.abortConnection()

    # Requests

    def _serve(self) -> None:
        """Handle the requests that are complete, as long as each is answered at once and this turn has time."""
        turn, requests = self._service.turn, self._requests
        turn.begin_work()
        self._is_serving = True
        try:
            while requests.size and not (self._busy or self._behind or self._ended):
                if turn.over:
                    self._waits = True
                    turn.wait(self._take_turn)
                    return
                words = requests.next()
                if words is None:
                    if self._deadline is None:
                        self._expect(REQUEST_TIME_MAX_S)
                    return
                if self._deadline is not None:  # this request was incomplete until now
                    self._expect(None)
                if words:
                    self._handle(words)
                turn.count_work()
        except RemoteProtocolError as error:
            self._service.events["malformed"] += 1
            self._service.lines.info("a Redis client was cut off: {error}", error=str(error))
            self.transport.write(encode_error(f"ERR Protocol error: {error}"))
            self._close()
        finally:
            self._is_serving = False

    def _take_turn(self) -> None:
        self._waits = False
        self._go_on()

    def _go_on(self) -> None:
        """Handle the requests that were kept, then read further ones."""
        if self._ended or self._busy or self._waits or self._behind:
            return
        self._serve()
        self._count_size()
        if self._ended or self._busy or self._waits or self._behind:
            return
        if self._has_sent_all:
            self._close()
        elif not self._reads:
            self._reads = True
            self.transport.resumeProducing()

    def _handle(self, words: list[bytes]) -> None:
        try:
            reply = self._session.answer(words)
        except Exception as error:  # noqa: BLE001  # whatever it is, the client gets an answer
            self._refuse(error)
            return
        if isinstance(reply, Deferred):
            self._busy = True
            reply.addCallbacks(self._answer_late, self._fail_late)
        else:
            self._write(reply)
            if self._session.ended:
                self._close()

    def _answer_late(self, reply: Reply) -> None:
        self._busy = False
        if not self._ended:
            self.tell()  # first: after its own write a client must not take the old value from its memory
            self._write(reply)
            self._continue()

    def _fail_late(self, failure: Failure) -> None:
        self._busy = False
        self._refuse(failure.value)
        if not self._ended:
            self._continue()

    def _continue(self) -> None:
        if self._session.ended:
            self._close()
        elif not self._is_serving:  # else the answer came at once, and `_serve` goes on itself
            self._go_on()

    def _write(self, reply: Reply) -> None:
        self.transport.write(encode(reply, resp3=self._session.resp3))

    def _refuse(self, error: BaseException | None) -> None:
        self._service.events["refused"] += 1
        if not isinstance(error, OneValueError):
            self._log.failure("a request of a Redis client failed", Failure(error))
            error = RefusalError("ERR the node failed to do this; its log has the error")
        if not self._ended:
            self.transport.write(encode_error(error_text(error)))

    # Bounds

    def _count_size(self) -> None:
        size = 0 if self._ended else self._requests.size
        if size != self._size:
            self._service.incomplete_size += size - self._size
            self._size = size
            if self._service.incomplete_size > INCOMPLETE_SIZE_MAX:
                self._service.events["malformed"] += 1
                self.cut_off()

    def _expect(self, time_s: float | None) -> None:
        """Cut the client off after so many seconds, unless this is called again."""
        cancel(self._deadline)
        self._deadline = None if time_s is None else self._service.reactor.callLater(time_s, self._give_up)

    def _expect_token(self) -> None:
        """Cut the client off after GREETING_TIME_MAX_S, unless it may read by then."""
        cancel(self._greeting)
        if not self._session.may(Right.READ):
            self._greeting = self._service.reactor.callLater(GREETING_TIME_MAX_S, self._greet)

    def _greet(self) -> None:
        if not self._session.may(Right.READ):
            self._give_up()

    def _give_up(self) -> None:
        self._service.events["clients_too_slow"] += 1
        self._service.lines.info("a Redis client that was too slow was cut off")
        self.cut_off()

    def _close(self) -> None:
        """Close the connection when the client has read all."""
        if not self._ended:
            self._end()
            self.transport.unregisterProducer()
            self._expect(BEHIND_TIME_MAX_S)
            self.transport.loseConnection()

    def _end(self) -> None:
        """Take nothing more from the client, and tell it nothing more."""
        self._ended = True
        self._session.close()
        self._count_size()
        cancel(self._greeting)


def error_text(error: OneValueError) -> str:
    """Return an error as clients of Redis know it. Those that know LOADING try again."""
    if isinstance(error, RefusalError):
        return str(error)
    return f"{'LOADING' if isinstance(error, NotReadyError) else 'ERR'} {error}"
