"""One `Serf` node: how it handles messages, what it gossips on, and the state in its push/pulls."""

import random

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConfigError, LocalProtocolError
from onevalue.common.membership.members import Status, UserEvent
from onevalue.common.types import Address
from onevalue.gossip.serf import events
from onevalue.gossip.serf.common import COUNTER_NAMES
from onevalue.gossip.serf.core import UNCOMPRESSED_COPIES_MAX, Serf
from onevalue.gossip.serf.events import JoinDone, UserEvents
from onevalue.gossip.serf.lamport import LAMPORT_TIME_MAX, Clocks
from onevalue.gossip.swim.gossip import URGENT_ROUND_PAUSE_S, URGENT_ROUNDS
from onevalue.gossip.wire.memberlist_messages import Alive, PushPull, StreamMessage, User
from onevalue.gossip.wire.packets import decode_packet, encode_message, encode_packet
from onevalue.gossip.wire.serf_messages import (
    EventSlot,
    JoinIntent,
    LeaveIntent,
    Query,
    QueryResponse,
    Relay,
    SerfMessage,
    SerfState,
    UserEventMessage,
    decode_serf,
    encode_serf,
)
from onevalue.gossip.wire.streams import encode_stream
from tests.support.gossip.serf_net import deliver, emitted, make_serf, member, receive_alive, time_of
from tests.support.gossip.swim_net import PORT, decode_stream
from tests.support.seeds import given

PEER: Address = ("10.0.0.2", PORT)


def _started(**options: object) -> Serf:
    serf = make_serf(1, **options)
    serf.start(0.0)
    receive_alive(serf, "n2", 2)
    emitted(serf)
    return serf


def _gossiped(serf: Serf) -> list[bytes]:
    return serf.broadcasts(3, 1300)


def _event(ltime: int, name: str = "deploy", payload: bytes = b"p") -> UserEventMessage:
    return UserEventMessage(time_of(ltime), name, payload)


def _query(ltime: int = 5, query_id: int = 7, flags: int = 0) -> Query:
    return Query(
        time_of(ltime), query_id, b"\x0a\x00\x00\x02", PORT, "n2", (b"\x00\x91\xa1x",), flags, 0, 10**9, "uptime", b""
    )


def _state(**fields: object) -> bytes:
    values: dict[str, object] = {
        "ltime": time_of(1),
        "status_ltimes": {},
        "left_members": (),
        "event_ltime": time_of(1),
        "events": (),
        "query_ltime": time_of(1),
    }
    return encode_serf(SerfState(**{**values, **fields}))


def _exchange(serf: Serf, state: bytes, now: float = 1.0) -> SerfState:
    message = decode_stream(serf.receive_stream(_push_pull(state), now))
    assert isinstance(message, PushPull)
    assert isinstance(message.user_state, SerfState)
    return message.user_state


def _push_pull(state: bytes) -> StreamMessage:
    return decode_stream(encode_stream(PushPull(join=False, nodes=(), user_state=state), compress=False))


class StartTests(SynchronousTestCase):
    def test_a_node_that_starts_is_an_alive_member_with_its_tags(self) -> None:
        serf = make_serf(1, tags={"role": "db"})
        serf.start(0.0)
        (own,) = serf.members()
        assert (own.name, own.status, own.tags, own.gossip_address) == (
            "n1",
            Status.ALIVE,
            {"role": "db"},
            ("10.0.0.1", PORT),
        )
        assert [type(event) for event in emitted(serf)] == [events.MemberJoin]

    def test_tags_that_are_too_long_are_refused_and_nothing_changes(self) -> None:
        too_long = {"a": "x" * 300, "b": "y" * 300}
        with pytest.raises(ConfigError):
            make_serf(1, tags=too_long)
        serf = _started()
        with pytest.raises(ConfigError):
            serf.update_tags(too_long, 1.0)
        assert serf.members()[0].tags == {"index": "1"}

    def test_new_tags_are_visible_and_gossiped(self) -> None:
        serf = _started()
        serf.update_tags({"role": "web"}, 1.0)
        assert serf.members()[0].tags == {"role": "web"}
        assert [type(event) for event in emitted(serf)] == [events.MemberUpdate]
        serf.handle_timer(2.0)
        sent = [message for data, _ in serf.datagrams_to_send() for message in decode_packet(data).messages]
        assert any(isinstance(message, Alive) and message.incarnation == 2 for message in sent)

    def test_clocks_resume_from_their_saved_times(self) -> None:
        serf = _started(clocks=Clocks(time_of(10), time_of(20), time_of(30)))
        assert serf.clocks == Clocks(time_of(10), time_of(20), time_of(30))
        deliver(serf, _event(19))
        assert emitted(serf) == []
        deliver(serf, _event(20))
        assert len(emitted(serf)) == 1

    def test_a_backward_clock_step_repeats_nothing(self) -> None:
        serf = _started()
        serf.handle_timer(50.0)
        deadline = serf.next_deadline()
        serf.handle_timer(10.0)
        assert serf.next_deadline() == deadline


class IntentTests(SynchronousTestCase):
    def test_a_new_intent_is_applied_and_forwarded_unchanged_once(self) -> None:
        table: list[tuple[LeaveIntent | JoinIntent, Status]] = [
            (LeaveIntent(time_of(5), "n2"), Status.LEAVING),
            (JoinIntent(time_of(6), "n2"), Status.ALIVE),
        ]
        for intent, status in table:
            serf = _started()
            raw = encode_serf(intent) + b"and more"
            for _ in range(2):
                deliver(serf, raw)
            known = member(serf, "n2")
            assert known is not None
            assert (known.status, known.status_ltime) == (status, intent.ltime)
            assert serf.clocks.member == intent.ltime + 1
            assert _gossiped(serf) == [raw]

    def test_an_intent_about_an_unknown_member_is_kept_and_forwarded(self) -> None:
        serf = _started()
        raw = deliver(serf, LeaveIntent(time_of(5), "n3"))
        assert _gossiped(serf) == [raw]
        receive_alive(serf, "n3", 3)
        known = member(serf, "n3")
        assert known is not None
        assert known.status is Status.LEAVING

    def test_a_leave_intent_about_this_node_is_refuted_and_not_forwarded(self) -> None:
        serf = _started()
        deliver(serf, LeaveIntent(time_of(5), "n1"))
        assert _gossiped(serf) == [encode_serf(JoinIntent(time_of(6), "n1"))]
        own = member(serf, "n1")
        assert own is not None
        assert (own.status, own.status_ltime) == (Status.ALIVE, 6)

    def test_forcing_this_node_to_leave_is_an_error(self) -> None:
        serf = _started()
        with pytest.raises(LocalProtocolError, match="n1"):
            serf.force_leave("n1", prune=False, now=1.0)
        assert serf.clocks.member == 1


class EventTests(SynchronousTestCase):
    def test_a_new_event_is_delivered_and_forwarded_unchanged_once(self) -> None:
        serf = _started()
        raw = encode_serf(_event(5)) + b"and more"
        for _ in range(2):
            deliver(serf, raw)
        assert emitted(serf) == [UserEvents((UserEvent("deploy", b"p", raw, relay_wanted=False, ltime=5),))]
        assert _gossiped(serf) == [raw]
        assert serf.counters["serf_user_events"] == serf.counters["serf_user_events_old"] == 1

    def test_an_event_whose_name_is_held_is_delivered_and_not_forwarded(self) -> None:
        serf = _started(held_events=["onevalue"])
        raw = deliver(serf, _event(5, "onevalue"))
        assert emitted(serf) == [UserEvents((UserEvent("onevalue", b"p", raw, relay_wanted=True, ltime=5),))]
        assert _gossiped(serf) == []

    def test_a_local_event_is_gossiped_and_not_delivered(self) -> None:
        serf = _started()
        raw = serf.user_event("deploy", b"p", coalesce=True, now=1.0)
        assert _gossiped(serf) == [raw]
        deliver(serf, raw, 2.0)
        assert emitted(serf) == []

    def test_an_event_in_a_slot_is_sent_directly_and_gossiped_from_the_slot(self) -> None:
        serf = _started()
        serf.user_event("onevalue", b"1", coalesce=False, is_urgent=True, now=1.0)
        serf.datagrams_to_send()
        raw = serf.user_event("onevalue", b"2", coalesce=False, is_urgent=True, direct=[PEER], now=1.0)
        [(data, address)] = serf.datagrams_to_send()
        assert address == PEER
        assert decode_packet(data).messages == [User(raw)]
        assert _gossiped(serf) == []
        assert serf.urgent_broadcasts(3, 1300) == [raw]

    def test_only_many_direct_copies_are_compressed(self) -> None:
        for count, is_compressed in ((UNCOMPRESSED_COPIES_MAX, False), (UNCOMPRESSED_COPIES_MAX + 1, True)):
            serf = _started()
            serf.datagrams_to_send()
            raw = serf.user_event("onevalue", b"1" * 300, coalesce=False, direct=[PEER] * count, now=1.0)
            data, _ = serf.datagrams_to_send()[0]
            assert (len(data) < len(raw)) is is_compressed

    def test_a_relayed_event_enters_the_slot_unchanged(self) -> None:
        serf = _started(held_events=["onevalue"])
        receive_alive(serf, "n2", 2)
        serf.datagrams_to_send()
        raw = deliver(serf, _event(5, "onevalue"))
        serf.relay_event(raw, direct=[PEER], now=1.0)
        (straight, to), *gossip = serf.datagrams_to_send()
        assert (decode_packet(straight).messages, to) == ([User(raw)], PEER)
        assert [address for _, address in gossip] == [("10.0.0.2", PORT)] * URGENT_ROUNDS
        assert all(decode_packet(data).messages[0] == User(raw) for data, _ in gossip)
        assert serf.urgent_broadcasts(3, 1300) == [raw]

    def test_a_flood_of_remote_events_causes_bounded_gossip(self) -> None:
        serf = _started(held_events=["onevalue"])
        receive_alive(serf, "n2", 2)
        rounds = 0.0
        for number in range(100):
            now = 1.0 + number / 1000
            serf.datagrams_to_send()
            serf.relay_event(deliver(serf, _event(5 + number, "onevalue"), now), now=now)
            rounds += len(serf.datagrams_to_send()) / URGENT_ROUNDS
        assert rounds == 0.1 / URGENT_ROUND_PAUSE_S


class QueryTests(SynchronousTestCase):
    def test_a_new_query_is_forwarded_unchanged_once_whatever_its_filters(self) -> None:
        serf = _started()
        raws = [deliver(serf, _query()), deliver(serf, _query()), deliver(serf, _query(query_id=8))]
        assert sorted(_gossiped(serf)) == sorted(raws[1:])
        assert serf.clocks.query == 6

    def test_a_no_broadcast_query_is_not_forwarded(self) -> None:
        for flags, sent in [(0, 1), (1, 1), (2, 0), (3, 0)]:
            serf = _started()
            deliver(serf, _query(flags=flags))
            assert len(_gossiped(serf)) == sent, flags

    def test_a_query_that_is_too_old_is_dropped(self) -> None:
        serf = _started()
        deliver(serf, _query(ltime=1000, flags=2))
        deliver(serf, _query(ltime=400))
        assert _gossiped(serf) == []

    def test_a_query_response_is_relayed_to_its_destination(self) -> None:
        serf = _started()
        serf.datagrams_to_send()
        inner = encode_serf(QueryResponse(time_of(5), 7, "n3", 0, b"up"))
        deliver(serf, Relay(b"\x0a\x00\x00\x09", 7000, "n9", inner))
        ((data, address),) = serf.datagrams_to_send()
        assert address == ("10.0.0.9", 7000)
        assert decode_packet(data).messages == [User(inner)]
        assert serf.counters["serf_relayed"] == 1

    def test_nothing_else_is_relayed(self) -> None:
        serf = _started()
        serf.datagrams_to_send()
        inner = encode_serf(QueryResponse(time_of(5), 7, "n3", 0, b"up"))
        for port, body in [(0, inner), (7000, encode_serf(_event(3))), (7000, b"junk")]:
            deliver(serf, Relay(b"\x0a\x00\x00\x09", port, "n9", body))
        assert serf.datagrams_to_send() == []
        assert (serf.counters["serf_malformed"], serf.counters["serf_relayed"]) == (3, 0)


class PushPullTests(SynchronousTestCase):
    def test_the_local_state_has_clocks_members_and_events(self) -> None:
        serf = _started()
        deliver(serf, JoinIntent(time_of(5), "n2"))
        deliver(serf, _event(8))
        deliver(serf, _query(ltime=3))
        response = _exchange(serf, _state(ltime=time_of(100)))
        assert (response.ltime, response.event_ltime, response.query_ltime) == (6, 9, 4)
        assert response.status_ltimes == {"n1": 0, "n2": 5}
        assert response.left_members == ()
        assert len(response.events) == 512
        assert response.events[8] == EventSlot(time_of(8), (("deploy", b"p"),))

    def test_the_clocks_are_not_behind_the_peers(self) -> None:
        """Ignore a time of 0."""
        serf = _started()
        _exchange(serf, _state(ltime=time_of(100), event_ltime=time_of(0), query_ltime=time_of(7)))
        assert serf.clocks == Clocks(time_of(100), time_of(1), time_of(7))

    def test_members_that_left_at_the_peer_are_marked_leaving_or_left_and_others_adopt_its_times(self) -> None:
        serf = _started()
        receive_alive(serf, "n3", 3)
        _exchange(serf, _state(status_ltimes={"n2": time_of(5), "n3": time_of(6)}, left_members=("n2",)))
        times = {each.name: (each.status, each.status_ltime) for each in serf.members()}
        assert times["n2"] == (Status.LEAVING, 6)
        assert times["n3"] == (Status.ALIVE, 6)
        (raw,) = _gossiped(serf)
        assert decode_serf(raw) == LeaveIntent(time_of(6), "n2")

    def test_a_node_refutes_a_peer_that_thinks_it_has_left(self) -> None:
        serf = _started()
        _exchange(serf, _state(ltime=time_of(9), status_ltimes={"n1": time_of(8)}, left_members=("n1",)))
        (raw,) = _gossiped(serf)
        assert decode_serf(raw) == JoinIntent(time_of(10), "n1")

    def test_the_new_events_of_a_push_pull_are_one_batch_oldest_first(self) -> None:
        serf = _started(held_events=["onevalue"])
        deliver(serf, _event(3, "known"))
        emitted(serf)
        _gossiped(serf)
        slots = (
            EventSlot(time_of(9), (("onevalue", b"9"),)),
            None,
            EventSlot(time_of(3), (("known", b"p"), ("deploy", b"3"))),
        )
        _exchange(serf, _state(events=slots, event_ltime=time_of(10)))
        (event,) = emitted(serf)
        assert isinstance(event, UserEvents)
        assert [(each.name, each.payload, each.relay_wanted) for each in event.events] == [
            ("deploy", b"3", False),
            ("onevalue", b"9", False),
        ]

    def test_a_malformed_state_is_counted_and_changes_nothing(self) -> None:
        beyond = time_of(LAMPORT_TIME_MAX + 1)
        junk = [
            encode_serf(JoinIntent(time_of(50), "n2")),
            b"\x02junk",
            _state(ltime=beyond, event_ltime=time_of(50)),
            _state(status_ltimes={"n2": beyond}, ltime=time_of(50)),
            _state(events=(EventSlot(beyond, (("a", b""),)),), ltime=time_of(50)),
        ]
        serf = _started()
        before = (serf.clocks, serf.members())
        for state in junk:
            _exchange(serf, state)
        assert (serf.clocks, serf.members()) == before
        assert serf.counters["serf_malformed"] == len(junk)


class JoinTests(SynchronousTestCase):
    def test_a_join_without_a_response_ends_with_a_reason_and_no_intent(self) -> None:
        serf = make_serf(1)
        serf.start(0.0)
        emitted(serf)
        request_id = serf.join(PEER, 0.0)
        serf.stream_failed(request_id, "connection refused", 1.0)
        (done,) = emitted(serf)
        assert isinstance(done, JoinDone)
        assert done.request_id == request_id
        assert "refused" in (done.error or "")
        assert _gossiped(serf) == []

    def test_a_successful_join_sends_one_join_intent_above_the_peers_time(self) -> None:
        serf, peer = make_serf(1), make_serf(2, clocks=Clocks(time_of(40), time_of(1), time_of(1)))
        for each in (serf, peer):
            each.start(0.0)
        request_id = serf.join(PEER, 0.0)
        (request,) = serf.streams_to_open()
        reply = peer.receive_stream(decode_stream(request.data), 0.1)
        assert reply is not None
        serf.stream_completed(request_id, decode_stream(reply), 0.2)
        assert JoinDone(request_id, None) in emitted(serf)
        assert [decode_serf(raw) for raw in _gossiped(serf)] == [JoinIntent(time_of(40), "n1")]
        own = member(serf, "n1")
        assert own is not None
        assert own.status_ltime == 40


class MalformedInputTests(SynchronousTestCase):
    def test_the_status_shows_the_counters_of_each_layer(self) -> None:
        serf = _started()
        raw = encode_serf(_query()).replace(b"\x91\xa4\x00\x91\xa1x", b"\x91\xa0")
        serf.receive_datagram(encode_packet([encode_message(User(raw))], compress=False, crc=False), PEER, 1.0)
        status = serf.status()
        assert status["counters"] == {name: serf.counters[name] for name in COUNTER_NAMES}
        assert serf.counters["serf_malformed"] == 1

    def test_a_message_with_a_time_out_of_range_is_counted_and_changes_nothing(self) -> None:
        beyond = LAMPORT_TIME_MAX + 1
        messages: list[SerfMessage] = [
            JoinIntent(time_of(beyond), "n2"),
            LeaveIntent(time_of(beyond), "n2"),
            _event(beyond),
            _query(beyond),
        ]
        serf = _started()
        before = (serf.clocks, serf.members())
        for message in messages:
            deliver(serf, message)
        assert (serf.clocks, serf.members()) == before
        assert serf.counters["serf_malformed"] == len(messages)
        assert emitted(serf) == []
        assert _gossiped(serf) == []

    @given(st.lists(st.binary(max_size=80), max_size=5), st.integers(0, 2**32))
    def test_arbitrary_user_messages_and_states_leave_the_members_unchanged(
        self, bodies: list[bytes], seed: int
    ) -> None:
        serf = _started()
        real = [encode_serf(_query()), encode_serf(_event(5)), encode_serf(JoinIntent(time_of(5), "n9")), _state()]
        damaged = [_damaged(raw, random.Random(seed)) for raw in real]
        before = [(each.name, each.status) for each in serf.members()]
        for body in [*bodies, *damaged]:
            serf.receive_datagram(encode_packet([encode_message(User(body))], compress=False, crc=False), PEER, 1.0)
            serf.receive_stream(_push_pull(body), 1.0)
        assert [(each.name, each.status) for each in serf.members()] == before


def _damaged(raw: bytes, rng: random.Random) -> bytes:
    data = bytearray(raw)
    data[rng.randrange(len(data))] = rng.randrange(256)
    return bytes(data)
