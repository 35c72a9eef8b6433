"""The reactor's time is shared among HTTP connections, however many requests each of them sends at once."""

import pytest
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.scheduling.scheduler import TURN_TIME_S
from tests.support.web.node import WebNode, Wire

GET = b"GET /get HTTP/1.1\r\nHost: n1\r\n\r\n"
NONE = b"GET /none HTTP/1.1\r\nHost: n1\r\n\r\n"
PUT = b"PUT /v1/value HTTP/1.1\r\nHost: n1\r\nContent-Length: 2\r\n\r\n43"
TICK_S = TURN_TIME_S / 50


class BusyClock(Clock):
    def seconds(self) -> float:
        self.rightNow += TICK_S
        return self.rightNow

    def turn(self) -> None:
        for call in [call for call in self.calls if call.getTime() <= self.rightNow]:
            self.calls.remove(call)
            call.called = 1
            call.func(*call.args, **call.kw)


class TurnTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = BusyClock()
        self.node = WebNode(clock=self.clock)

    def send(self, data: bytes, wire: Wire | None = None) -> Wire:
        wire = wire or self.node.connect()
        assert wire is not None
        assert wire.channel is not None
        wire.channel.dataReceived(data)
        return wire

    @pytest.mark.slow
    def test_pipelined_requests_are_spread_over_several_turns(self) -> None:
        for requests, statuses in [([NONE], [404]), ([GET], [200]), ([NONE, GET, PUT], [404, 200, 200])]:
            count = 3000 // len(requests)
            wire = self.send(b"".join(requests) * count)
            answered = [response.status for response in wire.take_responses()]
            assert 0 < len(answered) < 1000
            assert wire.producerState == "paused"
            turns = 0
            while len(answered) < 3000 and turns < 3000:
                self.clock.turn()
                answered += [response.status for response in wire.take_responses()]
                turns += 1
            assert answered == statuses * count
            assert turns > 3
            assert wire.producerState == "producing"

    def test_a_new_client_is_served_before_busy_ones(self) -> None:
        floods = [self.send(NONE * 1000) for _ in range(20)]
        self.clock.turn()
        client = self.send(NONE)
        self.clock.turn()
        assert [response.status for response in client.take_responses()] == [404]
        assert all(len(wire.take_responses()) < 500 for wire in floods)

    def test_a_read_does_not_wait_behind_writes(self) -> None:
        client = self.send(PUT)
        self.clock.turn()
        assert [response.status for response in client.take_responses()] == [200]
        writers = [self.send(PUT) for _ in range(100)]
        assert writers[-1].producerState == "paused"
        assert [response.status for response in self.send(GET, client).take_responses()] == [200]

    def test_a_write_does_not_wait_behind_reads(self) -> None:
        assert self.send(NONE * 1000).producerState == "paused"
        assert self.send(PUT).producerState == "producing"

    def test_waiting_connections_are_served_round_robin(self) -> None:
        floods = [self.send(NONE * 500) for _ in range(5)]
        for wire in floods:
            wire.take_responses()
        for _ in range(50):
            self.clock.turn()
        served = [len(wire.take_responses()) for wire in floods]
        assert min(served) > 10
        assert max(served) - min(served) <= 1

    def test_a_disconnected_client_leaves_no_pending_work(self) -> None:
        self.send(NONE * 1000).lose()
        assert self.clock.getDelayedCalls() == []
