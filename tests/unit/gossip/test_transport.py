"""The UDP socket leaves time for other work."""

from twisted.internet.task import Clock
from twisted.internet.udp import Port
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Address
from onevalue.gossip.transport import TURN_TIME_MAX_S, Udp

SOURCE: Address = ("10.0.0.2", 7946)


class SlowClock(Clock):
    maxThroughput = Port.maxThroughput  # and the port, in one

    def turn(self) -> None:
        self.advance(0)


class TurnTests(SynchronousTestCase):
    def test_reads_per_reactor_turn_are_limited_by_time(self) -> None:
        reactor = SlowClock()
        udp = Udp(
            reactor,
            lambda _data, _source: setattr(reactor, "rightNow", reactor.rightNow + 0.4 * TURN_TIME_MAX_S),
            ipv6=False,
        )
        udp.makeConnection(reactor)
        allowed = []
        for _ in range(4):
            udp.datagramReceived(b"", SOURCE)
            allowed.append(reactor.maxThroughput > 0)
        assert allowed == [True, True, False, False]
        reactor.turn()
        assert reactor.maxThroughput == Port.maxThroughput
        udp.datagramReceived(b"", SOURCE)
        assert reactor.maxThroughput > 0

    def test_a_closed_port_is_left_alone(self) -> None:
        reactor = SlowClock()
        udp = Udp(reactor, lambda _data, _source: None, ipv6=False)
        udp.makeConnection(reactor)
        udp.datagramReceived(b"x", SOURCE)
        udp.transport = None  # as doStop leaves it
        reactor.maxThroughput = -1
        reactor.turn()
        assert reactor.maxThroughput == -1
