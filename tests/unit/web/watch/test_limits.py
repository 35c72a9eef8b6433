"""Limits of streams: what a slow client costs, how many streams there may be, and how they end."""

import socket

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.server.connection import HELD_SIZE_MAX
from onevalue.web.server.factory import SWEEP_INTERVAL_S
from onevalue.web.watch.admission import WATCHERS_PERCENT_MAX
from onevalue.web.watch.event_stream import (
    BEHIND_TIME_MAX_S,
    SEND_BUFFER_SIZE,
    UNACKNOWLEDGED_TIME_MAX_S,
    UNSENT_SIZE_MAX,
)
from tests.support.fakes import TurnClock
from tests.support.web.node import (
    LAST_CHUNK,
    WATCH,
    StalledWire,
    WatchTestCase,
    WebNode,
    Wire,
    events,
    logged_errors,
    start_service,
    unchunked,
)


class SlowTests(WatchTestCase):
    @pytest.mark.slow
    def test_a_slow_client_costs_little_and_gets_the_latest(self) -> None:
        wire, quick = self.stall(), self.watch()
        for value in range(5000):
            self.change(value)
            self.settle()
        assert wire.unsent() <= UNSENT_SIZE_MAX + 300
        assert self.take_values(quick)[-1] == 4999
        old = [value for _, value in events(unchunked(wire.drain()))]
        assert old == list(range(len(old)))
        assert [value for _, value in events(unchunked(wire.drain()))] == [4999]
        assert wire.drain() == b""

    def test_a_large_event_waits_alone(self) -> None:
        wire = self.stall()
        states = [State(Generation(n), "x" * 4096) for n in (1, 2, 3)]
        for state in states:
            assert self.node.store.merge(state, Source.EVENT)
            self.settle()
        assert 4096 < wire.unsent() < 4096 + UNSENT_SIZE_MAX
        assert states[0].tag.encode() in wire.drain()
        assert states[2].tag.encode() in wire.drain()

    def test_a_client_that_stays_behind_is_disconnected(self) -> None:
        stuck, slow = self.stall(), self.stall()
        for value in range(20):
            self.change(value)
            self.settle()
        self.node.clock.pump([SWEEP_INTERVAL_S] * int(BEHIND_TIME_MAX_S - 2))
        assert not stuck.lost
        slow.drain()
        slow.drain()
        self.node.clock.pump([SWEEP_INTERVAL_S] * 4)
        assert (stuck.lost, slow.lost) == (True, False)
        assert self.node.site.traffic.watchers == 1
        self.node.clock.pump([SWEEP_INTERVAL_S] * int(2 * BEHIND_TIME_MAX_S))
        assert not slow.lost
        assert logged_errors(self) == []

    def test_the_kernel_send_buffer_is_small_too(self) -> None:
        with socket.socket() as handle:

            class SocketWire(Wire):
                socket = handle

            wire = self.node.connect(kind=SocketWire)
            assert wire is not None
            self.node.send(wire, WATCH)
            assert handle.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) in {SEND_BUFFER_SIZE, 2 * SEND_BUFFER_SIZE}
            if hasattr(socket, "TCP_USER_TIMEOUT"):
                time_ms = handle.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)
                assert time_ms == 1000 * UNACKNOWLEDGED_TIME_MAX_S

    def test_a_watcher_that_only_sends_is_disconnected(self) -> None:
        wire = self.stall()
        for value in range(10):
            self.change(value)
            self.settle()
        sent = 0
        while wire.producerState == "producing":
            self.node.send(wire, b"x" * UNSENT_SIZE_MAX)
            sent += UNSENT_SIZE_MAX
            assert sent <= HELD_SIZE_MAX + UNSENT_SIZE_MAX
        self.node.clock.pump([SWEEP_INTERVAL_S] * int(BEHIND_TIME_MAX_S + 2))
        assert wire.lost

    def test_input_from_a_watcher_is_ignored(self) -> None:
        wire = self.watch(WATCH + b"GET /set/7 HTTP/1.1\r\nHost: n1\r\n\r\n")
        self.settle()
        assert self.node.store.current.generation == 0
        self.change(8)
        self.settle()
        assert self.take_values(wire) == [8]


class BoundTests(WatchTestCase):
    def setUp(self) -> None:
        self.clock = TurnClock()
        self.node = WebNode(connections_max=10, clock=self.clock)

    def test_more_watchers_than_the_bound_are_refused(self) -> None:
        watchers_max = 10 * WATCHERS_PERCENT_MAX // 100
        for _ in range(watchers_max):
            self.watch()
        response = self.node.get("/v1/watch")
        assert (response.status, response.json["status"], response.headers["retry-after"]) == (503, 503, "5")
        assert str(watchers_max) in response.json["detail"]
        traffic = self.node.get("/v1/status").json["http"]
        assert (traffic["watchers"], traffic["watchers_max"], traffic["watchers_refused"]) == (8, 8, 1)

    def test_a_refused_event_source_is_asked_to_retry(self) -> None:
        """Any status but 200 would end an EventSource permanently. Our own clients read the reason from a 503."""
        for _ in range(10 * WATCHERS_PERCENT_MAX // 100):
            self.watch()
        headers = {"Accept": "text/event-stream", "User-Agent": "Mozilla/5.0"}
        for path in ("/v1/watch", "/v1/live"):
            wire = self.node.start_request("GET", path, headers=headers)
            head, _, body = wire.take_bytes().partition(b"\r\n\r\n")
            wire.lose()
            assert head.startswith(b"HTTP/1.1 200 OK\r\n"), path
            assert b"\r\nContent-Type: text/event-stream\r\n" in head
            assert body.endswith(LAST_CHUNK)
            assert unchunked(body).endswith(b"\nretry: 5000\n\n")
        assert self.node.request("GET", "/v1/watch", headers={**headers, "User-Agent": "onevalue"}).status == 503
        assert self.node.site.traffic.watchers_refused == 3

    def test_a_disconnect_frees_the_slot_immediately(self) -> None:
        for _ in range(30):
            wire = self.watch()
            assert self.node.site.traffic.watchers == 1
            wire.lose()
            assert self.node.site.traffic.watchers == 0
        assert logged_errors(self) == []


class StopTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.node = WebNode()
        self.service = start_service(self.node)

    def test_streams_end_immediately(self) -> None:
        wires = [self.node.dial(WATCH) for _ in range(3)]
        stopped = self.service.stopService()
        self.node.clock.advance(0)
        self.successResultOf(stopped)
        assert all(wire.take_bytes().endswith(LAST_CHUNK) and wire.lost for wire in wires)
        assert not self.node.clock.getDelayedCalls()
        assert logged_errors(self) == []

    def test_a_client_that_does_not_read_does_not_block_shutdown(self) -> None:
        wire = self.node.connect(kind=StalledWire)
        assert isinstance(wire, StalledWire)
        self.node.send(wire, WATCH)
        wire.reads = False
        for generation in range(1, 20):
            self.node.store.merge(State(Generation(generation), 1), Source.EVENT)
            self.node.clock.pump([0.0, 1.0])
        stopped = self.service.stopService()
        self.node.clock.advance(0)
        self.successResultOf(stopped)
        assert wire.lost
        assert logged_errors(self) == []

    def test_no_stream_begins_while_it_stops(self) -> None:
        wire = self.node.dial(WATCH[:20])
        self.service.stopService()
        self.node.send(wire, WATCH[20:])
        [response] = wire.take_responses()
        assert (response.status, response.headers["connection"]) == (503, "close")
        self.service.startService()
        assert b"id: " in self.node.dial(WATCH).take_bytes()
