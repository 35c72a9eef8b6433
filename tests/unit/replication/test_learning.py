"""Test learning: when it ends, which members are asked, and how often."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import GENERATION_MAX
from onevalue.replication.admission import PULLED_GENERATION_MAX
from onevalue.replication.bootstrap import DOCUMENT_TRANSFER_SIZE_MIN, OVERTIME_MAX_S, PARALLEL_MAX, PAUSE_S
from onevalue.replication.settings import ReplicationSettings
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.replication.node import Node, member, members, state

TIMEOUT_S = ReplicationSettings().join_timeout_s


class EndTests(SynchronousTestCase):
    def test_learning_is_skipped_without_peers(self) -> None:
        node = Node()
        node.start(has_peers=False)
        assert not node.replicator.learning
        assert node.replicator.retry_after_s(node.now) == 0.0
        assert node.replicator.ready_because
        assert node.replicator.next_deadline() is None

    def test_observers_are_notified_of_its_end(self) -> None:
        node = Node()
        reports: list[bool] = []
        node.replicator.observe_ready(lambda: reports.append(node.replicator.learning))
        node.start()
        node.set_peers(member("b"))
        assert reports == []
        node.set_peers(member("b"), member("c"), member("d"))
        node.respond("b", state(7, 70))
        why = node.replicator.ready_because
        node.respond("c", state(8, 80))
        node.fail("d")
        node.replicator.addresses_tried(node.now, no_peers=True)
        node.run(TIMEOUT_S)
        node.set_peers(member("b"), member("e"))
        assert reports == [False]
        assert node.replicator.ready_because == why
        assert node.store.current == state(8, 80)

    def test_it_ends_without_any_input(self) -> None:
        node = Node()
        node.replicator.start(node.now, has_peers=True)
        node.turn()
        node.run(TIMEOUT_S)
        assert not node.replicator.learning

    def test_failures_after_the_end_are_not_recorded(self) -> None:
        node = Node()
        node.start()
        node.set_peers(*members(5))
        node.respond("m00000", state(7, 70))
        for name in list(node.under_way):
            node.fail(name)
        assert (node.replicator._learning._silent, node.replicator._learning._not_before) == ({}, {})

    def test_a_ready_member_ends_it(self) -> None:
        for held in (state(0, 42), state(7, 70), state(2**40, 1), state(PULLED_GENERATION_MAX, 1)):
            node = Node()
            node.start()
            node.set_peers(member("b"))
            assert node.replicator.learning
            assert node.replicator.sync_message().learning
            node.respond("b", held)
            assert not node.replicator.learning
            assert not node.replicator.sync_message().learning
            assert node.store.current == held
            assert node.sources in ([], [Source.JOIN])
            assert "b" in node.replicator.ready_because

    def test_a_state_that_is_not_admitted_does_not_end_it(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"), member("c"))
        node.respond("b", state(GENERATION_MAX, 1))
        assert node.replicator.learning
        assert node.store.current == state(0, 42)
        assert node.replicator.counters["states_refused"] == 1
        node.respond("c", state(3, 30))
        assert not node.replicator.learning
        assert node.store.current == state(3, 30)

    def test_it_ends_exactly_at_the_timeout(self) -> None:
        for others in ([], [member("plain", None)], [member("b")], [member("closed", "-")]):
            node = Node()
            node.start()
            begun = node.now
            node.set_peers(*others)
            node.replicator.addresses_tried(node.now, no_peers=False)
            assert node.replicator.next_deadline() == begun + TIMEOUT_S
            assert node.replicator.retry_after_s(node.now) == TIMEOUT_S
            node.run(TIMEOUT_S - 0.01)
            assert node.replicator.learning
            assert 0 < node.replicator.retry_after_s(node.now) < 0.02
            assert node.replicator.retry_after_s(node.now + 1.0) == 0.0
            node.run(0.02)
            assert not node.replicator.learning
            assert "own cluster" in node.replicator.ready_because

    def test_it_ends_when_all_addresses_are_its_own(self) -> None:
        node = Node()
        node.start()
        node.replicator.addresses_tried(node.now, no_peers=True)
        assert not node.replicator.learning
        assert node.replicator.next_deadline() is None

    def test_a_late_response_is_still_merged(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"))
        node.run(TIMEOUT_S + 1)
        node.respond("b", state(9, 90))
        assert node.store.current == state(9, 90)

    def test_a_number_is_refused_until_a_member_responds_however_long_that_takes(self) -> None:
        """Its generation would beat the keys that the cluster may have."""
        node = Node()
        node.start()
        assert node.replicator.receive_original(state(1000, 1), node.now).may_remove_keys
        node.run(TIMEOUT_S + 1)
        assert not node.replicator.learning
        assert node.replicator.receive_original(state(1000, 1), node.now).may_remove_keys
        assert node.store.current.generation == 0
        node.set_peers(member("b"))
        node.replicator.round(node.now)
        node.turn()
        node.respond("b", state(3, 30))
        assert node.replicator.receive_original(state(1000, 1), node.now).changed

    def test_a_push_does_not_end_it(self) -> None:
        """The sender may be behind the rest of the cluster."""
        node = Node()
        node.start()
        node.set_peers(member("original", None))
        assert node.replicator.receive_original(state(4, 44), node.now).changed
        assert node.replicator.learning


class ColdStartTests(SynchronousTestCase):
    def test_it_ends_after_every_member_was_queried_twice(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"), member("c"))
        node.replicator.addresses_tried(node.now, no_peers=False)
        for name in ("b", "c"):
            node.respond(name, state(3, 30), learning=True)
        assert node.under_way == {}
        assert node.store.current == state(3, 30)
        node.run(PAUSE_S - 0.01)
        assert node.under_way == {}
        node.run(0.02)
        assert list(node.under_way) == ["b", "c"]
        node.respond("b", state(3, 30), learning=True)
        assert node.replicator.learning
        node.respond("c", state(4, 40), learning=True)
        assert not node.replicator.learning
        assert node.store.current == state(4, 40)

    def test_learning_does_not_end_before_each_address_was_tried(self) -> None:
        """A member at an address that was not dialled may have the value."""
        node = Node()
        node.start()
        node.set_peers(member("b"))
        for _ in range(2):
            node.respond("b", state(0, 42), learning=True)
            node.run(PAUSE_S + 0.01)
        assert node.replicator.learning
        node.replicator.addresses_tried(node.now, no_peers=False)
        assert not node.replicator.learning

    def test_learning_does_not_end_while_a_member_may_be_an_original(self) -> None:
        for end in ("time", "response", "gone"):
            node = Node()
            node.start()
            node.set_peers(member("b"), member("c"), member("original", None))
            node.replicator.addresses_tried(node.now, no_peers=False)
            for name in ("b", "c"):
                node.respond(name, state(0, 42), learning=True)
            node.run(PAUSE_S + 0.01)
            node.respond("b", state(0, 42), learning=True)
            if end == "response":
                node.respond("c", state(0, 42))
            else:
                node.respond("c", state(0, 42), learning=True)
                assert node.replicator.learning
                if end == "time":
                    node.replicator.receive_original(state(100, 5), node.now)
                    assert node.replicator.learning, "the sender of a push may be behind"
                    node.run(TIMEOUT_S)
                    assert node.store.current == state(100, 5)
                else:
                    node.set_peers(member("b"), member("c"))
            assert not node.replicator.learning

    def test_plain_members_are_not_awaited_in_an_encrypted_cluster(self) -> None:
        for encrypted in (False, True):
            node = Node(settings=ReplicationSettings(encrypted=encrypted))
            node.start()
            node.set_peers(member("b"), *[member(f"agent{number}", None) for number in range(5)])
            node.replicator.addresses_tried(node.now, no_peers=False)
            node.respond("b", state(0, 42), learning=True)
            node.run(PAUSE_S + 0.01)
            node.respond("b", state(0, 42), learning=True)
            assert node.replicator.learning is not encrypted

    def test_with_plain_members_only_the_timeout_ends_it(self) -> None:
        """A Serf agent cannot report whether a node will return."""
        node = Node(settings=ReplicationSettings(encrypted=True))
        node.start()
        node.set_peers(member("agent", None))
        node.replicator.addresses_tried(node.now, no_peers=False)
        node.run(TIMEOUT_S - 0.01)
        assert node.replicator.learning
        node.run(0.02)
        assert not node.replicator.learning
        assert node.asked == []

    def test_members_that_time_out_twice_are_not_awaited(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"), member("dead"))
        node.replicator.addresses_tried(node.now, no_peers=False)
        node.respond("b", state(0, 42), learning=True)
        node.fail("dead")
        node.run(PAUSE_S + 0.01)
        assert list(node.under_way) == ["b", "dead"]
        node.respond("b", state(0, 42), learning=True)
        node.fail("dead")
        assert not node.replicator.learning, "dead was silent, so nobody waits for it"

    def test_one_failure_does_not_hide_the_member_that_holds_the_value(self) -> None:
        """Otherwise a write would be acknowledged here and then lost."""
        node = Node()
        node.start()
        node.set_peers(member("b"), member("holder"))
        node.replicator.addresses_tried(node.now, no_peers=False)
        node.respond("b", state(0, 42), learning=True)
        node.fail("holder")
        node.run(PAUSE_S + 0.01)
        node.respond("b", state(0, 42), learning=True)
        assert node.replicator.learning, "the holder has been asked once only"
        node.respond("holder", state(100, 5))
        assert not node.replicator.learning
        assert node.store.current == state(100, 5)

    def test_only_consecutive_failures_count(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"), member("holder"))
        node.replicator.addresses_tried(node.now, no_peers=False)
        node.fail("holder")
        node.respond("b", state(0, 42), learning=True)
        node.run(PAUSE_S + 0.01)
        node.respond("holder", state(0, 42), learning=True)
        node.respond("b", state(0, 42), learning=True)
        node.run(PAUSE_S + 0.01)
        assert list(node.under_way) == ["holder"]
        node.fail("holder")
        assert node.replicator.learning
        node.run(PAUSE_S + 0.01)
        node.respond("holder", state(100, 5))
        assert node.store.current == state(100, 5)

    def test_an_unresponsive_member_counts_again_once_it_responds(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"))
        node.fail("b")
        node.run(PAUSE_S + 0.01)
        node.respond("b", state(5, 50))
        assert not node.replicator.learning
        assert node.store.current == state(5, 50)

    def test_if_no_member_responds_only_the_timeout_ends_it(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"))
        node.replicator.addresses_tried(node.now, no_peers=False)
        node.fail("b")
        assert node.replicator.learning

    def test_a_new_member_is_queried_immediately(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"))
        node.replicator.addresses_tried(node.now, no_peers=False)
        node.respond("b", state(0, 42), learning=True)
        node.run(PAUSE_S + 0.01)
        node.set_peers(member("b"), member("c"))
        assert list(node.under_way) == ["b", "c"]
        node.respond("b", state(0, 42), learning=True)
        assert node.replicator.learning
        node.respond("c", state(8, 80))
        assert node.store.current == state(8, 80)

    def test_two_that_start_together_become_ready_with_one_value(self) -> None:
        pair = {"b": Node("b", initial=state(3, 30)), "c": Node("c", initial=state(5, 50))}
        for name, other in (("b", "c"), ("c", "b")):
            pair[name].start()
            pair[name].set_peers(member(other))
            pair[name].replicator.addresses_tried(pair[name].now, no_peers=False)
        for _ in range(3):
            for name, other in (("b", "c"), ("c", "b")):
                if other in pair[name].under_way:
                    message = pair[other].replicator.sync_message()
                    pair[name].respond(other, message.state, learning=message.learning)
            for node in pair.values():
                node.run(PAUSE_S + 0.01)
        for node in pair.values():
            assert not node.replicator.learning
            assert node.store.current == state(5, 50)
            assert node.now < 1.7e9 + TIMEOUT_S


class QueryTests(SynchronousTestCase):
    def test_parallel_queries_are_bounded(self) -> None:
        node = Node()
        node.start()
        node.set_peers(*members(10))
        assert len(node.under_way) == PARALLEL_MAX
        node.fail("m00000")
        assert len(node.under_way) == PARALLEL_MAX
        assert "m00000" not in node.under_way
        node.run(2 * PAUSE_S)
        assert len(node.under_way) == PARALLEL_MAX

    def test_plain_and_unreachable_members_are_not_queried(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("plain", None), member("closed", "-"))
        node.run(TIMEOUT_S)
        assert node.asked == []

    def test_a_failing_member_is_queried_once_per_retry_interval(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"))
        while node.replicator.learning:
            if "b" in node.under_way:
                node.fail("b")
            node.run(0.05)
        assert len(node.asked) <= TIMEOUT_S / PAUSE_S + 1

    def test_a_response_without_a_state_is_a_failure(self) -> None:
        node = Node()
        node.start()
        node.set_peers(member("b"))
        node.respond("b", None)
        assert node.under_way == {}
        assert node.replicator.counters["failures"] == 1
        node.run(PAUSE_S + 0.01)
        assert list(node.under_way) == ["b"]

    def test_queries_end_with_learning(self) -> None:
        node = Node()
        node.start()
        node.set_peers(*members(8))
        node.respond("m00000", state(1, 1))
        asked = len(node.asked)
        for name in list(node.under_way):
            node.fail(name)
        node.run(20.0)
        assert len(node.asked) == asked
        assert node.replicator.next_deadline() is None

    def test_a_due_tie_does_not_spin_while_learning(self) -> None:
        node = Node(initial=state(3, 30), settings=ReplicationSettings(join_timeout_s=10.0, tie_patience_s=1.0))
        node.start()
        node.set_peers(member("original", None))
        node.replicator.receive_original(state(3, 29), node.now)
        node.run(9.0)
        assert node.raised == []
        node.run(1.5)
        assert [one for _, one in node.raised] == [state(3, 30)]

    def test_a_tie_is_resolved_when_learning_ends_early(self) -> None:
        node = Node(initial=state(3, 30))
        node.start()
        node.set_peers(member("original", None))
        node.replicator.receive_original(state(3, 29), node.now)
        node.turn()
        node.replicator.addresses_tried(node.now, no_peers=True)
        node.turn()
        node.run(ReplicationSettings().tie_patience_s)
        assert [one for _, one in node.raised] == [state(3, 30)]


class OvertimeTests(SynchronousTestCase):
    """An empty node waits beyond the timeout for a member that has a document."""

    def join(self, initial: State | None = None) -> Node:
        node = Node(initial=initial)
        node.start()
        node.set_peers(member("b"), member("c"), member("d"), member("agent", None))
        node.replicator.addresses_tried(node.now, no_peers=False)
        return node

    def ack(self, node: Node, name: str, held: State) -> None:
        node.replicator.compare(name, Node(name, initial=held).replicator.ack_digest, 0.0)
        node.turn()

    def in_overtime(self) -> Node:
        node = self.join()
        self.ack(node, "b", state(7, 70))
        node.run(TIMEOUT_S)
        assert node.replicator.awaited_member == "b"
        return node

    def test_it_waits_for_a_transfer(self) -> None:
        node = self.join()
        node.replicator.transferred(node.under_way["b"], DOCUMENT_TRANSFER_SIZE_MIN)
        node.run(2 * TIMEOUT_S)
        assert node.replicator.learning
        node.respond("b", state(7, 70))
        assert node.replicator.ready_because == "b responded"
        assert node.replicator.awaited_member is None

    def test_unanswered_requests_are_not_a_transfer(self) -> None:
        node = self.join()
        for _ in range(3):
            node.replicator.transferred(node.under_way["b"], DOCUMENT_TRANSFER_SIZE_MIN // 2)
            node.fail("b")
            node.run(PAUSE_S)
        node.run(TIMEOUT_S)
        assert not node.replicator.learning

    def test_only_the_request_of_a_ready_member_with_a_written_document_extends_the_wait(self) -> None:
        for generation, is_starting, waits in (7, False, True), (7, True, False), (0, False, False):
            node = self.join()
            request = SyncMessage("b", is_starting, None, named=state(generation, 70).tag)
            node.replicator.receive_sync_message(request, node.now)
            node.run(TIMEOUT_S)
            assert node.replicator.learning == waits

    def test_acks_of_agents_and_of_empty_or_starting_nodes_do_not_extend_the_wait(self) -> None:
        node = self.join()
        self.ack(node, "agent", state(7, 70))
        self.ack(node, "b", state(0, 42))
        node.replicator.compare("c", b"", 0.0)
        node.run(TIMEOUT_S)
        assert not node.replicator.learning

    def test_a_node_with_a_written_document_does_not_wait(self) -> None:
        node = self.join(state(1, 10))
        self.ack(node, "b", state(7, 70))
        node.run(TIMEOUT_S)
        assert not node.replicator.learning

    def test_the_wait_is_bounded(self) -> None:
        node = self.in_overtime()
        node.run(OVERTIME_MAX_S - 0.01)
        assert node.replicator.learning
        node.run(0.02)
        assert not node.replicator.learning

    def test_it_ends_when_the_holder_is_gone(self) -> None:
        node = self.in_overtime()
        node.set_peers(member("c"))
        assert not node.replicator.learning

    def test_it_ends_when_gossip_has_brought_the_same_document(self) -> None:
        node = self.in_overtime()
        node.store.merge(state(7, 70), Source.EVENT)
        self.ack(node, "b", state(7, 70))
        assert not node.replicator.learning

    def test_a_replayed_old_state_does_not_end_it(self) -> None:
        node = self.in_overtime()
        node.store.merge(state(1, 10), Source.EVENT)
        self.ack(node, "b", state(7, 70))
        assert node.replicator.learning

    def test_an_empty_member_does_not_end_it(self) -> None:
        node = self.in_overtime()
        node.respond("c", state(0, 42))
        assert node.replicator.learning

    def test_other_new_nodes_do_not_hide_a_slow_holder(self) -> None:
        node = self.join()
        node.set_peers(member("b"), member("c"))
        self.ack(node, "b", state(7, 70))
        for _ in range(2):
            node.fail("b")
            node.respond("c", state(0, 42), learning=True)
            node.run(PAUSE_S)
        assert node.replicator.learning

    def test_members_are_queried_one_at_a_time_and_in_turn(self) -> None:
        node = self.in_overtime()
        for name in "bcd":
            node.fail(name)
        for name in "bcdb":
            node.run(2.0)
            node.round()
            assert list(node.under_way) == [name]
            node.fail(name)
