"""The queues of Serf messages to gossip, and the urgent one."""

from collections import Counter
from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.gossip.serf.common import PACKET_MARGIN, QUEUE_MAX, Broadcasts
from onevalue.gossip.settings import LAN
from onevalue.gossip.swim.broadcast_queue import retransmit_limit
from onevalue.gossip.wire.memberlist_messages import User
from onevalue.gossip.wire.packets import decode_packet
from onevalue.gossip.wire.serf_messages import UserEventMessage, decode_serf
from tests.support.gossip.serf_net import deliver, make_serf, receive_alive, time_of

OVERHEAD = 3
SPACE = 1400
NODES = 5
LIMIT = retransmit_limit(LAN.retransmit_mult, NODES)


class BroadcastsTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.broadcasts = Broadcasts(LAN)

    def test_priority_is_intents_then_queries_then_events(self) -> None:
        self.broadcasts.add_event(b"event" * 9)
        self.broadcasts.add_query(b"query" * 3)
        self.broadcasts.add_intent(b"intent")
        assert self.broadcasts.take(OVERHEAD, SPACE, NODES) == [b"intent", b"query" * 3, b"event" * 9]

    def test_selected_messages_fit_the_packet(self) -> None:
        for index in range(100):
            self.broadcasts.add_intent(b"i" * (index % 7 + 1))
            self.broadcasts.add_event(b"e" * index)
        for space in (0, 3, 4, 100, 333):
            taken = self.broadcasts.take(OVERHEAD, space, NODES)
            assert sum(len(body) + OVERHEAD for body in taken) <= space

    def test_equal_messages_are_queued_separately_and_dropped_after_their_transmissions(self) -> None:
        self.broadcasts.add_event(b"same")
        self.broadcasts.add_event(b"same")
        taken = [self.broadcasts.take(OVERHEAD, SPACE, NODES) for _ in range(LIMIT + 1)]
        assert taken == [[b"same", b"same"]] * LIMIT + [[]]

    def test_an_urgent_message_replaces_the_one_before_it(self) -> None:
        for body in (b"old, and longer", b"new"):
            self.broadcasts.put_urgent(body)
        taken = [self.broadcasts.take_urgent(OVERHEAD, SPACE, NODES) for _ in range(LIMIT + 1)]
        assert taken == [[b"new"]] * LIMIT + [[]]

    def test_a_message_too_large_for_a_packet_is_not_queued(self) -> None:
        longest = LAN.packet_size_max - PACKET_MARGIN
        self.broadcasts.add_event(b"e" * (longest + 1))
        self.broadcasts.put_urgent(b"e" * (longest + 1))
        assert sum(self.broadcasts.lengths().values()) == 0
        self.broadcasts.add_event(b"e" * longest)
        assert self.broadcasts.take(OVERHEAD, SPACE - 2, NODES) == [b"e" * longest]

    def test_queues_are_bounded(self) -> None:
        for index in range(QUEUE_MAX + 10):
            body = str(index).encode()
            self.broadcasts.add_event(body)
            self.broadcasts.put_urgent(body)
        assert self.broadcasts.lengths() == {
            "intents": 0,
            "queries": 0,
            "events": QUEUE_MAX,
            "urgent": 1,
        }


class UrgentTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_a_thousand_value_events_in_a_row_leave_room_for_others(self) -> None:
        serf = make_serf(1, swim_settings=replace(LAN, probe_interval_s=1e6))  # no peer would ack a probe
        serf.start(0.0)
        for index in range(2, 7):
            receive_alive(serf, f"n{index}", index)
        now = 0.0
        for _ in range(50):  # the gossip about the members themselves ends
            now += LAN.gossip_interval_s
            serf.handle_timer(now)
        serf.datagrams_to_send()
        sent: Counter[str] = Counter()
        for number in range(1000):
            deliver(serf, UserEventMessage(time_of(5000 + number), f"deploy{number}", b"x" * 300), now)
            newest = serf.user_event("onevalue", b"%300d" % number, coalesce=False, is_urgent=True, now=now)
            serf.swim.gossip_once(now)  # as the gossip service does, once the direct copies are out
            now += 1.01 * LAN.gossip_interval_s
            serf.handle_timer(now)
            for data, _ in serf.datagrams_to_send():
                assert len(data) <= LAN.packet_size_max
                events = _user_events(data)
                assert all(event == decode_serf(newest) for event in events if event.name == "onevalue")
                sent.update(event.name for event in events)
        limit = retransmit_limit(LAN.retransmit_mult, 6)
        assert sent.pop("onevalue") == limit * 1000
        assert len(sent) == 1000
        assert set(list(sent.values())[:-5]) == {limit}


def _user_events(data: bytes) -> list[UserEventMessage]:
    messages = [decode_serf(each.body) for each in decode_packet(data).messages if isinstance(each, User)]
    return [message for message in messages if isinstance(message, UserEventMessage)]
