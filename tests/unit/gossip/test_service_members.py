"""The gossip engine notifies member observers once per turn, however many members have changed."""

import random

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Address, Incarnation
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.service import GossipService
from onevalue.gossip.settings import LAN, SerfSettings
from onevalue.gossip.transport import Sockets
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import Alive
from onevalue.gossip.wire.packets import encode_message
from tests.support.gossip.swim_net import VSN

OWN: Address = ("10.0.0.1", 7946)
NEW_MEMBERS = 50


class MemberNotificationTests(SynchronousTestCase):
    """One push/pull may bring a thousand members. Scanning all of them after each change would take seconds."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.serf = Serf(
            name="n1",
            addr=bytes([10, 0, 0, 1]),
            port=OWN[1],
            tags={},
            swim_settings=LAN,
            settings=SerfSettings(),
            rng=random.Random(1),
        )
        self.serf.start(0.0)
        envelope = Envelope()
        self.gossip = GossipService(
            reactor=self.clock,
            name="n1",
            serf=self.serf,
            dialler=Dialler([], SerfSettings(), [OWN], rng=random.Random(1)),
            transport=Sockets(reactor=self.clock, bind=OWN, envelope=envelope, stream_time_max_s=LAN.stream_timeout_s),
            envelope=envelope,
        )
        self.emitted: list[int] = []
        self.gossip.observe_members(lambda: self.emitted.append(len(self.gossip.members())))

    def receive_alive_of(self, index: int) -> None:
        alive = Alive(Incarnation(1), f"m{index}", bytes([10, 1, 0, index]), 7946, b"", VSN)
        self.gossip._driver.datagram_received(encode_message(alive), ("10.0.9.9", 7946))

    def test_a_burst_of_changes_is_reported_once(self) -> None:
        for index in range(NEW_MEMBERS):
            self.receive_alive_of(index)
        self.clock.advance(0)
        assert self.emitted == [NEW_MEMBERS + 1]
        self.clock.advance(0)
        assert self.emitted == [NEW_MEMBERS + 1]

    def test_a_later_change_is_reported_again(self) -> None:
        self.receive_alive_of(1)
        self.clock.advance(0)
        self.receive_alive_of(2)
        self.clock.advance(0)
        assert self.emitted == [2, 3]

    def test_nothing_is_reported_after_the_service_has_closed(self) -> None:
        self.receive_alive_of(1)
        self.successResultOf(self.gossip._close())
        assert not self.clock.getDelayedCalls()
