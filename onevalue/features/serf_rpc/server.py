"""The agent RPC server (`--rpc`): Serf's command line, and other clients of a Serf agent, work with this node.

- `RpcService` listens, admits a bounded number of clients, and tells those that made the node leave when it has left.
- `RpcConnection` is one client. It decides what the client may do when: handshake, then the key, then commands
  (gossip-wire.md 6). Requests are handled one after the other, in later turns of the reactor.
"""

import hmac
from collections.abc import Callable, Mapping
from typing import Any, Final

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import (
    IAddress,
    IDelayedCall,
    IHalfCloseableProtocol,
    ITCPTransport,
)
from twisted.internet.protocol import Protocol, connectionDone
from twisted.internet.task import deferLater
from twisted.logger import Logger, globalLogPublisher
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.deferreds import Waiters
from onevalue.common.errors import LocalProtocolError, OneValueError, RemoteProtocolError
from onevalue.common.logs import LimitedLog
from onevalue.common.scheduler import Scheduler, cancel, next_turn
from onevalue.common.services import STOP_GRACE_S, ClientsService
from onevalue.common.types import Address, Reactor
from onevalue.features.serf_rpc.commands import Commands, HangUpError, Reply, refusal
from onevalue.features.serf_rpc.log_monitor import LogMonitor
from onevalue.features.serf_rpc.sessions import RpcSession
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.flow import ClientOutput, Incoming
from onevalue.gossip.serf_tools import SerfSide

CONNECTIONS_MAX: Final = 32
"""Clients at the same time. Further connections are closed at once.

DEPARTURE (rpc-clients): Serf has no bound here, nor for a handshake; for a client that does not read it drops records.
"""

GREETING_TIME_MAX_S: Final = 10.0
"""A client has so many seconds for its handshake, and for its key where one is needed; then it is cut off."""

LEFT_PAUSE_S: Final = 0.5
"""Seconds from the answer to `leave` until the node closes the connection.

The command `serf` sometimes says that leaving failed if the connection ends right after the answer.
"""

LEAVE_TIME_MAX_S: Final = 30.0
"""A client waits at most so many seconds for the answer to `leave`."""

FAULT: Final = "the node failed to do this; its log has the error"

EVENTS: Final = (
    "refused",  # requests that were answered with an error
    "wrong_keys",  # `auth` with another key than the node's
    "clients_refused",  # connections beyond CONNECTIONS_MAX
    "clients_too_slow",  # clients that were cut off because they did not read
)


class RpcService(ClientsService):
    """The server, from its start to its stop.

    Args:
        reactor: time, threads.
        address: where to listen.
        side: the engine.
        stats: returns the sections of `stats`.
        leave: makes the node leave and this process end.
        key: which clients must show; "" if none is needed.

    Attributes:
        turns: handles requests, some in each turn of the reactor.
        commands: carries them out.
        lines: log lines at a bounded rate.
        key: in bytes.
    """

    name = "rpc"
    meaning = "agent RPC"
    stop_time_s = STOP_GRACE_S + LEFT_PAUSE_S
    _log = Logger(namespace="onevalue.features.serf_rpc.server")

    def __init__(
        self,
        *,
        reactor: Reactor,
        address: Address,
        side: SerfSide,
        stats: Callable[[], Mapping[str, Mapping[str, str]]],
        leave: Callable[[], None],
        key: str = "",
    ) -> None:
        super().__init__(reactor, address, CONNECTIONS_MAX, EVENTS)
        self.turns = Scheduler(reactor)
        self.lines = LimitedLog(self._log, reactor.seconds)
        self.key = _encoded(key)
        self.requests = dict.fromkeys(rpc.REQUESTS, 0)
        self._leave = leave
        self._leaving: Waiters[None] = Waiters()
        self._monitor = LogMonitor(reactor)
        self.commands = Commands(
            reactor=reactor,
            side=side,
            monitor=self._monitor,
            turns=self.turns,
            leave=self._leave_for_client,
            stats=stats,
            lines=self.lines,
        )

    async def _stop(self) -> None:
        """Answer the clients that made the node leave, before their connections close."""
        globalLogPublisher.removeObserver(self._monitor)
        leaving = len(self._leaving)
        self._leaving.fire(None)
        self.turns.stop()
        for connection in self.connections:
            connection.hush()
        await self._close_port()
        if leaving:
            await deferLater(self.reactor, LEFT_PAUSE_S)
        await self._finish_up()

    def change_key(self, key: str) -> None:
        """Demand another key from now on, and cut off the clients that showed the old one."""
        if _encoded(key) == self.key:
            return
        self.key = _encoded(key)
        self.cut_all_off()

    def buildProtocol(self, addr: IAddress | None) -> "RpcConnection | None":  # noqa: ARG002  # as the factory has it
        """Return the protocol of a new client, or None to close its connection because there are too many."""
        if len(self.connections) >= CONNECTIONS_MAX or not self.running:
            self.events["clients_refused"] += 1
            return None
        return RpcConnection(self)

    # Listening

    def _about_to_listen(self) -> None:
        globalLogPublisher.addObserver(self._monitor)  # not earlier: Twisted repeats old lines when its log begins

    def _not_listening(self) -> None:
        globalLogPublisher.removeObserver(self._monitor)

    # Clients

    def _leave_for_client(self) -> Deferred[None]:
        """Make the node leave; fire when this service is stopped, which is after that."""
        left = self._leaving.wait().addTimeout(LEAVE_TIME_MAX_S, self.reactor, onTimeoutCancel=_not_left)
        self._leave()
        return left


@implementer(IHalfCloseableProtocol)
class RpcConnection(Protocol):
    """The server's side of one connection."""

    transport: Any  # ITransport lacks what all transports have
    _log = Logger()

    def __init__(self, service: RpcService) -> None:
        self._service = service
        self._greeted = self._authenticated = self._ended = False
        self._deadline: IDelayedCall | None = None
        self._session = RpcSession(self._send_record, service.reactor.seconds)

    # What Twisted calls

    def connectionMade(self) -> None:
        """Give the client GREETING_TIME_MAX_S to greet, and serve it."""
        if ITCPTransport.providedBy(self.transport):
            self.transport.setTcpKeepAlive(True)  # else a client whose host is gone would keep its place
        self._incoming = Incoming(self.transport, rpc.REQUEST_SIZE_MAX)
        self._outgoing = ClientOutput(self._service.reactor, self.transport, self._too_slow)
        self._deadline = self._service.reactor.callLater(GREETING_TIME_MAX_S, self._outgoing.cut_off)
        self._service.connections[self] = self
        Deferred.fromCoroutine(self._serve()).addErrback(self._failed)

    def dataReceived(self, data: bytes) -> None:
        """Queue the requests in `data` behind those that wait."""
        self._incoming.feed(data)

    def readConnectionLost(self) -> None:
        """Answer what the client has asked for, then close: it sends no more."""
        self._incoming.finish()

    def writeConnectionLost(self) -> None:
        """Do nothing: this side never closes one direction only."""

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002  # as Protocol has it
        """Drop all that belongs to the client."""
        self.hush()
        self._outgoing.gone()
        self._service.forget(self)

    # What the service calls

    def hush(self) -> None:
        """Take nothing more from the client, end its streams and queries, and write nothing more."""
        self._ended = True
        self._incoming.close()
        self._session.close()
        cancel(self._deadline)

    def finish_up(self) -> None:
        """Close the connection when all that was written has gone."""
        self.hush()
        self._outgoing.finish()

    def cut_off(self) -> None:
        """Close the connection at once."""
        self.hush()
        self._outgoing.cut_off()

    # Requests

    async def _serve(self) -> None:
        """Handle one request after the other, until the client sends no more, or what is no request."""
        try:
            while True:
                await self._handle(rpc.decode(rpc.RequestHeader, await self._incoming.next()))
        except (ConnectionDone, RemoteProtocolError, HangUpError):
            if not self._ended:
                self.finish_up()

    async def _handle(self, header: rpc.RequestHeader) -> None:
        """Answer a request in a later turn: thousands of refusals take time as well."""
        kind, error = rpc.REQUESTS.get(header.command), self._why_refused(header.command)
        if not error:
            body = None if kind is None else rpc.decode(kind, await self._incoming.next())
            self._service.requests[header.command] += 1
        await self._outgoing.wait_for_room()
        await next_turn(self._service.turns)
        if self._ended:
            return
        self._respond(header, Reply(error) if error else await self._carry_out(header, body))
        if error == rpc.ErrorText.AUTHENTICATION_REQUIRED:
            # DEPARTURE (rpc-skip): Serf takes the body for the next header, and refuses once more.
            if kind is not None:
                await self._incoming.next()
        elif error:
            self.finish_up()

    def _why_refused(self, command: str) -> str:
        """Return why this client may not send this command now; "" if it may."""
        if not self._greeted and command != "handshake":
            return rpc.ErrorText.HANDSHAKE_REQUIRED
        if self._service.key and not self._authenticated and command not in {"handshake", "auth"}:
            return rpc.ErrorText.AUTHENTICATION_REQUIRED
        return "" if command in rpc.REQUESTS else rpc.ErrorText.UNSUPPORTED_COMMAND

    async def _carry_out(self, header: rpc.RequestHeader, body: Any) -> Reply:
        """Return the reply to a command, also if it fails. Raise HangUpError as the command does."""
        try:
            if isinstance(body, rpc.Handshake):
                return self._handshake(body)
            if isinstance(body, rpc.Auth):
                return self._authenticate(body)
            return await self._service.commands.run(header.command, self._session, header.seq, body)
        except OneValueError as error:
            return refusal(header.command, str(error))
        except HangUpError:
            raise
        except Exception:  # noqa: BLE001  # whatever it is, the client gets an answer
            self._log.failure("the RPC command {command} failed", command=header.command)
            return refusal(header.command, FAULT)

    def _respond(self, header: rpc.RequestHeader, reply: Reply) -> None:
        if self._ended:
            return
        self._service.events["refused"] += bool(reply.error)
        self._outgoing.respond(rpc.encode(rpc.ResponseHeader(reply.error, header.seq)) + reply.body)
        if reply.then is not None:
            reply.then()

    # Handshake and key

    def _handshake(self, body: rpc.Handshake) -> Reply:
        if body.version != rpc.VERSION:
            return Reply(rpc.ErrorText.UNSUPPORTED_VERSION)
        if self._greeted:
            return Reply(rpc.ErrorText.DUPLICATE_HANDSHAKE)
        self._greeted = True
        if not self._service.key:
            cancel(self._deadline)
        return Reply()

    def _authenticate(self, body: rpc.Auth) -> Reply:
        """Compare the key. Where the node has none, the empty key is right, as for Serf."""
        if not hmac.compare_digest(body.key.encode("utf-8", "surrogatepass"), self._service.key):
            self._service.events["wrong_keys"] += 1
            self._service.lines.info("an RPC client sent a wrong key")
            return Reply(rpc.ErrorText.INVALID_TOKEN)
        self._authenticated = True
        cancel(self._deadline)
        return Reply()

    # The rest

    def _send_record(self, seq: int, record: bytes) -> None:
        self._outgoing.send_record(rpc.encode(rpc.ResponseHeader("", seq)) + record)

    def _too_slow(self) -> None:
        self._service.events["clients_too_slow"] += 1
        self._service.lines.info("an RPC client that did not read was cut off")

    def _failed(self, failure: Failure) -> None:
        self._log.failure("a response of the RPC failed", failure)
        self.cut_off()


def _encoded(key: str) -> bytes:
    return key.encode("utf-8", "surrogateescape")


def _not_left(_: object, seconds: float) -> Failure:
    return Failure(LocalProtocolError(f"this node has not left within {seconds:g} s; its log may have the reason"))
