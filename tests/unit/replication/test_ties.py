"""Ties with the original program, which never accepts another value at its own generation."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.replication import PushOutcome
from onevalue.replication.settings import ReplicationSettings
from onevalue.store.state import State
from tests.support.replication.node import Node, member, state

PATIENCE_S = ReplicationSettings().tie_patience_s


class TieTests(SynchronousTestCase):
    """A node that holds 30 at generation 3, and an original that holds 29."""

    def setUp(self) -> None:
        self.node = Node(initial=state(3, 30))
        self.begun = self.node.now

    def push(self, one: State) -> PushOutcome:
        return self.node.replicator.receive_original(one, self.node.now)

    def test_a_tie_is_broken_after_its_timeout(self) -> None:
        assert not self.push(state(3, 29)).changed
        assert self.node.replicator.next_deadline() == self.begun + PATIENCE_S
        self.node.run(PATIENCE_S - 0.01)
        assert self.node.raised == []
        self.node.run(100.0)
        assert self.node.raised == [(self.begun + PATIENCE_S, state(3, 30))]
        assert self.node.replicator.next_deadline() is None

    def test_further_pushes_do_not_postpone_it(self) -> None:
        """Count from the first push: the original pushes all the time."""
        for _ in range(8):
            self.push(state(3, 29))
            self.node.run(1.0)
        assert [at for at, _ in self.node.raised][:1] == [self.begun + PATIENCE_S]

    def test_the_next_push_restarts_the_timeout_after_a_failed_write(self) -> None:
        for _ in range(21):
            self.push(state(3, 29))
            self.node.run(1.0)
        assert 2 <= len(self.node.raised) <= 4

    def test_cases_that_are_not_ties(self) -> None:
        for pushed in (state(2, 99), state(3, 30), state(3, 31), state(4, 0)):
            self.push(pushed)
            self.node.run(PATIENCE_S + 1)
        assert self.node.raised == []

    def test_onevalue_nodes_cause_no_ties(self) -> None:
        message = Node("other", initial=state(3, 29)).replicator.sync_message()
        self.node.replicator.receive_sync_message(message, self.node.now)
        self.node.run(PATIENCE_S + 1)
        assert self.node.raised == []

    def test_a_change_ends_it(self) -> None:
        self.push(state(3, 29))
        self.node.run(1.0)
        self.node.replicator.receive_sync_message(
            Node("other", initial=state(4, 1)).replicator.sync_message(), self.node.now
        )
        self.node.run(PATIENCE_S + 1)
        assert self.node.raised == []

    def test_a_greater_value_at_the_same_generation_restarts_the_timeout(self) -> None:
        self.push(state(3, 29))
        self.node.run(4.0)
        self.push(state(3, 35))
        self.push(state(3, 29))
        self.node.run(4.9)
        assert self.node.raised == []
        self.node.run(0.2)
        assert [one for _, one in self.node.raised] == [state(3, 35)]

    def test_concurrent_tie_breaks_produce_the_same_state(self) -> None:
        nodes = [Node("b", initial=state(3, 30)), Node("c", initial=state(3, 30))]
        for node in nodes:
            node.set_peers(member("old", None))
            node.replicator.receive_original(state(3, 29), node.now)
            node.run(PATIENCE_S)
            [(_, raised)] = node.raised
            node.write(raised.value)
        assert nodes[0].store.current == nodes[1].store.current == state(4, 30)
