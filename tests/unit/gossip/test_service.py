"""The gossip engine starts, survives exceptions, and stops without leaks."""

import random
from collections.abc import Callable, Sequence
from errno import ENOBUFS
from socket import SO_RCVBUF, SOL_SOCKET
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.error import (
    CannotListenError,
    ConnectionAborted,
    ConnectionRefusedError,  # noqa: A004  # Twisted has its own
    MessageLengthError,
)
from twisted.logger import capturedLogs
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from onevalue.common.errors import LocalProtocolError
from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import MemberEvent, QueryRequest
from onevalue.common.types import Address, Incarnation, SequenceNumber
from onevalue.gossip.driver import FAULT_PAUSE_S
from onevalue.gossip.joining import SETTLING_TIME_MAX_S
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.events import MemberJoin
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.serf.members import missing_member
from onevalue.gossip.service import LEAVE_TIME_MAX_S, GossipService
from onevalue.gossip.settings import LAN, SerfSettings
from onevalue.gossip.transport import ACCEPT_QUEUE_MAX, INBOUND_STREAMS_MAX, UDP_BUFFER, Sockets, Udp
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import Alive, NodeState, NodeStatus, Ping, PushPull
from onevalue.gossip.wire.packets import encode_message
from tests.support.gossip.memory_reactor import GossipReactor, Names, UdpPort
from tests.support.gossip.swim_net import VSN

OWN: Address = ("10.0.0.1", 7946)
OTHER: Address = ("10.0.0.2", 7946)
PING = encode_message(Ping(SequenceNumber(7), "n1"))


class FaultySerf(Serf):
    """A core with bugs: the methods in `faults` raise, and with `always_due` its deadline is always past."""

    faults: tuple[str, ...] = ()
    always_due = False
    handled = 0
    refusals: list[bool] = []  # noqa: RUF012  # emptied for each test

    def _maybe(self, name: str) -> None:
        if name in self.faults:
            raise ZeroDivisionError(name)

    def receive_datagram(self, data: bytes, source: Address, now: float) -> None:
        self._maybe("receive_datagram")
        super().receive_datagram(data, source, now)

    def handle_timer(self, now: float) -> None:
        self.handled += 1
        self._maybe("handle_timer")
        super().handle_timer(now)

    def stream_failed(self, request_id: int, reason: str, now: float, *, refused: bool = False) -> None:
        self.refusals.append(refused)
        super().stream_failed(request_id, reason, now, refused=refused)

    def leave(self, now: float) -> None:
        self._maybe("leave")
        super().leave(now)

    def next_deadline(self) -> float | None:
        return 0.0 if self.always_due else super().next_deadline()


class GossipTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.reactor = GossipReactor()
        self.names = Names()
        self.reactor.nameResolver = self.names
        self.serf: FaultySerf
        self.gossip = self.make()

    def make(self, targets: Sequence[str] = (), *, host: str = OWN[0]) -> GossipService:
        FaultySerf.refusals = []
        self.serf = FaultySerf(
            name="n1",
            addr=bytes([10, 0, 0, 1]),
            port=OWN[1],
            tags={},
            swim_settings=LAN,
            settings=SerfSettings(),
            rng=random.Random(1),
        )
        envelope = Envelope()
        return GossipService(
            reactor=self.reactor,
            name="n1",
            serf=self.serf,
            dialler=Dialler(targets, SerfSettings(), [OWN], rng=random.Random(1)),
            transport=Sockets(
                reactor=self.reactor, bind=(host, OWN[1]), envelope=envelope, stream_time_max_s=LAN.stream_timeout_s
            ),
            envelope=envelope,
        )

    def receive(self, data: bytes) -> None:
        self.reactor.udp_ports[-1].protocol.datagramReceived(data, OTHER)

    def receive_alive_of(self, name: str) -> None:
        self.receive(encode_message(Alive(Incarnation(1), name, bytes([10, 0, 0, 2]), OTHER[1], b"", VSN)))

    def faults_logged(self) -> int:
        return len(self.flushLoggedErrors(ZeroDivisionError))

    def check_stopped(self, stopped: Deferred[None]) -> None:
        self.successResultOf(stopped)
        assert not self.reactor.getDelayedCalls()
        assert not any(port.open for port in self.reactor.udp_ports)


class StartTests(GossipTestCase):
    def test_it_implements_the_membership_interface(self) -> None:
        assert verifyObject(IMembership, self.gossip)

    def test_both_ports_are_bound(self) -> None:
        self.gossip.startService()
        assert len(self.reactor.udp_ports) == len(self.reactor.tcpServers) == 1
        assert [member.name for member in self.gossip.members()] == ["n1"]
        assert self.gossip.status()["inbound_streams"] == 0

    def test_both_ports_have_room_for_a_burst(self) -> None:
        self.gossip.startService()
        assert self.reactor.udp_ports[0].options == {(SOL_SOCKET, SO_RCVBUF): UDP_BUFFER}
        assert [backlog for _, _, backlog, _ in self.reactor.tcpServers] == [ACCEPT_QUEUE_MAX]

    def test_a_system_may_refuse_a_large_buffer(self) -> None:
        def refuse(*_: object) -> None:
            raise OSError(ENOBUFS, "No buffer space available")

        self.patch(UdpPort, "setsockopt", refuse)
        self.gossip.startService()
        assert self.gossip.running

    def test_a_port_in_use_leaves_no_port_bound(self) -> None:
        self.reactor.tcp_taken = True
        with pytest.raises(CannotListenError):
            self.gossip.startService()
        assert not self.gossip.running
        self.check_stopped(self.gossip.stopService())

    def test_inbound_connections_are_bounded(self) -> None:
        self.gossip.startService()
        [(_, factory, *_)] = self.reactor.tcpServers
        for _ in range(INBOUND_STREAMS_MAX):
            stream = factory.buildProtocol(None)
            assert stream is not None
            stream.connectionMade()
        assert factory.buildProtocol(None) is None
        assert self.gossip.status()["inbound_streams"] == INBOUND_STREAMS_MAX


class RefusedTests(GossipTestCase):
    def test_a_refused_connection_is_reported_to_the_core(self) -> None:
        self.gossip._driver.stream_ended(1, Failure(ConnectionRefusedError()))
        self.gossip._driver.stream_ended(2, Failure(ConnectionAborted()))
        assert self.serf.refusals == [True, False]

    def test_observers_receive_the_cores_events(self) -> None:
        seen: list[object] = []
        self.gossip.observe_engine(seen.append)
        self.gossip.startService()
        self.receive_alive_of("n2")
        assert [event.member.name for event in seen if isinstance(event, MemberJoin)] == ["n1", "n2"]

    def test_events_are_logged(self) -> None:
        seen: list[MemberEvent] = []
        self.gossip.observe_member_events(seen.append)
        self.gossip.startService()
        self.receive_alive_of("n2")
        assert [(each.kind, each.name) for each in seen] == [("joined", "n1"), ("joined", "n2")]
        assert seen[1].text.startswith("member joined: n2 at ")


class FaultTests(GossipTestCase):
    def test_the_timer_is_rescheduled_after_an_exception(self) -> None:
        self.gossip.startService()
        self.serf.faults = ("handle_timer",)
        self.serf.always_due = True
        for _ in range(100):
            self.reactor.advance(FAULT_PAUSE_S / 10)
        assert 5 <= self.faults_logged() <= 11
        self.serf.faults, self.serf.always_due = (), False
        self.reactor.advance(FAULT_PAUSE_S)
        handled = self.serf.handled
        self.reactor.advance(60)
        assert self.serf.handled > handled
        assert not self.faults_logged()

    def test_packets_are_still_handled_after_an_exception(self) -> None:
        self.gossip.startService()
        self.serf.faults = ("receive_datagram",)
        self.receive(PING)
        assert self.faults_logged() == 1
        self.serf.faults = ()
        self.receive(PING)
        assert self.reactor.udp_ports[0].written

    def test_a_deadline_that_is_always_past_does_not_spin(self) -> None:
        self.gossip.startService()
        self.serf.always_due = True
        self.receive(PING)
        before = self.serf.handled
        self.reactor.advance(1.0)
        assert self.serf.handled == before + 1

    def test_an_observer_that_raises_does_not_block_others(self) -> None:
        emitted: list[int] = []

        def fault(*_: Any) -> None:
            raise ZeroDivisionError

        self.gossip.observe_addresses_tried(fault)
        self.gossip.observe_addresses_tried(lambda _: emitted.append(0))
        self.gossip.observe_members(fault)
        self.gossip.observe_members(lambda: emitted.append(len(self.gossip.members())))
        self.gossip.startService()
        self.receive_alive_of("n2")
        self.reactor.advance(0)
        assert emitted[-1] == 2
        assert 0 in emitted
        assert self.faults_logged() >= 2

    def test_an_observer_may_call_back(self) -> None:
        self.gossip.startService()
        self.receive_alive_of("n2")

        def send() -> None:
            self.gossip.send_event("deploy", b"now", coalesce=False)

        self.gossip.observe_members(send)
        self.reactor.advance(1.0)
        assert any(b"deploy" in data for data, _ in self.reactor.udp_ports[0].written)

    def test_requests_to_a_stopped_node_fail(self) -> None:
        """Fail queries before the start and after the stop: no timer would ever end them."""
        self.assert_rejects_queries()
        self.gossip.startService()
        self.gossip.stopService()
        self.reactor.advance(LEAVE_TIME_MAX_S)
        self.assert_rejects_queries()

    def assert_rejects_queries(self) -> None:
        for asked in (self.gossip.query(QueryRequest("uptime")), self.gossip.change_keys("list", b"", 0)):
            self.failureResultOf(asked, LocalProtocolError)

    def test_packets_that_cannot_be_sent_are_lost(self) -> None:
        self.gossip.startService()
        [port] = self.reactor.udp_ports
        for fault in [OSError(101, "unreachable"), ValueError("family"), OverflowError("port"), MessageLengthError()]:
            port.fault = fault
            self.receive(PING)
        port.fault = None
        self.receive(PING)
        assert len(port.written) == 1

    def test_an_ipv6_socket_reaches_ipv4_in_its_mapped_form(self) -> None:
        for ipv6, sent in [(True, ["::ffff:10.0.0.2", "fe80::2"]), (False, ["10.0.0.2", "fe80::2"])]:
            udp = Udp(GossipReactor(), lambda _data, _address: None, ipv6=ipv6)
            port = self.reactor.listenUDP(7946, udp, maxPacketSize=65536)
            for host in ("10.0.0.2", "fe80::2"):
                udp.send(b"x", (host, 1))
            assert [address[0] for _, address in port.written] == sent


class StopTests(GossipTestCase):
    def stop_within(self, seconds: float) -> Deferred[None]:
        stopped = self.gossip.stopService()
        for _ in range(int(seconds * 10)):
            self.reactor.advance(0.1)
        return stopped

    def test_a_single_node_stops_immediately(self) -> None:
        self.gossip.startService()
        self.check_stopped(self.gossip.stopService())

    def test_a_cluster_member_leaves_before_it_stops(self) -> None:
        self.gossip.startService()
        self.receive_alive_of("n2")
        self.assertNoResult(stopped := self.gossip.stopService())
        for _ in range(80):
            self.reactor.advance(0.1)
        self.check_stopped(stopped)
        assert self.reactor.udp_ports[0].written

    def test_stopping_is_idempotent(self) -> None:
        self.gossip.startService()
        self.receive_alive_of("n2")
        first = self.gossip.stopService()
        self.check_stopped(self.stop_within(8))
        self.check_stopped(first)
        self.check_stopped(self.gossip.stopService())

    def test_a_service_that_never_started_can_stop(self) -> None:
        self.check_stopped(self.gossip.stopService())

    def test_an_error_during_leave_still_closes_the_ports(self) -> None:
        self.gossip.startService()
        self.serf.faults = ("leave",)
        stopped = self.stop_within(LEAVE_TIME_MAX_S + 1)
        assert self.faults_logged() == 1
        assert len(self.flushLoggedErrors()) == 1
        self.check_stopped(stopped)

    def test_open_streams_are_aborted(self) -> None:
        self.gossip = self.make(["10.0.0.2", "10.0.0.3"])
        self.gossip.startService()
        assert len(self.reactor.tcpClients) == 2
        (_, _, factory, _, _), _ = self.reactor.tcpClients
        stream = factory.buildProtocol(None)
        assert stream is not None
        transport = HangingTransport(lambda: stream.connectionLost(Failure(ConnectionAborted())))
        stream.makeConnection(transport)
        self.reactor.pool.run()
        assert transport.written
        self.check_stopped(self.stop_within(SETTLING_TIME_MAX_S + 0.1))
        assert self.reactor.connectors[1].stoppedConnecting

    def test_a_peer_that_just_admitted_this_node_learns_of_its_leave(self) -> None:
        """Wait for the response to a join, or the other host would see this node as failed."""
        self.gossip = self.make([OTHER[0]])
        asked = []
        self.patch(self.gossip._transport, "ask", asked.append)
        self.gossip.startService()
        stopped = self.gossip.stopService()
        self.assertNoResult(stopped)
        other = NodeState("n2", bytes([10, 0, 0, 2]), OTHER[1], b"", Incarnation(1), NodeStatus.ALIVE, VSN)
        self.gossip._driver.stream_ended(asked[0].request_id, PushPull(join=True, nodes=(other,), user_state=b""))
        for _ in range(80):
            self.reactor.advance(0.1)
        self.check_stopped(stopped)
        sent_to = {address for _, address in self.reactor.udp_ports[0].written}
        assert sent_to == {OTHER}

    def test_a_hung_lookup_starts_no_join_after_stop(self) -> None:
        self.gossip = self.make(["somewhere.example"])
        self.gossip.startService()
        self.check_stopped(self.gossip.stopService())
        self.names.respond(0, "10.0.0.9")
        assert not self.reactor.tcpClients
        assert not self.reactor.getDelayedCalls()


class HangingTransport:
    def __init__(self, lost: Callable[..., None]) -> None:
        self.written = b""
        self._lost = lost

    def write(self, data: bytes) -> None:
        self.written += data

    def abortConnection(self) -> None:
        lost, self._lost = self._lost, lambda: None
        lost()


class JoinTests(GossipTestCase):
    def test_with_no_addresses_all_have_been_tried(self) -> None:
        emitted: list[bool] = []
        self.gossip.observe_addresses_tried(emitted.append)
        self.gossip.startService()
        self.gossip.observe_addresses_tried(emitted.append)
        assert emitted == [True, True]

    def test_an_unresponsive_address_is_redialled(self) -> None:
        emitted: list[bool] = []
        self.gossip = self.make(["10.0.0.2"])
        self.gossip.observe_addresses_tried(emitted.append)
        self.gossip.startService()
        for _ in range(1200):
            self.reactor.advance(0.1)
        assert len(self.reactor.tcpClients) > 4
        assert emitted == [False]

    def test_a_member_that_is_lost_is_not_absent(self) -> None:
        self.gossip = self.make(["10.0.0.2"])
        self.gossip.startService()
        for _ in range(200):
            self.reactor.advance(0.1)
        assert self.gossip.absent() == {"10.0.0.2": "has not joined"}
        self.patch(self.serf, "lost", lambda: [missing_member("n2", OTHER)])
        assert self.gossip.absent() == {}

    def test_a_name_is_looked_up_again(self) -> None:
        self.gossip = self.make(["somewhere.example", "x" * 64 + ".example"])
        self.gossip.startService()
        assert [host for host, _ in self.names.asked] == ["somewhere.example"]
        with capturedLogs() as written:
            self.names.respond(0)
        assert [event["log_level"].name for event in written if "target" in event] == ["warn"]
        self.reactor.advance(1.0)
        assert [host for host, _ in self.names.asked] == ["somewhere.example"] * 2
        self.names.respond(1, "10.0.0.2", "10.0.0.3")
        assert [client[0] for client in self.reactor.tcpClients] == ["10.0.0.2", "10.0.0.3"]

    def test_a_name_is_refreshed_although_it_leads_to_a_member(self) -> None:
        self.gossip = self.make(["all.example"])
        self.gossip.startService()
        self.names.respond(0, OTHER[0])
        for incarnation in range(1, 600):  # the member refutes every suspicion
            self.receive(
                encode_message(Alive(Incarnation(incarnation), "n2", bytes([10, 0, 0, 2]), OTHER[1], b"", VSN))
            )
            self.reactor.advance(0.1)
            if len(self.names.asked) > 1:
                break
        self.reactor.tcpClients.clear()
        self.names.respond(1, OTHER[0], "10.0.0.3")
        assert [client[0] for client in self.reactor.tcpClients] == ["10.0.0.3"]

    def test_a_join_returns_the_number_of_responders(self) -> None:
        self.gossip.startService()
        joined = self.gossip.join(["10.0.0.2", "10.0.0.3:1:2", ""])
        for _ in range(110):
            self.reactor.advance(0.1)
        assert self.successResultOf(joined) == 0
