"""Which states are sent as value events, at which rate, and which events are relayed."""

import json
import math

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.membership.members import EVENT_NAME, Status, UserEvent
from onevalue.common.types import GENERATION_MAX
from onevalue.document.values import VALUE_MIN
from onevalue.gossip.serf.lamport import LAMPORT_TIME_MAX
from onevalue.gossip.settings import SerfSettings
from onevalue.gossip.wire.serf_messages import UserEventMessage, encode_serf
from onevalue.node.options.declarations import NAME_LENGTH_MAX
from onevalue.replication.admission import GENERATION_LEAP_MAX
from onevalue.replication.events.payloads import EVENT_SIZE_MAX, FullState, decode_event, encode_event
from onevalue.replication.events.rumours import DIRECT_COPIES_BURST, TokenBucket
from onevalue.replication.settings import ReplicationSettings
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.replication.node import Node, member, members, state
from tests.support.seeds import given
from tests.support.strategies import PROPERTY, states

SETTINGS = ReplicationSettings()
ALL_STRAIGHT = ReplicationSettings(direct_members_max=1000)


def event(one: State, *, relay_wanted: bool = True, name: str = EVENT_NAME) -> UserEvent:
    payload = encode_event(one)
    return UserEvent(name, payload, b"raw" + payload, relay_wanted)


def decode_state(payload: bytes) -> State:
    decoded = decode_event(payload)
    assert isinstance(decoded, FullState)
    return decoded.state


class EventTests(SynchronousTestCase):
    @PROPERTY
    @given(states)
    def test_a_round_trip_keeps_all_fields(self, one: State) -> None:
        announced = decode_event(encode_event(one))
        assert isinstance(announced, FullState)
        assert announced.state.to_json() == one.to_json()

    @PROPERTY
    @given(st.binary(max_size=64))
    def test_arbitrary_bytes_parse_or_are_refused(self, payload: bytes) -> None:
        try:
            decode_event(payload)
        except RemoteProtocolError:
            return

    def test_an_event_with_a_value_is_always_a_full_state(self) -> None:
        fields = {**state(7, 70).to_json(), "tag": state(7, 70).tag}
        assert decode_state(json.dumps(fields).encode()) == state(7, 70)

    def test_a_payload_that_is_too_long_is_refused(self) -> None:
        payload = encode_event(state(1))
        padded = payload.ljust(EVENT_SIZE_MAX)
        assert decode_state(padded) == state(1)
        with pytest.raises(RemoteProtocolError, match="at most 512 bytes"):
            decode_event(padded + b" ")

    def test_the_longest_own_event_fits(self) -> None:
        largest = State(GENERATION_MAX, VALUE_MIN, '"' * NAME_LENGTH_MAX, 1234567890.1234567)
        payload = encode_event(largest)
        message = encode_serf(UserEventMessage(LAMPORT_TIME_MAX, EVENT_NAME, payload))
        assert decode_state(payload) == largest
        assert len(message) <= SerfSettings().user_event_size_max

    def test_a_malformed_event_is_counted_and_changes_nothing(self) -> None:
        node = Node()
        node.set_peers(member("b"))
        bad = UserEvent(EVENT_NAME, b"{", b"raw", relay_wanted=True)
        node.replicator.receive_events([bad], node.now)
        assert (node.store.current, node.rumours) == (state(0, 42), [])
        node.replicator.receive_events([bad, event(state(1, 1), relay_wanted=False)], node.now)
        assert node.store.current == state(1, 1)
        assert node.replicator.counters["events_malformed"] == 2

    def test_events_of_a_push_pull_are_validated_individually(self) -> None:
        node = Node()
        bad = [
            event(state(9, 9), name="deploy"),
            UserEvent(EVENT_NAME, b"{", b"raw", relay_wanted=False),
            event(state(2**40, 5)),
        ]
        for odd in bad:
            held = node.store.current.generation
            node.replicator.receive_events([odd, event(state(held + 1, 1))], node.now)
            assert node.store.current == state(held + 1, 1)
        assert (node.replicator.counters["events_malformed"], node.replicator.counters["states_refused"]) == (1, 1)

    def test_events_of_other_names_are_ignored(self) -> None:
        node = Node()
        node.replicator.receive_events([event(state(1, 1), name="deploy")], node.now)
        node.turn()
        assert (node.store.current, node.rumours) == (state(0, 42), [])
        assert not any(node.replicator.counters.values())


class OwnEventTests(SynchronousTestCase):
    def test_a_write_is_sent_to_all_members_immediately(self) -> None:
        node = Node()
        node.set_peers(member("b"), member("c"))
        node.write(7)
        assert node.wakes
        node.turn()
        [(at, rumour)] = node.rumours
        assert at == node.now
        assert rumour.payload is not None
        assert rumour.raw is None
        announced = decode_event(rumour.payload)
        assert isinstance(announced, FullState)
        assert announced.state.to_json() == node.store.current.to_json()
        assert sorted(one.name for one in rumour.direct) == ["b", "c"]

    def test_a_single_node_still_queues_the_event(self) -> None:
        node = Node()
        node.write(7)
        node.turn()
        assert [(rumour.payload is not None, rumour.direct) for _, rumour in node.rumours] == [(True, ())]

    def test_1000_writes_per_second_are_limited_to_burst_plus_rate_events(self) -> None:
        node = Node()
        node.set_peers(member("b"))
        begun = node.now
        for value in range(1000):
            node.write(value)
            node.turn()
            node.run(0.001)
        node.run(1.0)
        sent = [(at, decode_state(rumour.payload)) for at, rumour in node.rumours if rumour.payload]
        in_time = [one for at, one in sent if at <= begun + 1.0]
        assert SETTINGS.events_burst < len(in_time) <= SETTINGS.events_burst + SETTINGS.events_per_s
        assert sent[-1][1] == node.store.current == state(1000, 999)
        assert node.replicator.counters["events_sent"] == len(sent)
        assert node.replicator.next_deadline() is None

    def test_a_superseded_local_state_makes_no_event(self) -> None:
        node = Node()
        node.set_peers(member("b"))
        node.write(7)
        node.replicator.receive_events([event(state(1, 8), relay_wanted=False)], node.now)
        node.turn()
        assert node.rumours == []

    def test_superseded_while_rate_limited(self) -> None:
        node = Node()
        node.set_peers(member("b"))
        for value in range(SETTINGS.events_burst + 1):
            node.write(value)
            node.turn()
        assert len(node.rumours) == SETTINGS.events_burst
        assert node.replicator.next_deadline() is not None
        node.replicator.receive_events([event(state(100, 1), relay_wanted=False)], node.now)
        node.run(5.0)
        assert len(node.rumours) == SETTINGS.events_burst
        assert node.replicator.next_deadline() is None

    def test_a_learnt_state_makes_no_own_event(self) -> None:
        node = Node()
        node.set_peers(member("b"))
        node.replicator.receive_original(state(1, 1), node.now)
        node.respond("b", state(2, 2))
        node.replicator.receive_events([event(state(3, 3), relay_wanted=False)], node.now)
        node.run(5.0)
        assert (node.store.current, node.rumours) == (state(3, 3), [])


class RelayTests(SynchronousTestCase):
    def test_a_new_event_is_merged_and_relayed(self) -> None:
        node = Node()
        node.set_peers(member("b"), member("c"))
        one = event(State(state(1).generation, 1, "b", 5.0))
        node.replicator.receive_events([one], node.now)
        node.turn()
        assert [(r.payload, r.raw, r.direct) for _, r in node.rumours] == [(None, one.raw, ())]
        assert node.store.current == state(1, 1)
        assert node.sources == [Source.EVENT]

    def test_a_known_state_is_relayed(self) -> None:
        node = Node()
        node.replicator.receive_original(state(1, 1), node.now)
        node.replicator.receive_events([event(state(1, 1))], node.now)
        node.turn()
        assert len(node.rumours) == 1

    def test_a_superseded_event_is_dropped(self) -> None:
        node = Node(initial=state(3, 30))
        for old in (state(2, 99), state(3, 29)):
            node.replicator.receive_events([event(old)], node.now)
            node.turn()
        assert (node.rumours, node.store.current) == ([], state(3, 30))

    def test_of_two_events_in_one_turn_the_newer_is_relayed(self) -> None:
        for order in ((state(1, 1), state(2, 2)), (state(2, 2), state(1, 1))):
            node = Node()
            for one in order:
                node.replicator.receive_events([event(one)], node.now)
            node.turn()
            assert [rumour.raw for _, rumour in node.rumours] == [event(state(2, 2)).raw]

    def test_a_refused_event_is_not_relayed(self) -> None:
        node = Node()
        node.replicator.receive_events([event(state(GENERATION_LEAP_MAX + 1))], node.now)
        node.turn()
        assert (node.store.current, node.rumours) == (state(0, 42), [])
        assert node.replicator.counters["states_refused"] == 1

    def test_only_the_maximum_of_a_push_pull_is_merged_and_none_is_relayed(self) -> None:
        node = Node()
        seen = [state(2, 2), state(5, 50), state(5, 49), state(GENERATION_LEAP_MAX * 2), state(1, 1)]
        node.replicator.receive_events([event(one, relay_wanted=False) for one in seen], node.now)
        node.turn()
        assert (node.store.current, node.sources, node.rumours) == (state(5, 50), [Source.EVENT], [])


class CopyTests(SynchronousTestCase):
    def test_copies_are_bounded_and_reach_each_member_once(self) -> None:
        node = Node(settings=ALL_STRAIGHT)
        others = members(1000)
        node.set_peers(*others)
        node.write(7)
        node.turn()
        assert len(node.rumours[0][1].direct) == DIRECT_COPIES_BURST
        node.run(2.0)
        sent = [(at, len(rumour.direct)) for at, rumour in node.rumours]
        for index, (begun, _) in enumerate(sent):
            for end in range(index, len(sent), 50):
                copies = sum(count for _, count in sent[index : end + 1])
                bound = DIRECT_COPIES_BURST + SETTINGS.direct_copies_per_s * (sent[end][0] - begun)
                assert copies <= bound + 1
        assert [rumour.payload is not None for _, rumour in node.rumours].count(True) == 1
        reached = [one.name for _, rumour in node.rumours for one in rumour.direct]
        assert sorted(reached) == [one.name for one in others]
        assert sent[-1][0] - sent[0][0] < 1000 / SETTINGS.direct_copies_per_s
        assert len(sent) < 200, "a wake-up costs more than a copy: several leave together"
        assert node.replicator.next_deadline() is None

    def test_a_newer_event_ends_the_copies_of_the_one_before(self) -> None:
        first = []
        for seed in range(4):
            node = Node(seed=seed, settings=ALL_STRAIGHT)
            node.set_peers(*members(500))
            node.write(7)
            node.turn()
            first.append(node.rumours[0][1].direct[0].name)
            node.write(8)
            node.run(2.0)
            newer = [rumour for _, rumour in node.rumours[1:]]
            assert newer[0].payload is not None
            assert decode_state(newer[0].payload) == state(2, 8)
            assert sum(len(rumour.direct) for rumour in newer) == 500
        assert len(dict.fromkeys(first)) > 1, "always the same would be starved by many writes"

    def test_copies_continue_while_the_next_event_is_rate_limited(self) -> None:
        node = Node(settings=ALL_STRAIGHT)
        node.set_peers(*members(900))
        for value in range(SETTINGS.events_burst + 1):
            node.write(value)
            node.turn()
        copies = sum(len(rumour.direct) for _, rumour in node.rumours)
        node.run(0.1)
        more = sum(len(rumour.direct) for _, rumour in node.rumours) - copies
        assert 0.08 * SETTINGS.direct_copies_per_s < more <= 0.1 * SETTINGS.direct_copies_per_s + 1

    def test_departed_members_get_no_copy(self) -> None:
        node = Node()
        node.set_peers(
            member("alive"),
            member("failed", status=Status.FAILED),
            member("leaving", status=Status.LEAVING),
            member("left", status=Status.LEFT),
            member("plain", None),
        )
        node.write(7)
        node.turn()
        assert sorted(one.name for one in node.rumours[0][1].direct) == ["alive", "leaving", "plain"]


class BucketTests(SynchronousTestCase):
    @PROPERTY
    @given(
        st.floats(0.5, 5000.0),
        st.integers(1, 100),
        st.lists(st.tuples(st.floats(-2.0, 2.0), st.integers(0, 300)), min_size=1, max_size=30),
    )
    def test_tokens_never_exceed_burst_plus_rate(
        self, rate: float, burst: int, course: list[tuple[float, int]]
    ) -> None:
        bucket, now, elapsed, taken = TokenBucket(rate, burst), 1.7e9, 0.0, 0
        for step, most in course:
            now += step
            elapsed += max(0.0, step)
            got = bucket.take(most, now)
            assert 0 <= got <= most
            taken += got
            assert taken <= burst + rate * elapsed + 0.01

    @PROPERTY
    @given(st.floats(0.5, 5000.0), st.integers(1, 100), st.floats(0.0, 3.0))
    def test_an_empty_bucket_refills(self, rate: float, burst: int, later: float) -> None:
        bucket, now = TokenBucket(rate, burst), 1.7e9
        bucket.take(burst, now)
        now += later / rate
        bucket.take(burst, now)
        for _ in range(3):
            at = bucket.next_token()
            assert now < at < now + 1.0 / rate + 0.02
            now = at
            if bucket.take(1, now):
                return
        raise AssertionError("no token came")

    def test_an_idle_bucket_refills_to_one_burst(self) -> None:
        bucket, now = TokenBucket(5.0, 5), 1.7e9
        for _ in range(3):
            assert bucket.take(1000, now) == 5
            now += 3600.0

    def test_the_rate_is_reached(self) -> None:
        for rate, burst in ((0.5, 1), (3.0, 1), (5.0, 5), (2000.0, 100)):
            bucket, now, taken = TokenBucket(rate, burst), 1.7e9, 0
            begun = now
            while now < begun + 60.0:
                taken += bucket.take(1000, now)
                now = bucket.next_token()
            assert math.isclose(taken, burst + 60.0 * rate, rel_tol=0.001, abs_tol=1.0)
