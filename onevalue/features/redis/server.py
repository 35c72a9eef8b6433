"""The Redis protocol server (`--redis`), which lets programs use the value through any Redis client.

- `RedisService` listens, limits the number of clients, and notifies subscribers of changes.
- `Connection` serves one client, with fair scheduling and bounded buffers.
- `commands` implements the commands, and `resp` the wire format.
"""

from typing import Final

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IDelayedCall, IHalfCloseableProtocol, IPushProducer
from twisted.internet.protocol import connectionDone
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.errors import BlindWriteError, ForbiddenError, NotReadyError, OneValueError, RemoteProtocolError
from onevalue.common.net.services import ClientConnection, ClientsService, share_of
from onevalue.common.scheduling.scheduler import FanOut, RequestTime, cancel
from onevalue.common.security.tokens import Right, agree
from onevalue.common.types import Address, Reactor
from onevalue.features.redis.commands import RedisSession
from onevalue.features.redis.database import Database, RefusalError
from onevalue.features.redis.resp import Reply, Requests, encode, encode_error

INCOMPLETE_SIZE_MAX: Final = 64 * 1024 * 1024
"""Maximum bytes of buffered requests across all clients. A client whose data exceeds this total is disconnected."""

AUTH_TIME_MAX_S: Final = 10.0
"""Time allowed for authentication, if reads require a token. The connection is then closed."""

REQUEST_TIME_MAX_S: Final = 10.0
"""Time allowed from the first byte of a request to its last. The connection is then closed."""

BEHIND_TIME_MAX_S: Final = 30.0  # time after which a client that is not reading its replies is disconnected

EVENTS: Final = (
    "refused",  # requests that got an error reply
    "malformed",  # clients disconnected for a malformed or oversized request
    "clients_refused",  # connections above the limit
    "clients_too_slow",  # clients disconnected for not reading, or not completing a request
)


class RedisService(ClientsService):
    """The Redis protocol server. Its clients get a share of `connections_max`, the node's limit.

    Attributes:
        turn: shares the reactor's time among clients.
    """

    name = "redis"
    meaning = "Redis protocol"
    _log = Logger(namespace="onevalue.features.redis")

    def __init__(self, reactor: Reactor, address: Address, database: Database, connections_max: int) -> None:
        super().__init__(reactor, address, share_of(connections_max), EVENTS)
        self.database = database
        self.requests = database.requests
        self.turn = RequestTime(reactor)
        self.incomplete_size = 0
        self._tokens = database.tokens()
        self._fan_out: FanOut[RedisSession] = FanOut(reactor, lambda: database.listeners, self._notify)
        database.store.observe(lambda _: self._fan_out.notify() if database.listeners else None)

    def tokens_changed(self) -> None:
        """Disconnect the clients whose token has been revoked or changed."""
        before = self._tokens
        self._tokens = self.database.tokens()
        for session, connection in list(self.connections.items()):
            if not agree(before, self._tokens, session.token):
                connection.abort()

    async def _stop(self) -> None:
        await super()._stop()
        self._fan_out.stop()
        self.turn.stop()

    # Clients

    def buildProtocol(self, addr: IAddress | None) -> Connection | None:
        """Return the protocol for a new client, or None to reject it if there are too many."""
        return Connection(self) if self.admits(addr) else None

    def _notify(self, session: RedisSession) -> None:
        connection = self.connections.get(session)
        if connection is not None:
            connection.notify()


@implementer(IPushProducer, IHalfCloseableProtocol)
class Connection(ClientConnection):
    """The server side of one connection.

    Requests are handled one at a time. Reading pauses while a request waits for the disk, for the scheduler, or for the
    client to read.
    """

    _log = Logger(namespace="onevalue.features.redis")

    def __init__(self, service: RedisService) -> None:
        self._service = service
        self._session = RedisSession(service.database, self._expect_token)
        self._requests = Requests()
        self._size = 0  # this client's share of `service.incomplete_size`
        self._busy = False  # a reply is pending
        self._is_serving = False  # `_serve` is on the stack
        self._waits = False  # waiting for the scheduler
        self._behind = False  # the client is not reading
        self._ended = False
        self._reads = True
        self._has_sent_all = False  # the client has half-closed the connection
        self._auth_deadline: IDelayedCall | None = None
        self._deadline: IDelayedCall | None = None  # for completing a request, or for reading

    # Called by Twisted

    def connectionMade(self) -> None:
        self._register(self._service, self._session)
        self._expect_token()

    def dataReceived(self, data: bytes) -> None:
        """Handle incoming requests, or buffer them while another is in progress."""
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
        """Finish the client's outstanding requests, then close the connection."""
        self._has_sent_all = True
        self._resume()

    def writeConnectionLost(self) -> None:
        """Do nothing: the server never half-closes."""

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002  # Protocol's signature
        self._end()
        cancel(self._deadline)
        self._unregister(self._service, self._session)

    def pauseProducing(self) -> None:
        """Stop handling requests, and give the client BEHIND_TIME_MAX_S to read its pending replies."""
        if not self._behind:
            self._behind = True
            self._set_deadline(BEHIND_TIME_MAX_S)

    def resumeProducing(self) -> None:
        """Resume handling requests, now that the client has read its pending replies."""
        if self._behind:
            self._behind = False
            self._set_deadline(None)
            self.notify()
            self._resume()

    # Called by the service

    def notify(self) -> None:
        """Notify the client of the latest change. A client that is not reading is notified once it catches up."""
        if not (self._behind or self._ended):
            pushes = self._session.take_notifications()
            if pushes:
                self._write(pushes)

    def close_when_flushed(self) -> None:
        self._session.ended = True
        if not self._busy:
            self._close()

    def abort(self) -> None:
        self._end()
        self.transport.abortConnection()

    # Requests

    def _serve(self) -> None:
        """Handle buffered requests until one has to wait or the time slice ends."""
        turn = self._service.turn
        requests = self._requests
        turn.begin_work()
        self._is_serving = True
        try:
            while requests.size and not (self._busy or self._behind or self._ended):
                if turn.over:
                    self._waits = True
                    turn.wait(self._take_turn)
                    return
                args = requests.next()
                if args is None:
                    if self._deadline is None:
                        self._set_deadline(REQUEST_TIME_MAX_S)
                    return
                if self._deadline is not None:  # this request was incomplete until now
                    self._set_deadline(None)
                if args:
                    self._handle(args)
                turn.count_work()
        except RemoteProtocolError as error:
            self._service.events["malformed"] += 1
            self._service.lines.info("disconnected a Redis client: {error}", error=str(error))
            self.transport.write(encode_error(f"ERR Protocol error: {error}"))
            self._close()
        finally:
            self._is_serving = False

    def _take_turn(self) -> None:
        self._waits = False
        self._resume()

    def _resume(self) -> None:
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

    def _handle(self, args: list[bytes]) -> None:
        try:
            reply = self._session.execute(args)
        except Exception as error:  # noqa: BLE001  # the client must always get a reply
            self._refuse(error)
            return
        if isinstance(reply, Deferred):
            self._busy = True
            reply.addCallbacks(self._reply_async, self._fail_async)
        else:
            self._write(reply)
            if self._session.ended:
                self._close()

    def _reply_async(self, reply: Reply) -> None:
        self._busy = False
        if not self._ended:
            self.notify()  # invalidate first, so that the client reads its own write
            self._write(reply)
            self._continue()

    def _fail_async(self, failure: Failure) -> None:
        self._busy = False
        self._refuse(failure.value)
        if not self._ended:
            self._continue()

    def _continue(self) -> None:
        if self._session.ended:
            self._close()
        elif not self._is_serving:  # otherwise the reply was synchronous, and `_serve` continues
            self._resume()

    def _write(self, reply: Reply) -> None:
        self.transport.write(encode(reply, resp3=self._session.resp3))

    def _refuse(self, error: BaseException | None) -> None:
        self._service.events["refused"] += 1
        if not isinstance(error, OneValueError):
            self._log.failure("a Redis request failed", Failure(error))
            error = RefusalError("ERR internal error; see the node's log")
        if not self._ended:
            self.transport.write(encode_error(error_text(error)))

    # Limits

    def _count_size(self) -> None:
        size = 0 if self._ended else self._requests.size
        if size != self._size:
            self._service.incomplete_size += size - self._size
            self._size = size
            if self._service.incomplete_size > INCOMPLETE_SIZE_MAX:
                self._service.events["malformed"] += 1
                self.abort()

    def _set_deadline(self, time_s: float | None) -> None:
        """Replace the deadline after which the client is disconnected. None clears it."""
        cancel(self._deadline)
        self._deadline = None if time_s is None else self._service.reactor.callLater(time_s, self._give_up)

    def _expect_token(self) -> None:
        """Disconnect the client after AUTH_TIME_MAX_S, unless it has read access by then."""
        cancel(self._auth_deadline)
        if not self._session.may(Right.READ):
            self._auth_deadline = self._service.reactor.callLater(AUTH_TIME_MAX_S, self._check_authenticated)

    def _check_authenticated(self) -> None:
        if not self._session.may(Right.READ):
            self._give_up()

    def _give_up(self) -> None:
        self._service.events["clients_too_slow"] += 1
        self._service.lines.info("disconnected a slow Redis client")
        self.abort()

    def _close(self) -> None:
        """Close the connection once pending output is flushed."""
        if not self._ended:
            self._end()
            self.transport.unregisterProducer()
            self._set_deadline(BEHIND_TIME_MAX_S)
            self.transport.loseConnection()

    def _end(self) -> None:
        """Stop handling requests and sending notifications."""
        self._ended = True
        self._session.close()
        self._count_size()
        cancel(self._auth_deadline)


def error_text(error: OneValueError) -> str:
    """Format an error as a Redis error message. Clients that recognize the prefix LOADING will retry."""
    if isinstance(error, RefusalError):
        return str(error)
    if isinstance(error, BlindWriteError):
        return f"ERR {error.reason}. To replace it on purpose, add IFEQ and the value that you have read"
    prefix = "ERR"
    if isinstance(error, NotReadyError):
        prefix = "LOADING"
    elif isinstance(error, ForbiddenError):
        prefix = "NOPERM"
    return f"{prefix} {error}"
