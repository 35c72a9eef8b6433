"""`--flagd`: the port, sockets and timers of flagd's sync protocol (sync_protocol.py)."""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from math import inf
from typing import Final

from twisted.internet.interfaces import IAddress, IDelayedCall, IProtocolNegotiationFactory, IPushProducer
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.early_ports import EarlyPorts
from onevalue.common.host_counts import remote_host
from onevalue.common.problems import Problem
from onevalue.common.scheduler import FanOut, cancel
from onevalue.common.services import ClientConnection, ClientsService, readable_address, share_of
from onevalue.document.flag_export import Export
from onevalue.features.flags.freshness import Freshness
from onevalue.features.flags.grpc_messages import encode_response
from onevalue.features.flags.health import FlagHealth
from onevalue.features.flags.sync_protocol import METHODS, READ_TIME_MAX_S, Status, SyncConnection
from onevalue.node.config import NodeConfig
from onevalue.node.http_endpoint import endpoint_of
from onevalue.node.world import World
from onevalue.web.context import Context

SELECTORS_MAX: Final = 256  # Selectors whose documents are cached. Each holds a subtree of one export.
TICK_S: Final = 1.0

REFUSAL_SHOWN_S: Final = 120.0  # providers may wait that long before they retry

EVENTS: Final = ("refused", "withheld", "malformed", "clients_refused", "clients_too_slow")


@implementer(IProtocolNegotiationFactory)
class SyncService(ClientsService):
    name = "flagd"
    meaning = "flagd sync protocol"

    def __init__(self, config: NodeConfig, world: World, parts: Context, health: FlagHealth, gate: Freshness) -> None:
        assert config.flagd is not None, "the option is set"
        endpoint = endpoint_of(EarlyPorts(world.reactor), config.flagd.description)
        super().__init__(world.reactor, endpoint, share_of(world.connections_max) + world.spare_files, EVENTS)
        self.programs = parts.programs
        self.requests = dict.fromkeys(METHODS, 0)
        self._address, self._health, self._freshness = config.flagd, health, gate
        self._access, self._anonymous = world.access, config.flagd_anonymous
        self._export: Export | None = None  # the source of `_documents`
        self._next_tick: IDelayedCall | None = None
        self._fan_out: FanOut[Connection] = FanOut(world.reactor, self.connections.values, Connection.flush)
        self._refused_s: dict[Status | None, float] = {}  # the last refusal with each status
        parts.health.checks.append(self._problems)
        parts.store.observe(lambda _: self._fan_out.notify() if self.connections else None)
        gate.became_fresh.connect(self._fan_out.notify)
        world.access.changed.connect(self._tokens_changed)

    def document(self, selector: str) -> bytes | None:
        if not self._freshness.is_fresh:
            return None
        if (flags := self._health.export) is not self._export:
            self._export = flags
            self._documents = lru_cache(SELECTORS_MAX)(lambda name: encode_response(flags.flagd_json(name)))
        return self._documents(selector.removeprefix("flagSetId="))

    def may_read(self, authorization: Sequence[bytes]) -> bool:
        return self._anonymous or self._access.may_read(authorization)

    def report(self, event: str, peer: str, why: str, status: Status | None = None) -> None:
        self.events[event] += 1
        self._refused_s[status] = self.reactor.seconds()
        self.lines.info("refused the flagd client at {peer}: {why}", peer=peer, why=why)

    def _problems(self) -> Iterator[Problem]:
        """Report refused programs. They have no stream, so the receipts would look complete without them."""
        recent = {status for status, at_s in self._refused_s.items() if self.reactor.seconds() < at_s + REFUSAL_SHOWN_S}
        if Status.UNAUTHENTICATED in recent and not self.may_read(()):
            remedy = "give them a read token, or add --flagd-anonymous; the log has their addresses"
            yield Problem("flagd clients without a valid token get no flags", remedy, here=True)
        if Status.UNAVAILABLE in recent and not self._freshness.is_fresh:
            remedy = "after a loss of all data, run `onevalue restore FILE` first: any other write replaces their flags"
            yield Problem("flagd clients are waiting for this cluster's first value", remedy, here=True)

    def exposure(self) -> list[str]:
        where = f"the {self.meaning} on {self._address}"
        if not self._address.open_to_others:
            return []
        if self.may_read(()):
            return [f"{where} is open: anyone who can reach it can read the value"]
        is_encrypted = self._address.scheme == "https"
        return [] if is_encrypted else [f"{where} is not encrypted: an eavesdropper can read the tokens and the value"]

    def acceptableProtocols(self) -> list[bytes]:
        """Offer HTTP/2 by ALPN, which gRPC clients require."""
        return [b"h2"]

    def buildProtocol(self, addr: IAddress | None) -> "Connection":  # noqa: ARG002  # Factory's signature
        """Return the protocol for a new client. It enforces the limits itself, since TLS cannot wrap None."""
        if self._next_tick is None:
            self._next_tick = self.reactor.callLater(TICK_S, self._tick)
        return Connection(self)

    async def _stop(self) -> None:
        await super()._stop()
        self._fan_out.stop()
        cancel(self._next_tick)

    def _tick(self) -> None:
        self._next_tick = self.reactor.callLater(TICK_S, self._tick) if self.connections else None
        for connection in list(self.connections.values()):
            connection.handle_timer(self.reactor.seconds())

    def _tokens_changed(self) -> None:
        for sync in self.connections:
            sync.check_tokens()
        self._fan_out.notify()


@implementer(IPushProducer)
class Connection(ClientConnection):
    """Connects a `SyncConnection` to its socket, and takes output from it only while the client reads."""

    def __init__(self, service: SyncService) -> None:
        self._service = service
        self._blocked_s = inf  # since when the client has not read, or the connection has been closing

    def connectionMade(self) -> None:
        service, peer = self._service, self.transport.getPeer()
        self._sync = SyncConnection(service, readable_address(peer), service.reactor.seconds(), remote_host(peer) or "")
        if service.admits(peer):
            self._register(service, self._sync)
            self.flush()
        else:
            self.abort()

    def dataReceived(self, data: bytes) -> None:
        if self._sync.is_closed:
            self.abort()
        self._sync.receive_data(data, self._service.reactor.seconds())
        self.flush()

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002  # Protocol's signature
        self._blocked_s = -inf
        self._sync.connection_lost()
        self._unregister(self._service, self._sync)

    def pauseProducing(self) -> None:
        """Stop taking output, so that the client gets only the newest document once it reads again."""
        self._blocked_s = min(self._blocked_s, self._service.reactor.seconds())

    def resumeProducing(self) -> None:
        self._blocked_s = inf
        self.flush()

    def flush(self) -> None:
        """Write as much as the socket accepts, and close it after the protocol's last output."""
        while self._blocked_s == inf and (data := self._sync.data_to_send(self._service.reactor.seconds())):
            self.transport.write(data)
        if self._sync.is_closed and self._blocked_s == inf:
            self.pauseProducing()
            self.transport.unregisterProducer()
            self.transport.loseConnection()

    def handle_timer(self, now: float) -> None:
        """Enforce the deadlines. A closing connection has had its time to flush."""
        if self._sync.is_closed:
            self.abort()
        elif now >= self._blocked_s + READ_TIME_MAX_S:
            self._service.events["clients_too_slow"] += 1
            self._sync.connection_lost(is_dropped=True)
            self.abort()
        else:
            self._sync.handle_timer(now)
            self.flush()

    def close_when_flushed(self) -> None:
        self._sync.close()
        self.flush()

    def abort(self) -> None:
        self._blocked_s = -inf
        self.transport.abortConnection()
