"""Test large values: they are announced by tag, and fetched from the members that hold them."""

from itertools import pairwise

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import EVENT_NAME, Member, UserEvent
from onevalue.common.types import Generation
from onevalue.replication.anti_entropy.fetching import (
    ATTEMPTS_MAX,
    GIVE_UP_S,
    HOLDERS_MAX,
    PAUSE_S,
    SPACING_S,
    UNJITTERED_MEMBERS_MAX,
    WAIT_MAX_S,
    Missed,
)
from onevalue.replication.delta_bases import DeltaBase
from onevalue.replication.events.payloads import OWN_EVENT_SIZE_MAX, Announced, FullState, decode_event, encode_event
from onevalue.replication.sync_messages import (
    STATE_SENT_SIZE_MAX,
    SyncMessage,
    decode_sync_message,
    encode_sync_message,
)
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.replication.node import Node, member, members, state
from tests.support.store.writes import EMPTY, write

LARGE = "x" * (STATE_SENT_SIZE_MAX + 1)


def large(generation: int, origin: str = "b") -> State:
    return State(Generation(generation), LARGE, origin, 5.0)


def node_with(*others: Member, initial: State | None = None) -> Node:
    node = Node(initial=initial)
    node.set_peers(*others)
    for name in list(node.under_way):
        node.respond(name, None if name == "old" else state(0, 42))
    node.asked.clear()
    return node


def announcement(held: State, *, relay_wanted: bool = True) -> UserEvent:
    return UserEvent(EVENT_NAME, encode_event(held), b"raw", relay_wanted)


def without_known_base(held: State) -> UserEvent:
    return UserEvent(EVENT_NAME, encode_event(held, basis=DeltaBase("unknown", "")), b"raw", relay_wanted=True)


class EventTests(SynchronousTestCase):
    def test_a_small_value_is_inlined_and_a_large_one_announced(self) -> None:
        for size in (1, OWN_EVENT_SIZE_MAX - 80, OWN_EVENT_SIZE_MAX, 60_000):
            held = State(Generation(7), "x" * size, "b", 5.0)
            payload = encode_event(held)
            decoded = decode_event(payload)
            assert len(payload) <= OWN_EVENT_SIZE_MAX
            if isinstance(decoded, FullState):
                assert decoded.state == held
            else:
                assert decoded == Announced(held.tag, held.generation, "b")
        assert isinstance(decode_event(encode_event(large(1))), Announced)
        assert isinstance(decode_event(encode_event(State(Generation(7), "x" * 100))), FullState)

    def test_an_announced_state_is_fetched_from_its_origin(self) -> None:
        node = node_with(member("a"), member("b"), member("c"))
        node.replicator.receive_events([announcement(large(3))], node.now)
        node.turn()
        assert [rumour.raw for _, rumour in node.rumours] == [b"raw"]
        began = node.now
        node.run(4 * SPACING_S)
        assert [name for _, name in node.asked] == ["b"]
        assert node.asked[0][0] - began <= 4 * SPACING_S
        node.respond("b", large(3))
        assert (node.store.current, node.sources) == (large(3), [Source.EVENT])
        assert node.replicator.next_deadline() is None

    def test_a_known_or_older_state_is_neither_fetched_nor_relayed(self) -> None:
        node = node_with(member("b"), initial=large(3))
        for held in (large(3), large(2), State(Generation(2**40), LARGE, "b")):
            node.replicator.receive_events([announcement(held)], node.now)
        node.run(1.0)
        assert node.rumours == []
        assert node.replicator.counters["fetches"] == 0

    def test_others_are_queried_if_the_origin_is_unresponsive(self) -> None:
        node = node_with(*members(5), member("b"))
        node.replicator.receive_events([announcement(large(3))], node.now)
        node.run(WAIT_MAX_S)
        node.fail("b")
        for _ in range(3):
            node.run(PAUSE_S)
            [name] = node.under_way
            assert name != "b" or len(node.asked) > 1
            node.respond(name, state(0, 42))
        node.run(PAUSE_S)
        [name] = node.under_way
        node.respond(name, large(3))
        assert node.store.current == large(3)
        times = [at for at, _ in node.asked]
        assert all(later - earlier >= PAUSE_S for earlier, later in pairwise(times))

    def test_a_fetch_tries_a_bounded_number_of_members(self) -> None:
        node = node_with(*members(5))
        node.replicator.receive_events([announcement(large(3, "gone"))], node.now)
        for _ in range(2 * ATTEMPTS_MAX):
            node.run(WAIT_MAX_S)
            for name in list(node.under_way):
                node.fail(name)
        assert len(node.asked) == ATTEMPTS_MAX
        assert node.replicator.next_deadline() is None

    def test_a_missed_state_is_reported_until_it_or_a_newer_one_arrives(self) -> None:
        node = node_with(member("b"), member("c"))
        assert node.replicator.missed is None
        first = node.now
        node.replicator.receive_events([announcement(large(3))], node.now)
        node.now += 100.0
        node.replicator.receive_events([announcement(large(4, "c"))], node.now)
        assert node.replicator.missed == Missed(Generation(4), "c", first)
        node.store.merge(large(3), Source.ANTI_ENTROPY)
        assert node.replicator.missed is not None
        node.store.merge(large(4, "c"), Source.ANTI_ENTROPY)
        assert node.replicator.missed is None
        node.replicator.receive_events([announcement(large(2))], node.now)
        assert node.replicator.missed is None

    def test_an_unavailable_state_is_ignored_temporarily(self) -> None:
        node = node_with(*members(5))
        for _ in range(4):
            node.replicator.receive_events([announcement(large(3, "gone"))], node.now)
            for _ in range(ATTEMPTS_MAX + 2):
                node.run(PAUSE_S)
                for name in list(node.under_way):
                    node.respond(name, state(0, 42))
        assert len(node.asked) == ATTEMPTS_MAX
        node.run(GIVE_UP_S)
        node.replicator.receive_events([announcement(large(3, "gone"))], node.now)
        node.run(WAIT_MAX_S)
        assert len(node.asked) > ATTEMPTS_MAX

    def test_a_different_state_is_still_fetched_at_once(self) -> None:
        node = node_with(*members(5), member("b"))
        node.replicator.receive_events([announcement(large(3, "gone"))], node.now)
        for _ in range(ATTEMPTS_MAX + 2):
            node.run(WAIT_MAX_S)
            for name in list(node.under_way):
                node.respond(name, state(0, 42))
        other = State(Generation(3), "z" * 2000, "b", 5.0)
        node.replicator.receive_events([announcement(other)], node.now)
        node.run(WAIT_MAX_S)
        assert list(node.under_way) == ["b"]
        assert node.replicator.counters["fetches"] == ATTEMPTS_MAX + 1

    def test_two_states_of_one_generation_are_both_relayed_and_fetched(self) -> None:
        """Compare their values, because their tags do not show which one wins."""
        node = node_with(member("a"), member("b"))
        one, two = large(3, "a"), State(Generation(3), "z" * 2000, "b", 5.0)
        for each, raw in ((one, b"one"), (two, b"two"), (one, b"one again")):
            node.replicator.receive_events(
                [UserEvent(EVENT_NAME, encode_event(each), raw, relay_wanted=True)], node.now
            )
            node.turn()
        assert [rumour.raw for _, rumour in node.rumours] == [b"one", b"two"]
        node.run(WAIT_MAX_S)
        node.respond("a", one)
        node.run(WAIT_MAX_S)
        node.respond("b", two)
        assert node.store.current == two

    def test_a_newer_announcement_replaces_the_pending_one(self) -> None:
        node = node_with(member("a"), member("b"))
        node.replicator.receive_events([announcement(large(3, "a"))], node.now)
        node.replicator.receive_events([announcement(large(4))], node.now)
        node.run(WAIT_MAX_S)
        assert list(node.under_way) == ["b"]
        node.respond("b", large(4))
        node.replicator.receive_events([announcement(large(5))], node.now)
        node.store.merge(large(6), Source.ANTI_ENTROPY)
        node.run(WAIT_MAX_S)
        assert not node.under_way

    def test_an_older_announcement_does_not_replace_the_pending_one(self) -> None:
        node = node_with(member("a"), member("b"))
        for held in (large(4), large(3, "a")):
            node.replicator.receive_events([announcement(held)], node.now)
            node.turn()
        assert len(node.rumours) == 1
        node.run(WAIT_MAX_S)
        assert list(node.under_way) == ["b"]
        node.respond("b", large(4))
        node.run(WAIT_MAX_S)
        assert node.under_way == {}

    def test_only_a_state_that_is_not_lower_cancels_the_fetch(self) -> None:
        for learned, wanted in (
            (state(1, 1), True),
            (state(3, 1), True),
            (large(3), False),
            (state(4, 1), False),
        ):
            node = node_with(member("b"), *members(UNJITTERED_MEMBERS_MAX))
            node.replicator.receive_events([announcement(large(3))], node.now)
            node.turn()
            node.store.merge(learned, Source.ANTI_ENTROPY)
            node.run(WAIT_MAX_S)
            assert (list(node.under_way) == ["b"]) is wanted, learned.tag

    def test_a_higher_generation_cancels_both_fetches_of_a_lower_one(self) -> None:
        node = node_with(member("a"), member("b"))
        for held in (large(3, "a"), State(Generation(3), "z" * 2000, "b", 5.0)):
            node.replicator.receive_events([announcement(held)], node.now)
        node.store.merge(state(4, 1), Source.ANTI_ENTROPY)
        assert node.replicator.next_deadline() is None
        node.run(WAIT_MAX_S)
        assert node.asked == []

    @pytest.mark.slow
    def test_fetches_are_jittered(self) -> None:
        for count in (10, 5000):
            longest = min(WAIT_MAX_S, SPACING_S * (count + 2))
            waits: list[float] = []
            for seed in range(20):
                node = Node(seed=seed)
                node.set_peers(member("b"), *members(count))
                node.respond("b", state(0, 42))
                node.replicator.receive_events([announcement(large(3))], node.now)
                node.turn()
                assert node.under_way == {}
                waits.append((node.replicator.next_deadline() or 0.0) - node.now)
            assert 0.0 <= min(waits) < longest / 2 < max(waits) <= longest

    def test_other_holders_are_queried_next(self) -> None:
        node = node_with(member("b"), *members(40))
        holders = ["b", "b", "m00007", "m00007", "m00003"]
        for name in holders:
            node.replicator.receive_sync_message(Node(name, initial=large(3)).replicator.sync_message(), node.now)
        asked: list[str] = []
        node.run(WAIT_MAX_S)
        for _ in range(3):
            asked += node.under_way
            node.fail(asked[-1])
            node.run(PAUSE_S)
        assert asked == ["b", "m00007", "m00003"]
        for each in members(40):
            node.replicator.receive_sync_message(Node(each.name, initial=large(4)).replicator.sync_message(), node.now)
        wanted = node.replicator._push.fetching._wanted
        assert wanted is not None
        assert wanted.holders == [each.name for each in members(HOLDERS_MAX)]

    def test_a_response_of_another_member_does_not_end_the_query(self) -> None:
        node = node_with(*members(5), member("b"))
        node.replicator.receive_events([announcement(large(3))], node.now)
        node.run(WAIT_MAX_S)
        assert list(node.under_way) == ["b"]
        for name in node.round():
            node.respond(name, state(0, 42))
        node.run(10 * PAUSE_S)
        assert list(node.under_way) == ["b"]
        assert node.replicator.counters["fetches"] == 1

    def test_an_equal_generation_is_fetched_once_and_compared(self) -> None:
        for ours, after in ((State(Generation(3), "a" * 2000), LARGE), (State(Generation(3), "z" * 2000), "z" * 2000)):
            node = node_with(member("b"), initial=ours)
            for _ in range(2):
                node.replicator.receive_events([announcement(large(3))], node.now)
                node.run(WAIT_MAX_S)
                for name in list(node.under_way):
                    node.respond(name, large(3))
            assert node.store.current.value == after
            assert len(node.asked) == 1


class ConcurrentWriteTests(SynchronousTestCase):
    """No concurrent write waits for anti-entropy, or for the pause that follows a failure."""

    def setUp(self) -> None:
        self.base = write(EMPTY, {"padding": LARGE}, "first")
        self.node = node_with(member("a"), member("b"), member("c"), initial=self.base)
        self.low = write(self.base, {"a": 1}, "a")
        self.high = write(write(self.base, {"b": 1}, "b"), {"b": 2}, "b")

    def announce(self, *states: State) -> None:
        """Receive one event after the other, before the first fetch begins."""
        for held in states:
            self.node.replicator.receive_events([announcement(held)], self.node.now)
        self.node.turn()
        self.node.run(4 * SPACING_S)

    def serve(self, held: State) -> None:
        request = encode_sync_message(self.node.replicator.request_for(self.node.under_way[held.origin]))
        response = Node(held.origin, initial=held).replicator.response_to(decode_sync_message(request), held)
        self.node.replicator.responded(self.node.under_way.pop(held.origin), response, self.node.now)
        self.node.turn()

    def assert_has_both(self) -> None:
        assert self.node.store.current.value == {"padding": LARGE, "a": 1, "b": 2}
        assert self.node.replicator.next_deadline() is None

    def test_a_write_of_a_lower_generation_is_fetched(self) -> None:
        self.node.store.merge(self.high, Source.EVENT)
        self.announce(self.low)
        self.serve(self.low)
        self.assert_has_both()

    def test_a_higher_generation_does_not_cancel_the_fetch_of_a_concurrent_write(self) -> None:
        self.announce(self.low, self.high)
        self.serve(self.high)
        self.serve(self.low)
        self.assert_has_both()

    def test_a_write_that_is_announced_during_a_fetch_is_fetched_next(self) -> None:
        self.announce(self.low)
        self.announce(self.high)
        self.serve(self.low)
        self.serve(self.high)
        self.assert_has_both()

    def test_a_write_that_arrives_with_a_later_one_is_not_fetched(self) -> None:
        later = write(self.low, {"b": 2}, "b")
        self.announce(self.low, later)
        self.serve(later)
        self.assert_has_both()
        assert not self.node.under_way

    def test_a_whole_state_that_sorts_lower_is_fetched_if_its_base_is_unknown(self) -> None:
        self.node.store.merge(self.high, Source.EVENT)
        self.node.replicator.receive_events([without_known_base(write(EMPTY, {"a": 1}, "a"))], self.node.now)
        self.node.run(4 * SPACING_S)
        assert list(self.node.under_way) == ["a"]

    def test_each_announced_write_of_a_batch_is_fetched(self) -> None:
        self.node.replicator.receive_events([announcement(self.low), announcement(self.high)], self.node.now)
        self.node.run(4 * SPACING_S)
        self.serve(self.high)
        self.serve(self.low)
        self.assert_has_both()

    def test_each_whole_state_of_a_batch_is_fetched(self) -> None:
        self.node.store.merge(self.high, Source.EVENT)
        writes = {name: write(EMPTY, {name: 1}, name) for name in "ac"}
        self.node.replicator.receive_events([without_known_base(held) for held in writes.values()], self.node.now)
        self.node.run(4 * SPACING_S)
        self.serve(writes["c"])
        assert list(self.node.under_way) == ["a"]

    def test_a_write_that_lost_at_its_origin_does_not_delay_the_next_fetch(self) -> None:
        self.announce(self.low, write(self.base, {"c": 1}, "c"))
        self.node.respond("a", write(self.base, {"a": 2}, "b"))
        assert list(self.node.under_way) == ["c"]

    def test_only_its_origin_is_queried_for_an_overtaken_write(self) -> None:
        self.node.store.merge(self.high, Source.EVENT)
        self.announce(self.low, write(self.base, {"gone": 1}, "gone"))
        self.node.fail("a")
        self.node.run(GIVE_UP_S)
        assert [name for _, name in self.node.asked] == ["a"]
        assert self.node.replicator.next_deadline() is None

    def test_a_busy_origin_is_queried_as_soon_as_it_is_idle(self) -> None:
        self.node.replicator.compare("a", b"another digest", 0.0)
        self.announce(self.low)
        self.node.respond("a", self.base)
        assert list(self.node.under_way) == ["a"]

    def test_others_are_queried_if_the_origin_stays_busy(self) -> None:
        self.node.replicator.compare("a", b"another digest", 0.0)
        self.announce(self.low)
        self.node.run(PAUSE_S)
        assert len(self.node.under_way) == 2


class SyncMessageTests(SynchronousTestCase):
    def test_a_large_value_is_sent_as_its_tag(self) -> None:
        message = Node(initial=large(3)).replicator.sync_message()
        announced = decode_sync_message(encode_sync_message(message))
        assert (announced.state, announced.tag, announced.generation) == (None, large(3).tag, 3)
        assert len(encode_sync_message(message)) < 120
        small = state(3, "x" * (STATE_SENT_SIZE_MAX - 2))
        assert decode_sync_message(encode_sync_message(Node(initial=small).replicator.sync_message())).state == small

    def test_a_lagging_node_gets_the_whole_state_in_the_response(self) -> None:
        node = Node(initial=large(3))
        for held, whole in (
            (state(2, 1), True),
            (large(2), True),
            (State(Generation(3), "z" * 2000), True),
            (large(3), False),
            (large(4), False),
        ):
            message = node.replicator.response_to(
                Node("b", initial=held).replicator.sync_message(), node.replicator.held
            )
            assert (message.state is not None) is whole, held.tag
            assert message.tag == large(3).tag

    def test_a_newer_tag_is_fetched_from_its_sender(self) -> None:
        node = node_with(member("a"), member("b"))
        outcome = node.replicator.receive_sync_message(Node("b", initial=large(3)).replicator.sync_message(), node.now)
        assert (outcome.changed, outcome.refused) == (False, None)
        node.run(WAIT_MAX_S)
        assert list(node.under_way) == ["b"]
        node.respond("b", large(3))
        assert (node.store.current, node.sources) == (large(3), [Source.NOTIFY])

    def test_an_announcement_too_far_ahead_is_refused(self) -> None:
        node = node_with(member("a"), member("b"))
        message = SyncMessage("b", learning=False, state=None, named=f"{2**40}-0123456789abcdef")
        outcome = node.replicator.receive_sync_message(message, node.now)
        assert outcome.refused is not None
        node.turn()
        assert sorted(node.under_way) == ["a", "b"]
        for name in list(node.under_way):
            node.respond(name, state(0, 42))
        node.run(WAIT_MAX_S)
        assert node.replicator.counters["fetches"] == 0

    def test_two_nodes_converge_on_a_large_value(self) -> None:
        for first in ("one", "two"):
            one, two = Node("one", initial=large(3)), Node("two", initial=State(Generation(3), "a" * 3000))
            requester, asked = (one, two) if first == "one" else (two, one)
            for node, other in ((one, "two"), (two, "one")):
                node.set_peers(member(other))
            requester.round()
            for _ in range(4):
                for this, that in ((requester, asked), (asked, requester)):
                    for name, exchange in list(this.under_way.items()):
                        message = decode_sync_message(encode_sync_message(this.replicator.request_for(exchange)))
                        that.replicator.receive_sync_message(message, that.now)
                        response = decode_sync_message(
                            encode_sync_message(that.replicator.response_to(message, that.replicator.held))
                        )
                        this.replicator.responded(this.under_way.pop(name), response, this.now)
                        this.run(WAIT_MAX_S)
                        that.run(WAIT_MAX_S)
            assert one.store.current == two.store.current == large(3), first


class SendingTests(SynchronousTestCase):
    def sent(self, node: Node, name: str) -> bool:
        message = node.replicator.request_for(node.under_way[name])
        assert message.tag == node.store.current.tag
        return message.state is not None

    def test_pushed_at_the_next_exchange_if_not_fetched(self) -> None:
        node = Node(initial=large(3))
        node.set_peers(member("b"))
        for whole, held in ((False, state(0, 42)), (True, large(3)), (False, large(3))):
            node.round()
            assert self.sent(node, "b") is whole
            node.respond("b", held)
            assert not node.under_way

    def test_pushed_at_once_if_this_node_is_unreachable(self) -> None:
        node = Node(initial=large(3))
        node.replicator.members_changed([member("b"), member("me", http="-")], node.now)
        node.turn()
        assert not self.sent(node, "b")
        node.respond("b", state(0, 42))
        assert self.sent(node, "b")
        node.respond("b", state(0, 42))
        assert not node.under_way

    def test_a_member_in_sync_is_not_called_again_at_once(self) -> None:
        for held in (large(3), large(4)):
            node = Node(initial=large(3))
            node.replicator.members_changed([member("b"), member("me", http="-")], node.now)
            node.turn()
            node.respond("b", held)
            assert not node.under_way, held.tag

    def test_a_fetched_state_is_not_pushed(self) -> None:
        node = node_with(member("b"), initial=large(3))
        node.round()
        node.respond("b", state(0, 42))
        node.replicator.response_to(Node("b", initial=state(0, 42)).replicator.sync_message(), node.replicator.held)
        node.round()
        assert not self.sent(node, "b")
