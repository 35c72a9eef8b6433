"""One `Swim` member: packets, streams, time, and malformed messages."""

import random
import zlib

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import LocalProtocolError
from onevalue.common.types import Incarnation, SequenceNumber
from onevalue.gossip.settings import SwimSettings
from onevalue.gossip.swim.core import PINGS_PER_PACKET_MAX, STREAM_USER_SIZE_MAX
from onevalue.gossip.swim.events import MemberGone, UserMessage
from onevalue.gossip.wire.memberlist_messages import Ack, Alive, Dead, Err, NodeStatus, Ping, PushPull, Suspect, User
from onevalue.gossip.wire.packets import COMPOUND_PARTS_MAX, encode_message, encode_packet
from tests.support.gossip.swim_bench import UNKNOWN_ADDRESS, Bench, addr_of, address_of, alive
from tests.support.gossip.swim_net import PORT, VSN, decode_stream, make_swim
from tests.support.seeds import given

CRC_ID, COMPOUND_ID = 12, 7
PLAIN = SwimSettings(compression=False)


class PingTests(SynchronousTestCase):
    def test_an_ack_goes_to_the_reply_address_or_the_source(self) -> None:
        for fields, address in [
            ((addr_of("c"), 5000, "c"), ("10.0.0.3", 5000)),
            ((addr_of("c"), 0, "c"), UNKNOWN_ADDRESS),
            ((b"", 5000, "c"), UNKNOWN_ADDRESS),
            ((b"", 0, ""), UNKNOWN_ADDRESS),
        ]:
            bench = Bench()
            bench.delegate.payload = b"coordinate"
            bench.deliver(Ping(SequenceNumber(4), "a", *fields))
            assert bench.sent() == [(Ack(SequenceNumber(4), b"coordinate"), address), (alive("a"), address)]

    def test_a_ping_for_another_name_is_ignored(self) -> None:
        bench = Bench()
        bench.deliver(Ping(SequenceNumber(4), "A"), Ping(SequenceNumber(4), "b"))
        assert bench.sent() == []
        bench.deliver(Ping(SequenceNumber(4), ""))
        assert len(bench.sent_of(Ack)) == 1

    def test_acks_per_packet_are_bounded(self) -> None:
        bench = Bench()
        pings = [Ping(SequenceNumber(number), "a") for number in range(PINGS_PER_PACKET_MAX + 3)]
        bench.deliver(*pings, alive("c"))
        answered = [message.seq_no for message, _ in bench.sent_of(Ack) if isinstance(message, Ack)]
        assert answered == list(range(PINGS_PER_PACKET_MAX))
        assert (bench.swim.counters["pings_refused"], len(bench.swim.members())) == (3, 2)

    def test_packets_count_by_their_first_message(self) -> None:
        bench = Bench()
        ping = encode_packet(
            [encode_message(Ping(SequenceNumber(4), "a")), encode_message(alive("c"))], compress=False, crc=False
        )
        for data in (ping, b"\xff"):
            bench.swim.receive_datagram(data, UNKNOWN_ADDRESS, bench.now)
        sent = bench.swim.datagrams_to_send()
        packets = bench.swim.packets
        assert {kind: count for kind, count, _ in packets["in"].rows() if count} == {"ping": 1, "unreadable": 1}
        assert {kind: count for kind, count, _ in packets["out"].rows() if count} == {"ack": len(sent)}
        counters = bench.swim.status()["counters"]
        assert isinstance(counters, dict)
        assert (counters["packets_in"], counters["packets_out"]) == (2, len(sent))
        assert counters["bytes_out"] == sum(len(data) for data, _ in sent)
        assert counters["bytes_in"] == len(ping) + 1

    def test_a_long_user_message_on_a_stream_is_refused(self) -> None:
        bench = Bench()
        for size in (STREAM_USER_SIZE_MAX, STREAM_USER_SIZE_MAX + 1):
            assert bench.swim.receive_stream(User(bytes(size)), 1.0) is None
        assert bench.events() == [UserMessage(bytes(STREAM_USER_SIZE_MAX))]
        assert bench.swim.counters["streams_refused"] == 1

    def test_stream_pings_are_acked_without_payload_unless_addressed_to_another_node(self) -> None:
        bench = Bench()
        bench.delegate.payload = b"coordinate"
        response = bench.swim.receive_stream(Ping(SequenceNumber(4), "a"), 0.0)
        assert response is not None
        assert decode_stream(response) == Ack(SequenceNumber(4), None)
        assert bench.swim.receive_stream(Ping(SequenceNumber(4), "b"), 0.0) is None

    def test_unexpected_streams_are_closed_silently(self) -> None:
        bench = Bench()
        assert bench.swim.receive_stream(Ack(SequenceNumber(1)), 0.0) is None
        assert bench.swim.receive_stream(Err("x"), 0.0) is None
        assert bench.swim.receive_stream(User(b"body"), 0.0) is None
        assert (bench.events(), bench.swim.counters["streams_refused"]) == ([UserMessage(b"body")], 2)


class DefenceTests(SynchronousTestCase):
    def test_an_accuser_receives_the_refutation_at_once(self) -> None:
        bench = Bench("bc")
        accused = Incarnation(1)
        table: list[tuple[list[Suspect | Dead], list[Alive]]] = [
            ([Suspect(accused, "a", "b")], [alive("a", 2)]),
            ([Suspect(accused, "a", "b")], [alive("a", 2)]),
            ([Dead(Incarnation(2), "a", "b"), Dead(Incarnation(3), "a", "a")], [alive("a", 4)]),
            ([Suspect(accused, "c", "b")], []),
        ]
        for messages, responses in table:
            bench.sent()
            bench.deliver(*messages, source=address_of("b"))
            assert bench.sent() == [(response, address_of("b")) for response in responses], messages

    def test_a_leaving_node_does_not_refute(self) -> None:
        bench = Bench("b")
        bench.swim.leave(bench.now)
        bench.sent()
        bench.deliver(Dead(Incarnation(1), "a", "b"), source=address_of("b"))
        assert bench.sent() == []


class PacketTests(SynchronousTestCase):
    def test_the_order_is_message_urgent_bodies_updates_other_bodies(self) -> None:
        bench = Bench()
        bench.delegate.urgent, bench.delegate.other = [b"urgent"], [b"other 1", b"other 2"]
        bench.deliver(Ping(SequenceNumber(1), "a"))
        expected = [Ack(SequenceNumber(1)), User(b"urgent"), alive("a"), User(b"other 1"), User(b"other 2")]
        assert [message for message, _ in bench.sent()] == expected

    def test_packets_are_filled_up_to_the_size_limit(self) -> None:
        largest = 0
        for seed in range(60):
            rng = random.Random(seed)
            bench = Bench("b", PLAIN)
            bench.delegate.other = [bytes(rng.randrange(200)) for _ in range(9)]
            for number in range(40):
                bench.swim._states.queue.add(bytes([8]) + bytes(rng.randrange(300)), slot=f"{number}")
            bench.swim.receive_datagram(encode_message(Ping(SequenceNumber(1), "a")), UNKNOWN_ADDRESS, 0.0)
            bench.swim.handle_timer(0.3)
            sizes = [len(data) for data, _ in bench.swim.datagrams_to_send()]
            largest = max(largest, *sizes)
            assert max(sizes) <= PLAIN.packet_size_max
        assert largest > PLAIN.packet_size_max - 20

    def test_many_small_messages_go_as_several_compounds(self) -> None:
        bench = Bench("b", SwimSettings(packet_size_max=9000, compression=False))
        for _ in range(300):
            bench.swim._states.queue.add(b"\x08x")
        bench.swim.receive_datagram(encode_message(Ping(SequenceNumber(1), "a")), UNKNOWN_ADDRESS, 0.0)
        packets = [data for data, _ in bench.swim.datagrams_to_send()]
        assert [data[1] for data in packets if data[0] == COMPOUND_ID] == [COMPOUND_PARTS_MAX] * 2 + [302 - 254 + 1]

    def test_a_user_message_goes_alone_with_a_checksum_for_known_members(self) -> None:
        bench = Bench("b")
        body = b"value " * 50
        bench.swim.send_user(address_of("b"), body, 0.0)
        bench.swim.send_user(UNKNOWN_ADDRESS, b"body", 0.0)
        (known, _), (to_unknown, _) = bench.swim.datagrams_to_send()
        assert to_unknown == b"\x08body"
        assert known[0] == CRC_ID
        assert int.from_bytes(known[1:5], "big") == zlib.crc32(known[5:])
        assert len(known) < len(body)

    def test_gossip_goes_to_alive_suspect_and_recently_dead_members(self) -> None:
        bench = Bench("bcde", SwimSettings(gossip_nodes=9, indirect_checks=0, tcp_pings=False))
        bench.deliver(Dead(Incarnation(1), "b", "b"), Dead(Incarnation(1), "c", "x"), Suspect(Incarnation(1), "d", "x"))
        bench.sent()
        bench.wait(0.2)
        reached = {address for message, address in bench.sent() if not isinstance(message, Ping | Ack)}
        assert reached == {address_of(name) for name in "cde"}

    def test_alive_members_get_gossip_regardless_of_age(self) -> None:
        settings = SwimSettings(gossip_nodes=9, probe_interval_s=1000.0)
        bench = Bench("bcde", settings)
        bench.deliver(Dead(Incarnation(1), "b", "b"), Dead(Incarnation(1), "c", "x"), Suspect(Incarnation(1), "d", "x"))
        for incarnation, wait_s, names in ((2, 29.0, "cde"), (3, 2.0, "de")):
            bench.wait(wait_s)
            bench.sent()
            bench.deliver(alive("e", incarnation))
            bench.wait(0.3)
            reached = {address for message, address in bench.sent() if isinstance(message, Alive)}
            assert reached == {address_of(name) for name in names}

    def test_nothing_is_gossiped_while_the_queues_are_empty(self) -> None:
        bench = Bench("b", SwimSettings(probe_interval_s=1000.0))
        bench.wait(5.0)
        bench.sent()
        bench.wait(60.0)
        assert bench.sent() == []


class LastContactTests(SynchronousTestCase):
    def test_packets_of_members_count_and_those_of_unknown_senders_do_not(self) -> None:
        bench = Bench("bc")
        assert bench.swim.last_contact_at is None
        bench.now = 1.0
        bench.deliver(Ping(SequenceNumber(1), "a"), Ack(SequenceNumber(99)), alive("b"))
        assert bench.swim.last_contact_at is None
        bench.deliver(Ack(SequenceNumber(99)), source=("::ffff:10.0.0.2", PORT))
        assert bench.swim.last_contact_at == 1.0
        bench.now = 2.0
        bench.deliver(Ping(SequenceNumber(1), "a", addr_of("c"), PORT, "c"))
        assert bench.swim.last_contact_at == 2.0
        ping, _ = bench.wait_for(Ping)
        assert isinstance(ping, Ping)
        bench.now = 2.1
        bench.deliver(Ack(ping.seq_no))
        assert bench.swim.last_contact_at == 2.1

    def test_invalid_packets_do_not_count(self) -> None:
        bench = Bench("b")
        bench.swim.receive_datagram(b"\xfe nonsense", address_of("b"), 0.0)
        assert (bench.swim.last_contact_at, bench.swim.counters["malformed"]) == (None, 1)


class TimeTests(SynchronousTestCase):
    def test_a_clock_that_stops_or_steps_back_fires_nothing_twice(self) -> None:
        bench = Bench("b")
        bench.swim.handle_timer(10.0)
        bench.swim.datagrams_to_send()
        for now in (10.0, 9.0, 0.0, -5.0, 10.0):
            bench.swim.handle_timer(now)
            assert bench.swim.datagrams_to_send() == []
        deadline = bench.swim.next_deadline()
        assert deadline is not None
        assert deadline > 10.0
        bench.swim.receive_datagram(encode_message(alive("c")), UNKNOWN_ADDRESS, 3.0)
        newcomer = bench.swim.member("c")
        assert newcomer is not None
        assert newcomer.changed == 10.0

    def test_timers_fire_once_after_a_clock_jump(self) -> None:
        bench = Bench("bc")
        bench.swim.handle_timer(3600.0)
        assert len(bench.swim.datagrams_to_send()) <= 5
        bench.swim.handle_timer(1e300)
        assert len(bench.swim.datagrams_to_send()) <= 9

    def test_packets_before_the_start_are_dropped_and_a_second_start_raises(self) -> None:
        swim = make_swim("a", addr_of("a"))
        swim.receive_datagram(encode_message(alive("b")), UNKNOWN_ADDRESS, 0.0)
        assert (len(swim.members()), swim.next_deadline(), swim.receive_stream(Ping(SequenceNumber(1), "a"), 0.0)) == (
            1,
            None,
            None,
        )
        swim.start(0.0)
        with pytest.raises(LocalProtocolError):
            swim.start(1.0)


def _members(bench: Bench) -> list[tuple[str, NodeStatus, int]]:
    return [(record.name, record.status, record.incarnation) for record in bench.swim.members()]


_NAMES = st.sampled_from(["", "a", "b", "c", "ö\udcff", "x" * 500])
_NUMBERS = st.sampled_from([0, 1, 2, 7, 2**31, 2**32 - 1])
_ADDRS = st.sampled_from([b"", addr_of("b"), addr_of("q"), bytes(16), bytes(10) + b"\xff\xff" + addr_of("b"), bytes(4)])
_PORTS = st.sampled_from([0, 1, PORT, 65535])
_VSNS = st.sampled_from([b"", VSN, bytes(6), bytes([5, 1, 0, 0, 0, 0])])
_MESSAGES = st.one_of(
    st.builds(Ping, _NUMBERS.map(SequenceNumber), _NAMES, _ADDRS, _PORTS, _NAMES),
    st.builds(Ack, _NUMBERS.map(SequenceNumber), st.none() | st.binary(max_size=9)),
    st.builds(Suspect, _NUMBERS.map(Incarnation), _NAMES, _NAMES),
    st.builds(Dead, _NUMBERS.map(Incarnation), _NAMES, _NAMES),
    st.builds(Alive, _NUMBERS.map(Incarnation), _NAMES, _ADDRS, _PORTS, st.binary(max_size=9), _VSNS),
    st.builds(User, st.binary(max_size=9)),
)


class MalformedInputTests(SynchronousTestCase):
    @given(st.binary(max_size=300))
    def test_any_bytes_leave_the_members_unchanged(self, data: bytes) -> None:
        bench = Bench("bc")
        before = _members(bench)
        bench.swim.receive_datagram(data, UNKNOWN_ADDRESS, 1.0)
        assert _members(bench) == before

    @pytest.mark.slow
    @given(st.lists(_MESSAGES, max_size=12), st.integers(0, 3))
    def test_arbitrary_messages_do_not_crash_the_node(
        self, messages: list[Ping | Ack | Alive | User], seed: int
    ) -> None:
        bench = Bench("bc")
        for message in messages:
            bench.swim.receive_datagram(encode_message(message), UNKNOWN_ADDRESS, bench.now)
            bench.wait(seed / 2)
        bench.wait(3.0)
        assert bench.swim.local.status is NodeStatus.ALIVE
        assert bench.swim.join(address_of("b"), bench.now) > 0
        assert isinstance(decode_stream(bench.swim.streams_to_open()[-1].data), PushPull)

    @given(st.binary(max_size=80), st.integers(0, 200))
    def test_the_intact_prefix_of_a_damaged_packet_is_processed(self, noise: bytes, at: int) -> None:
        bench = Bench("bc")
        data = encode_packet([encode_message(alive("d")), encode_message(User(bytes(90)))], compress=False, crc=False)
        bench.swim.receive_datagram(data[:at] + noise + data[at + len(noise) :], UNKNOWN_ADDRESS, 1.0)
        assert bench.events_of(MemberGone) == []

    def test_invalid_arguments_are_rejected(self) -> None:
        for name, addr, meta, port in [
            ("", bytes(4), b"", 1),
            ("a", bytes(3), b"", 1),
            ("a", bytes(4), bytes(513), 1),
            ("a", bytes(4), b"", 0),
        ]:
            with pytest.raises(LocalProtocolError):
                make_swim(name, addr, meta=meta, port=port)
