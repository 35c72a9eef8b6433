"""`--flagd`: the port, sockets and timers of flagd's sync protocol (protocol.py)."""

import socket
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from math import inf
from typing import Final

from twisted.internet.interfaces import IAddress, IDelayedCall, IProtocolNegotiationFactory, IPushProducer
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.monitoring.logs import class_log
from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.net.addresses import HttpAddress, http_at
from onevalue.common.net.connections_per_host import program_address
from onevalue.common.net.early_ports import EarlyPorts
from onevalue.common.net.services import ClientConnection, ClientsService, readable_address, share_of
from onevalue.common.net.tcp_keepalive import shorten_keepalive, silence_s
from onevalue.common.scheduling.scheduler import FanOut, RequestTime, cancel
from onevalue.common.text.wording import and_more, counted
from onevalue.features.flagd_and_ofrep.flagd_sync.caller_identity import Origin
from onevalue.features.flagd_and_ofrep.flagd_sync.documents import RecentWrites, StagedDocuments
from onevalue.features.flagd_and_ofrep.flagd_sync.protocol import METHODS, READ_TIME_MAX_S, Status, SyncConnection
from onevalue.features.flagd_and_ofrep.health import FlagHealth
from onevalue.flags.export.flagd_document import room_problems
from onevalue.flags.flagd.rules import shown
from onevalue.health.programs.minority import MinorityGate
from onevalue.node.assembly import Parts
from onevalue.node.options.config import NodeConfig
from onevalue.node.options.http_endpoint import endpoint_of
from onevalue.node.runtime import Runtime
from onevalue.programs.refusals.refused_programs import REFUSAL_SHOWN_S
from onevalue.programs.streams.records import Ending
from onevalue.replication.freshness import Freshness
from onevalue.web.access import digest_in

TICK_S: Final = 0.25  # the precision of deadlines. Only connections that have one are checked
CLOSE_TIME_MAX_S: Final = 1.0  # time for a closing connection to flush

HOST_CHECK_INTERVAL_S: Final = 5.0  # TCP keepalive does not work while data is unacknowledged

FETCHED_SELECTORS_MAX: Final = 32
POSTPONED_SIZE_MAX: Final = 2048  # input of a new connection that may wait for a later reactor turn

EVENTS: Final = ("refused", "withheld", "malformed", "clients_refused", "clients_too_slow")


@implementer(IProtocolNegotiationFactory)
class SyncService(ClientsService):
    _log = class_log("onevalue.features.flags.flagd_sync.server.SyncService")
    name = "flagd"
    meaning = "flagd sync protocol"

    def __init__(self, config: NodeConfig, runtime: Runtime, parts: Parts, health: FlagHealth, gate: Freshness) -> None:
        assert config.flagd is not None, "the option is set"
        endpoint = endpoint_of(EarlyPorts(runtime.reactor), config.flagd.description, runtime.certificates)
        super().__init__(runtime.reactor, endpoint, share_of(runtime.connections_max) + runtime.spare_files, EVENTS)
        self.programs = parts.programs
        self.requests = dict.fromkeys(METHODS, 0)
        minority = MinorityGate(
            runtime.reactor.seconds, parts.name, parts.programs.table, parts.fleet, parts.program_count
        )
        self.sends_away = minority.sends_away
        self.recent_writes = RecentWrites()
        self.document = StagedDocuments(parts.store, lambda: health.export).document
        self._flagd_selectors = parts.flagd_selectors
        self._fetched_s: dict[str, float] = {}  # the last `FetchAllFlags` with each of the latest selectors
        self._addresses = [config.flagd]
        if config.flagd_proxied is not None:
            self._addresses.append(http_at(*config.flagd_proxied))
        self._freshness = gate
        self._access = runtime.access
        self._anonymous = config.flagd_anonymous
        self._time = RequestTime(runtime.reactor)
        self._deadlines_s: dict[Connection, float] = {}
        self._next_tick: IDelayedCall | None = None
        self._fan_out: FanOut[Connection] = FanOut(runtime.reactor, self.connections.values, Connection.flush)
        self._timers: FanOut[Connection] = FanOut(runtime.reactor, self._due_connections, Connection.handle_timer)
        self._refused_s: dict[Status | None, float] = {}  # the last refusal with each status
        parts.store.observe(lambda _: self._fan_out.notify() if self.connections else None)
        gate.became_fresh.connect(self._fan_out.notify)
        runtime.access.changed.connect(self._tokens_changed)

    def may_export(self) -> bool:
        return self._freshness.is_fresh

    def may_read(self, authorization: Sequence[bytes]) -> bool:
        return self._anonymous or self._access.may_read(authorization)

    def token_in(self, authorization: Sequence[bytes]) -> bytes:
        return b"" if self._anonymous else digest_in(authorization)

    def admitted(self, method: str, selector: str) -> None:
        self.requests[method] += 1
        self._flagd_selectors.record(selector)
        if method == "FetchAllFlags":
            self._fetched_s.pop(selector, None)
            self._fetched_s[selector] = self.reactor.seconds()
            if len(self._fetched_s) > FETCHED_SELECTORS_MAX:
                del self._fetched_s[next(iter(self._fetched_s))]

    def selectors(self) -> set[str]:
        """Return the selectors of the open streams, and of the programs that poll."""
        since_s = self.reactor.seconds() - REFUSAL_SHOWN_S
        polled = {selector for selector, fetched_s in self._fetched_s.items() if fetched_s > since_s}
        return polled | {call.selector for sync in self.connections for call in sync.calls.values() if call.listing}

    def problems(self) -> Iterator[Problem]:
        yield from self._refusals()
        yield from self._unmatched_selectors()
        yield from self._overfull_documents()

    def _overfull_documents(self) -> Iterator[Problem]:
        """Report providers that lack flags. They confirm each write, so the receipts would look complete."""
        problems: list[Problem] = []
        for selector in sorted(self.selectors()):
            readers = "flagd's providers without a selector"
            if selector:
                readers = f"flagd's providers with the selector {shown(selector)}"
            problems += room_problems(
                self.document(selector, None).flags, readers, "set a narrower FLAGD_SOURCE_SELECTOR"
            )
        yield from problems[:NAMED_MAX]
        if rest := and_more(len(problems) - NAMED_MAX, "{} more of flagd's documents are too large"):
            yield Problem(rest, here=True)

    def report(self, event: str, peer: str, why: str, status: Status | None = None) -> None:
        self.events[event] += 1
        self._refused_s[status] = self.reactor.seconds()
        self.lines.info("refused the flagd client at {peer}: {why}", peer=peer, why=why)

    def _refusals(self) -> Iterator[Problem]:
        """Report waiting programs. They have no stream, so the receipts would look complete without them."""
        recent = {status for status, at_s in self._refused_s.items() if self.reactor.seconds() < at_s + REFUSAL_SHOWN_S}
        if Status.UNAVAILABLE in recent and not self._freshness.is_fresh:
            remedy = "after a loss of all data, run `onevalue restore FILE` first: any other write replaces their flags"
            yield Problem("flagd clients are waiting for this cluster's first value", remedy, here=True)

    def _unmatched_selectors(self) -> Iterator[Problem]:
        """Report programs that get no flags. They confirm each write, so the receipts would look complete."""
        unmatched = Counter(
            item for sync in self.connections for call in sync.calls.values() for item in call.unmatched
        )
        remedy = "correct FLAGD_SOURCE_SELECTOR, or create the flags"
        for selector, count in unmatched.most_common(NAMED_MAX):
            programs = counted(count, "program reads its", "programs read their")
            yield Problem(
                f"the flagd selector {shown(selector)} matches no flag, so {programs} defaults", remedy, here=True
            )
        if rest := and_more(len(unmatched) - NAMED_MAX, "{} more flagd selectors match no flag"):
            yield Problem(rest, here=True)

    def exposure(self) -> list[str]:
        return [warning for address in self._addresses for warning in self._exposure_of(address)]

    def _exposure_of(self, address: HttpAddress) -> list[str]:
        where = f"the {self.meaning} on {address}"
        if not address.open_to_others:
            return []
        if self.may_read(()):
            return [f"{where} is open: anyone who can reach it can read the document"]
        if address.scheme == "https":
            return []
        return [f"{where} is not encrypted: an eavesdropper can read the tokens and the document"]

    def acceptableProtocols(self) -> list[bytes]:
        """Offer HTTP/2 by ALPN, which gRPC clients require."""
        return [b"h2"]

    def buildProtocol(self, addr: IAddress | None) -> Connection:  # noqa: ARG002  # Factory's signature
        """Return the protocol for a new client. It enforces the limits itself."""
        return Connection(self)

    def when_there_is_time(self, work: Callable[[], None]) -> None:
        """Do some work now, or in a later turn. Hundreds of programs that connect at once must not delay a write."""
        if self._time.over and self.running:
            self._time.wait(work)
            return
        self._time.begin_work()
        work()
        self._time.count_work()

    def set_deadline(self, connection: Connection, deadline_s: float) -> None:
        """Call the connection's `handle_timer` at this time, if it is finite. This replaces its last deadline."""
        if deadline_s == inf:
            self._deadlines_s.pop(connection, None)
            return
        self._deadlines_s[connection] = deadline_s
        if self._next_tick is None and self.running:
            self._next_tick = self.reactor.callLater(TICK_S, self._tick)

    async def _stop(self) -> None:
        await super()._stop()
        self._fan_out.stop()
        self._time.stop()
        self._timers.stop()
        cancel(self._next_tick)

    def _tick(self) -> None:
        self._next_tick = None
        if self._deadlines_s:
            self._next_tick = self.reactor.callLater(TICK_S, self._tick)
            self._timers.notify()

    def _due_connections(self) -> list[Connection]:
        now = self.reactor.seconds()
        return [connection for connection, deadline_s in self._deadlines_s.items() if now >= deadline_s]

    def _tokens_changed(self) -> None:
        for sync in self.connections:
            sync.check_tokens(self.reactor.seconds())
        self._fan_out.notify()


@implementer(IPushProducer)
class Connection(ClientConnection):
    """Connects a `SyncConnection` to its socket, and takes output from it only while the client reads."""

    def __init__(self, service: SyncService) -> None:
        self._service = service
        self._blocked_s = inf  # since when the client has not read, or the connection has been closing
        self._is_gone = False  # lost or aborted
        self._input = b""  # not yet handled

    def connectionMade(self) -> None:
        service, peer = self._service, self.transport.getPeer()
        origin = Origin(program_address(peer, self.transport.getHost()), node_hostname=socket.gethostname())
        self._sync = SyncConnection(service, readable_address(peer), service.reactor.seconds(), origin, self.flush)
        if service.admits(peer):
            self._register(service, self._sync)
            shorten_keepalive(self.transport)
            self.flush()
        else:
            if service.running:
                service.programs.note_refusal()
            self.abort()

    def dataReceived(self, data: bytes) -> None:
        if self._sync.is_closed:
            self.abort()
        is_waiting = bool(self._input)
        self._input += data
        if self._sync.calls or len(self._input) > POSTPONED_SIZE_MAX:
            self._handle_input()
        elif not is_waiting:
            self._service.when_there_is_time(self._handle_input)

    def _handle_input(self) -> None:
        data, self._input = self._input, b""
        if data:
            self._sync.receive_data(data, self._service.reactor.seconds())
            self.flush()

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002  # Protocol's signature
        # The node aborts a connection only after recording why, except when it stops.
        self._sync.connection_lost(Ending.ENDED if self._is_gone else Ending.CLOSED, self._service.reactor.seconds())
        self._stop_writing()
        self._unregister(self._service, self._sync)

    def stopProducing(self) -> None:
        """Find out why the connection was lost, while its socket still exists."""
        self._end_if_silent()

    def _end_if_silent(self) -> bool:
        silent_for_s = silence_s(self.transport)
        if silent_for_s:
            self._sync.connection_lost(Ending.SILENT, self._service.reactor.seconds(), silent_for_s)
        return bool(silent_for_s)

    def pauseProducing(self) -> None:
        """Stop taking output, so that the client gets only the newest document once it reads again."""
        self._blocked_s = min(self._blocked_s, self._service.reactor.seconds())

    def resumeProducing(self) -> None:
        self._blocked_s = inf
        self._service.when_there_is_time(self.flush)

    def flush(self) -> None:
        """Write as much as the socket accepts, and close it after the protocol's last output."""
        if self._is_gone:
            return
        now = self._service.reactor.seconds()
        while self._blocked_s == inf and (data := self._sync.data_to_send(now)):
            self.transport.write(self._service.recent_writes.shared(data))
        if self._sync.is_closed and self._blocked_s == inf:
            self.pauseProducing()
            self.transport.unregisterProducer()
            self.transport.loseConnection()
        self._service.set_deadline(self, self._next_deadline(now))

    def _next_deadline(self, now: float) -> float:
        if self._is_gone:
            return inf
        if self._sync.is_closed:
            return self._blocked_s + CLOSE_TIME_MAX_S
        deadline_s = min(self._blocked_s + READ_TIME_MAX_S, self._sync.next_deadline())
        if self._sync.awaits_client:
            # A fixed grid, so that frequent writes cannot postpone the check.
            return min(deadline_s, (now // HOST_CHECK_INTERVAL_S + 1) * HOST_CHECK_INTERVAL_S)
        return deadline_s

    def handle_timer(self) -> None:
        self._handle_input()  # our own delay must not count against the client
        if self._is_gone:
            return
        now = self._service.reactor.seconds()
        if now >= self._blocked_s + READ_TIME_MAX_S and self._sync.keeps_stalled():
            self._blocked_s = now
        if self._sync.is_closed or self._end_if_silent():
            self.abort()
        elif now >= self._blocked_s + READ_TIME_MAX_S:
            self._service.events["clients_too_slow"] += 1
            self._sync.connection_lost(Ending.DROPPED, now)
            self.abort()
        else:
            self._sync.handle_timer(now)
            self.flush()

    def close_when_flushed(self) -> None:
        self._sync.close(self._service.reactor.seconds(), Ending.STOPPED)
        self.flush()

    def abort(self) -> None:
        self._stop_writing()
        self.transport.abortConnection()

    def _stop_writing(self) -> None:
        self._is_gone = True
        self._service.set_deadline(self, inf)
