"""Delta-encoded events: when a receiver derives the causal context, and when it fetches it."""

from dataclasses import replace
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import CALLS_AT_GOSSIP, EVENT_NAME, UserEvent
from onevalue.common.types import Generation
from onevalue.document.values import DENSE_CONTAINERS, Value
from onevalue.replication.anti_entropy.fetching import CONTEXT_TIMEOUT_S
from onevalue.replication.delta_bases import KNOWN_DENSE_MAX, KNOWN_MAX, DeltaBase, KnownBases
from onevalue.replication.events.payloads import FullState, decode_event, encode_event
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State, with_context
from onevalue.store.store import writer_of
from tests.support.replication.node import Node, member, state

FIRST = with_context(state(0, 42))


class Writer:
    def __init__(self) -> None:
        self.bases = KnownBases("b", "x1", FIRST)
        self.current = FIRST
        self.time = 1.7e9

    def write(self, value: Value) -> State:
        self.time += 1
        made = State(Generation(self.current.generation + 1), value, "b", self.time, "bob")
        self.current = apply_write(self.current, made, writer_of("b", "x1"))
        return self.current

    def event(self, *, fresh: bool = True) -> UserEvent:
        payload = encode_event(self.current, "b", self.bases.basis_of(self.current))
        self.bases.share(self.current)
        return UserEvent(EVENT_NAME, payload, b"raw", fresh)


class EventTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.node = Node()
        self.node.set_peers(member("b"))
        self.node.respond("b", FIRST)
        self.other = Writer()

    def receive(self, **more: Any) -> None:
        self.node.replicator.receive_events([self.other.event(**more)], self.node.now)
        self.node.turn()

    @property
    def held(self) -> State:
        return self.node.store.current

    def test_a_node_with_the_base_derives_the_context(self) -> None:
        for value in (1, {"a": 1}, {"a": 1, "b": 2}):
            self.other.write(value)
            self.receive()
            assert (self.held.value, self.held.digest) == (value, self.other.current.digest)
        assert self.node.under_way == {}

    def test_a_clock_that_goes_back_changes_no_order(self) -> None:
        self.other.write({"a": 1})
        self.receive()
        self.other.time -= 3600
        late = self.other.write({"a": 2})
        self.receive()
        assert (self.held.time, self.held.digest) == (late.time, late.digest)

    def test_writes_without_an_event_are_in_the_next_one(self) -> None:
        self.other.write({"a": 1})
        first = self.other.write({"a": 1, "b": 2}).time
        self.other.write({"a": 1, "b": 2, "c": 3})
        self.receive()
        assert self.held.digest == self.other.current.digest
        assert self.held.context is not None
        assert self.held.view.stamp(("b",)).time == first

    def test_a_concurrent_local_change_is_kept(self) -> None:
        self.other.write({"a": 1})
        self.receive()
        self.other.write({"a": 1, "b": 2})
        self.node.write({"a": 5})
        self.node.turn()
        self.receive()
        assert self.held.value == {"a": 5, "b": 2}
        assert len(self.node.rumours) == 3, "the own write, and two events of b that are passed on"

    def test_a_node_without_the_base_fetches_at_once(self) -> None:
        self.other.write(1)
        self.other.event()  # which is lost
        self.other.write(2)
        self.receive()
        assert (self.held.value, list(self.node.under_way)) == (42, ["b"])
        self.node.respond("b", self.other.current)
        assert self.held.digest == self.other.current.digest

    def test_a_value_without_context_is_merged_after_a_timeout(self) -> None:
        merges: list[State] = []
        self.node.replicator.whole_merges.connect(merges.append)
        self.other.write(1)
        self.other.event()
        self.other.write(2)
        self.receive()
        while self.node.under_way:
            self.node.fail("b")
            self.node.run(0.5)
        self.node.run(CONTEXT_TIMEOUT_S)
        assert (self.held.value, merges) == (2, [self.other.current])

    def test_a_timeout_on_the_gossip_port_means_a_partition(self) -> None:
        for who, http in [("me", "http:8080"), ("b", "http:8080"), ("me", "-")]:
            self.setUp()
            both = {"b": member("b", http), "me": member("me")}
            both[who] = replace(both[who], tags=dict([*both[who].tags.items(), CALLS_AT_GOSSIP]))
            self.node.replicator.members_changed([*both.values()], self.node.now)
            self.other.write({"checkout": True})
            self.receive()
            self.node.write({"checkout": False})
            self.other.write({"checkout": True, "percent": 1})
            self.other.event()  # which is lost
            self.other.write({"checkout": True, "percent": 2})
            self.receive()
            self.node.run(3 * CONTEXT_TIMEOUT_S)
            assert (self.held.value, self.node.replicator.missed.generation) == ({"checkout": False}, 3)
            self.node.replicator.receive_sync_message(SyncMessage("b", False, self.other.current), self.node.now)
            assert self.held.value == {"checkout": False, "percent": 2}

    def test_a_paused_node_restarts_the_timeout(self) -> None:
        """The response may have arrived unread. Merging without it would lose local writes."""
        self.node.write(7)
        self.node.turn()
        self.other.write(1)
        self.other.event()
        self.other.write(2)
        self.receive()
        self.node.now += 3 * CONTEXT_TIMEOUT_S
        self.node.turn()
        assert self.held.value == 7
        self.node.respond("b", self.other.current)
        assert self.held.context is not None
        assert self.held.context.contains(self.other.current.context)
        assert self.node.store.writer in self.held.context.versions

    def test_a_value_from_an_uncallable_node_is_merged_at_once(self) -> None:
        self.node.set_peers(member("b", http="-"))
        self.other.write(1)
        self.other.event()
        self.other.write(2)
        self.receive()
        assert self.held.value == 2

    def test_after_a_partition_nothing_is_merged_without_context(self) -> None:
        """The events of a push/pull may come from the other side."""
        self.node.write(7)
        self.node.turn()
        self.node.set_peers()  # b is not a member yet
        for value in range(1, 5):
            self.other.write(value)
        self.other.event()
        self.other.write(9)
        self.receive(fresh=False)
        self.node.run(2 * CONTEXT_TIMEOUT_S)
        assert self.held.value == 7

    def test_a_lower_state_without_context_is_fetched_since_it_may_be_concurrent(self) -> None:
        for value in range(3):
            self.node.write(value)
        self.node.turn()
        self.other.write(1)
        self.other.event()
        self.other.write(2)
        self.receive()
        assert self.held.value == 2
        assert list(self.node.under_way) == ["b"]


class BasesTests(SynchronousTestCase):
    def test_known_bases_are_bounded(self) -> None:
        bases, states = KnownBases("a", "1", FIRST), [FIRST]
        for value in range(KNOWN_MAX):
            states.append(apply_write(states[-1], state(value + 1, value), "a~1"))
            bases.note(states[-1])
        event = state(99, "x")
        assert bases.derived(event, DeltaBase(FIRST.digest, "1")) is None
        assert bases.derived(event, DeltaBase(states[1].digest, "1")) is not None

    def test_fewer_dense_bases_are_kept(self) -> None:
        bases, states = KnownBases("a", "1", FIRST), [FIRST]
        for value in range(KNOWN_DENSE_MAX + 1):
            states.append(apply_write(states[-1], state(value + 1, [[value]] * DENSE_CONTAINERS), "a~1"))
            bases.note(states[-1])
        assert [each for each in states if bases.base_of(DeltaBase(each.digest, "1"))] == states[-KNOWN_DENSE_MAX:]

    def test_stamps_that_do_not_fit_are_omitted(self) -> None:
        also = {(f"part-{number}",): Stamp(1.7e9, number, "web-1~x7k2", "ann") for number in range(20)}
        payload = encode_event(state(21, "x" * 50), "a", DeltaBase(FIRST.digest, "x7k2", Intent(also=also)))
        decoded = decode_event(payload)
        assert isinstance(decoded, FullState)
        assert decoded.basis == replace(DeltaBase("", "x7k2"))
