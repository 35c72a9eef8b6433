"""The embedded gossip engine: one member of a Serf cluster, as a Twisted service.

The rest of the node uses `GossipService` through the interface `IEngine`. Inside, the pure core (`Serf`) decides
everything about members and messages. The service passes packets, streams and deadlines to the core, and then drains
the core: it handles the core's events, and sends the packets and opens the streams that the core asks for.

`Joiner` dials the join addresses, and `Inquiries` waits for answers to queries.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, fail, maybeDeferred
from twisted.internet.error import ConnectionRefusedError  # noqa: A004  # Twisted has its own
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.deadlines import earliest
from onevalue.common.errors import LocalProtocolError, RemoteProtocolError
from onevalue.common.logs import LimitedLog
from onevalue.common.members import (
    CLUSTER_TAG,
    EVENT_NAME,
    KeyResult,
    Member,
    MemberFilter,
    QueryRequest,
    QueryResult,
    Status,
)
from onevalue.common.membership import EngineFigures, IEngine
from onevalue.common.observers import MemberNotifier, Observed, Observers
from onevalue.common.scheduler import cancel
from onevalue.common.types import Address, Reactor
from onevalue.gossip.absence import absent, short
from onevalue.gossip.joining import Joiner
from onevalue.gossip.queries import Inquiries, Keep
from onevalue.gossip.reports import figures_of, happenings, lines_of, status_of, unreached, write_lines
from onevalue.gossip.serf import events
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.serf_tools import SerfSide
from onevalue.gossip.swim.events import NameConflict, PacketRefused, Refuted
from onevalue.gossip.transport import Transport
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import StreamMessage
from onevalue.gossip.wire.streams import Outgoing

LEAVE_TIME_MAX_S = 10.0
"""The ports close after so many seconds at the latest. A leave normally takes up to 7 s."""

TIMER_PAUSE_MIN_S = 0.001
"""Shortest wait for a deadline, so that a deadline that is always past does not keep the reactor busy."""

FAULT_PAUSE_S = 1.0
"""Shortest wait after an exception, so that one that repeats does not fill the log."""


@implementer(IEngine)
class GossipService(Observed, Service):
    """One node of a Serf cluster. An exception in one turn is logged, and the next turn comes all the same.

    Args:
        reactor: clock, resolver and threads.
        name: name of this node.
        serf: the core. Only this service and its parts may call it, and they call `_drain` afterwards.
        dialler: decides when each join address is dialled.
        transport: carries packets and streams. Only this service may use it.
        envelope: label and keys; the core has the same object.
        keep_keys: writes a changed keyring to disk; None if keyrings are not kept.

    Attributes:
        serf_side: the node in Serf's own terms, for the agent RPC.
    """

    log = Logger()

    name = "gossip"
    stop_time_s = LEAVE_TIME_MAX_S

    def __init__(
        self,
        *,
        reactor: Reactor,
        name: str,
        serf: Serf,
        dialler: Dialler,
        transport: Transport,
        envelope: Envelope,
        keep_keys: Keep | None = None,
    ) -> None:
        self.local_name = name
        self._reactor = reactor
        self._serf = serf
        self._dialler = dialler
        self._transport = transport
        self._envelope = envelope
        self._lines = LimitedLog(self.log, reactor.seconds)
        self._observers = Observers(self._guarded)
        self._joiner = Joiner(
            reactor=reactor,
            dialler=dialler,
            lines=self._lines,
            begin=lambda address, name: serf.join(address, reactor.seconds(), name),
            changed=self._joining_changed,
        )
        self._inquiries = Inquiries(
            reactor=reactor,
            serf=serf,
            lines=self._lines,
            drain=self._drain,
            keep=keep_keys,
            keys=lambda: () if envelope.keyring is None else envelope.keyring.keys,
        )
        self.serf_side = SerfSide(
            reactor=reactor,
            serf=serf,
            drain=self._drain,
            joiner=self._joiner,
            inquiries=self._inquiries,
            guarded=self._guarded,
        )
        self._engine_observers: list[Callable[[events.SerfEvent], None]] = [self.serf_side.hear]
        self._telling = MemberNotifier(
            reactor, lambda: serf.remembered, lambda: [self._tell_dialler, *self._observers.of_members]
        )
        self._newest_value_event = b""
        self._cluster_tag = ""
        self._is_open = False
        self._is_draining = False
        self._timer: IDelayedCall | None = None
        self._timer_at: float | None = None
        self._timer_pause_s = TIMER_PAUSE_MIN_S
        self._leaving: Deferred[None] | None = None
        self._leave_is_done = False
        self._stop_waiters: list[Deferred[None]] = []

    # Starting and stopping ------------------------------------------------------------------------------------------

    def startService(self) -> None:
        """Bind both ports, become a member, and begin to dial the join addresses.

        Raises:
            CannotListenError: one of the ports is taken. Neither is bound then.
        """
        self._transport.open(self)
        self._is_open = True
        super().startService()
        tag = self._serf.swim.screening.tag
        self._serf.start(self._reactor.seconds(), {CLUSTER_TAG: tag} if tag else None)
        self._drain()

    def stopService(self) -> Deferred[None]:
        """Leave the cluster, then close; fire when ports, timers and streams are gone.

        A second call waits for the same end.
        """
        super().stopService()
        stopped: Deferred[None] = Deferred()
        self._stop_waiters.append(stopped)
        if len(self._stop_waiters) == 1:
            self._leave()
        return stopped

    def _leave(self) -> None:
        left: Deferred[None] = Deferred()
        left.addTimeout(LEAVE_TIME_MAX_S, self._reactor)
        left.addErrback(self._failed, "leaving").addCallback(lambda _: self._close())
        left.addErrback(self._failed, "closing").addCallback(self._closed)
        if not self._is_open:  # the service never started, or has stopped before
            left.callback(None)
            return
        self._leaving = left
        self._joiner.settled().addCallback(self._say_leave)  # who has just let this node in must hear it too

    def _say_leave(self, _: object) -> None:
        with self._guarded("leaving"):
            self._serf.leave(self._reactor.seconds())
        self._drain()

    def _close(self) -> Deferred[Any]:
        self._is_open = False
        self._joiner.stop()
        self._inquiries.stop()
        closing = self._transport.close()
        cancel(self._timer)  # only now: closing drains once more
        self._timer = None
        self._telling.stop()
        return closing

    def _closed(self, _: object) -> None:
        waiters, self._stop_waiters = self._stop_waiters, []
        for waiter in waiters:
            waiter.callback(None)

    # IMembership ----------------------------------------------------------------------------------------------------

    def members(self) -> Sequence[Member]:
        """See IMembership."""
        return self._serf.members()

    def lost(self) -> Sequence[Member]:
        """See IMembership."""
        return self._serf.lost()

    def absent(self) -> Mapping[str, str]:
        """See IMembership."""
        unreadable = self._serf.swim.unreadable.found(self._reactor.seconds())
        return absent(self._dialler.tried(), [*self.members(), *self.lost()], unreadable)

    def namesakes(self) -> Mapping[str, Sequence[str]]:
        """See IMembership."""
        found = self._serf.names.namesakes(self._reactor.seconds())
        return {name: [short(*address) for address in addresses] for name, addresses in found.items()}

    def last_contact_s(self) -> float | None:
        """See IMembership."""
        heard = self._serf.swim.last_heard
        return None if heard is None else max(0.0, self._reactor.seconds() - heard)

    def exchanged(self, name: str) -> None:
        """Ignore the contact over HTTP: the core hears the members itself."""

    def compare_held(self, held: Callable[[], bytes], heard: Callable[[str, bytes], None]) -> None:
        """See IMembership."""
        self._serf.held, self._serf.heard_held = held, heard

    def trouble(self) -> str | None:
        """See IMembership."""
        return None

    def unreached(self) -> str | None:
        """See IMembership."""
        return unreached(self._serf, self._dialler.own, self.serf_side.lacks)

    def exposure(self) -> Sequence[str]:
        """Return nothing: the node's own options show where gossip listens and which keys it has."""
        return ()

    def filter_members(self, member_filter: MemberFilter) -> None:
        """See IEngine."""
        self._serf.swim.screening.filter = member_filter

    def send_value_event(self, payload: bytes, direct: Sequence[Member]) -> None:
        """See IMembership."""
        now, addresses = self._reactor.seconds(), _addresses(direct)
        raw = self._serf.user_event(EVENT_NAME, payload, coalesce=False, is_urgent=True, direct=addresses, now=now)
        self._newest_value_event = self.serf_side.sent(raw)
        self._drain()

    def relay_value_event(self, raw: bytes, direct: Sequence[Member]) -> None:
        """See IMembership."""
        self._newest_value_event = raw
        self._serf.relay_event(raw, direct=_addresses(direct), now=self._reactor.seconds())
        self._drain()

    def copy_value_event(self, direct: Sequence[Member], raw: bytes | None = None) -> None:
        """See IMembership."""
        for address in _addresses(direct):
            self._serf.swim.send_user(address, raw or self._newest_value_event, self._reactor.seconds())
        self._drain()

    def send_event(self, name: str, payload: bytes, coalesce: bool) -> Deferred[None]:
        """See IMembership."""
        return maybeDeferred(self.serf_side.send_event, name, payload, coalesce=coalesce)

    def query(self, request: QueryRequest) -> Deferred[QueryResult]:
        """See IMembership."""
        return self._inquiries.query(request) if self._is_open else fail(_not_running())

    def answer_query(self, name: str, answer: Callable[[bytes], bytes]) -> None:
        """See IMembership."""
        self._inquiries.answer_query(name, answer)

    def change_keys(self, action: str, key: bytes, relay_factor: int) -> Deferred[KeyResult]:
        """See IMembership."""
        return self._inquiries.change_keys(action, key, relay_factor) if self._is_open else fail(_not_running())

    def force_leave(self, name: str, prune: bool) -> Deferred[None]:
        """See IMembership."""
        return maybeDeferred(self.serf_side.force_leave, name, prune=prune)

    def rtt_s(self, one: str, other: str) -> float | None:
        """See IMembership."""
        return self._serf.rtt_s(one, other)

    def join(self, addresses: Sequence[str]) -> Deferred[int]:
        """See IMembership."""
        return self._joiner.join(addresses)

    def clocks(self) -> tuple[int, int, int]:
        """See IMembership."""
        clocks = self._serf.clocks
        return clocks.member, clocks.event, clocks.query

    def status(self) -> Mapping[str, object]:
        """See IMembership."""
        shown = status_of(self._serf, self._envelope, self._reactor.seconds())
        return {"engine": "gossip", "inbound_streams": self._transport.inbound, **shown}

    def figures(self) -> EngineFigures:
        """See IMembership."""
        return figures_of(self._serf)

    def observe_engine(self, observer: Callable[[events.SerfEvent], None]) -> None:
        """Call `observer` with each event of the core, before the service acts on the event. It must not raise."""
        self._engine_observers.append(observer)

    # Running the core -----------------------------------------------------------------------------------------------

    def _drain(self) -> None:
        """Do all that the core asks for, then set the timer for the next deadline.

        A call from within a drain does nothing: the outer one goes on until the core asks for nothing more.
        """
        if self._is_draining:
            return
        self._is_draining = True
        try:
            while self._drain_round():
                pass
        finally:
            self._is_draining = False
        self._set_timer()
        if self._leave_is_done and self._leaving is not None:
            left, self._leaving = self._leaving, None
            left.callback(None)

    def _drain_round(self) -> bool:
        """Return True if there was something to do; the core may ask for more because of it."""
        busy = False
        self._observers.begin_turn()
        while (event := self._serf.next_event()) is not None:
            busy = True
            with self._guarded("an event"):
                self._handle_event(event)
        busy |= self._advertise_cluster()
        self._dial_if_due()
        for data, address in self._serf.datagrams_to_send():
            busy = True
            self._transport.send(data, address)
        for request in self._serf.streams_to_open():
            busy = True
            self._transport.ask(request)
        return busy

    def _advertise_cluster(self) -> bool:
        """Update CLUSTER_TAG, and return whether the filter asked for a new value."""
        tag = self._serf.swim.screening.tag
        if tag == self._cluster_tag or not self.running:
            return False
        self._cluster_tag = tag
        try:
            if self.serf_side.tags.get(CLUSTER_TAG) != tag:
                self.serf_side.change_tags({CLUSTER_TAG: tag}, ())
        except LocalProtocolError:
            self._lines.warn(
                "no room for the tag {tag}, so only sync messages and events are checked: shorten --tag",
                tag=CLUSTER_TAG,
            )
        return True

    def _set_timer(self) -> None:
        deadline = earliest(self._serf.next_deadline(), self._dialler.next_deadline() if self.running else None)
        if deadline == self._timer_at and self._timer is not None:
            return
        cancel(self._timer)
        self._timer, self._timer_at = None, deadline
        if deadline is not None and self._is_open:
            wait_s = max(self._timer_pause_s, deadline - self._reactor.seconds())
            self._timer = self._reactor.callLater(wait_s, self._timer_fired)

    def _timer_fired(self) -> None:
        self._timer = None
        self._timer_pause_s = TIMER_PAUSE_MIN_S
        with self._guarded("a deadline"):
            self._serf.handle_timer(self._reactor.seconds())
        self._drain()

    @contextmanager
    def _guarded(self, what: str) -> Iterator[None]:
        """Log an exception of the block, which handles `what`, and go on after the block."""
        try:
            yield
        except Exception:  # noqa: BLE001  # one bug must not stop the node
            self._fault(what)

    def _fault(self, what: str) -> None:
        self._timer_pause_s = FAULT_PAUSE_S
        self._failed(Failure(), what)

    def _failed(self, failure: Failure, what: str) -> None:
        self._lines.failure("{what} failed; this node goes on", failure, what=what)

    # Receiver: what the transport calls -----------------------------------------------------------------------------

    def datagram_received(self, data: bytes, source: Address) -> None:
        """See Receiver."""
        try:
            self._serf.receive_datagram(data, source, self._reactor.seconds())
        except Exception:  # noqa: BLE001  # as `_guarded`, without the time that a context manager takes per packet
            self._fault("a packet")
        self._drain()

    def stream_received(self, message: StreamMessage) -> Outgoing | None:
        """See Receiver."""
        reply: Outgoing | None = None
        with self._guarded("the answer to a stream"):
            reply = self._serf.receive_stream(message, self._reactor.seconds())
        self._drain()
        return reply

    def stream_malformed(self, error: RemoteProtocolError, host: str) -> None:
        """See Receiver."""
        self._serf.swim.stream_refused(error, host, self._reactor.seconds())
        self._lines.info("a gossip stream of {host} was refused: {reason}", host=host, reason=str(error))

    def stream_ended(self, request_id: int, result: StreamMessage | Failure) -> None:
        """See Receiver."""
        now = self._reactor.seconds()
        with self._guarded("the end of a stream"):
            if isinstance(result, Failure):
                refused = result.check(ConnectionRefusedError) is not None
                error = result.value
                reason = error if isinstance(error, RemoteProtocolError) else result.getErrorMessage()
                self._serf.stream_failed(request_id, reason, now, refused=refused)
            else:
                self._serf.stream_answered(request_id, result, now)
        self._drain()

    # Events of the core ---------------------------------------------------------------------------------------------

    def _handle_event(self, event: events.SerfEvent) -> None:
        for observer in self._engine_observers:
            observer(event)
        match event:
            case events.UserEvents(received):  # first, since a value may be among them
                self._observers.tell_events(received)
                self._tell_people(event)
            case events.JoinDone():
                self._joiner.ended(event.request_id, event.error)
            case events.LeaveDone():
                self._leave_is_done = True
            case NameConflict() | Refuted() | PacketRefused():  # no member has changed
                self._tell_people(event)
            case _:
                if not self._inquiries.handle(event):  # then a member has changed
                    if isinstance(event, events.MemberReap):
                        self._dialler.forget(event.member.gossip_address)
                    self._tell_people(event)
                    self._telling.changed()

    def _tell_people(self, event: events.SerfEvent) -> None:
        lines = lines_of(event, self.local_name)
        if lines:
            write_lines(self._lines, event, lines)
            self._observers.tell_happenings(partial(happenings, event, lines, self.local_name))

    def _tell_dialler(self) -> None:
        alive = [m for m in self.members() if m.status is Status.ALIVE and m.name != self.local_name]
        self._dialler.observe(_addresses(alive), self._reactor.seconds())

    # Joining --------------------------------------------------------------------------------------------------------

    def _joining_changed(self) -> None:
        self._telling.changed()
        self._drain()

    def _dial_if_due(self) -> None:
        if self.running and (not self._observers.know_of_addresses or self._dialler.is_due(self._reactor.seconds())):
            with self._guarded("dialling"):
                self._dial()

    def _dial(self) -> None:
        self._joiner.dial()
        if not self._observers.know_of_addresses and self._dialler.first_round_done:
            self._telling.tell_now()  # observers must know the members found before they hear that dialling is over
            self._observers.tell_addresses_tried(nobody_else=self._dialler.leads_nowhere_else)


def _not_running() -> LocalProtocolError:
    return LocalProtocolError("this node does not run, so no answer could arrive")


def _addresses(members: Sequence[Member]) -> list[Address]:
    return [member.gossip_address for member in members]
