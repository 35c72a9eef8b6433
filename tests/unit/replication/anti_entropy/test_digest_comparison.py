"""State digests in probe acks save anti-entropy exchanges."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.replication.anti_entropy.digest_comparison import CALLED_EVERY, ack_digest_of
from onevalue.replication.settings import ReplicationSettings
from tests.support.replication.node import Node, member, members, state

WANTED = ReplicationSettings().members_to_notify


def _settled(**options: object) -> Node:
    node = Node(**options)
    node.set_peers(*members(10))
    for name in list(node.under_way):
        node.respond(name, node.store.current)
    return node


class ComparingTests(SynchronousTestCase):
    def test_a_round_calls_one_member_less_for_each_that_was_compared(self) -> None:
        node, called = _settled(), []
        for compared in (0, 1, WANTED, WANTED + 1, 0):
            for each in members(compared):
                node.replicator.compare(each.name, node.replicator.ack_digest, 0.0)
            asked = node.round()
            called.append(len(asked))
            for name in asked:
                node.respond(name, node.store.current)
        assert called == [WANTED, WANTED - 1, 0, 0, WANTED]

    def test_some_rounds_ignore_the_comparisons(self) -> None:
        """Otherwise a member that accepts no calls would go unnoticed."""
        node, called = _settled(), 0
        for _ in range(3 * CALLED_EVERY):
            for each in members(WANTED):
                node.replicator.compare(each.name, node.replicator.ack_digest, 0.0)
            asked = node.round()
            called += len(asked)
            for name in asked:
                node.respond(name, node.store.current)
        assert called == 3 * WANTED

    def test_a_member_that_holds_another_state_is_called_at_once(self) -> None:
        for mark in (ack_digest_of(state(7, 1)), b"of a later release"):
            node = _settled()
            before = len(node.asked)
            node.replicator.compare("m00003", mark, 0.0)
            node.turn()
            assert [name for _, name in node.asked[before:]] == ["m00003"]

    def test_an_ack_shows_who_is_in_sync(self) -> None:
        node = _settled()
        node.write(43)
        assert node.replicator.holds("m00003") is None
        node.replicator.compare("m00003", node.replicator.ack_digest, 0.0)
        assert node.replicator.holds("m00003") is True

    def test_ignored_acks(self) -> None:
        foreign, idle = _settled(), _settled(settings=ReplicationSettings(members_to_notify=0))
        foreign.replicator.compare("serf", b"?", 0.0)
        idle.replicator.compare("m00003", b"?", 0.0)
        learning = Node()
        learning.start()
        learning.set_peers(*members(10))
        assert learning.replicator.ack_digest == b""
        learning.replicator.compare("m00009", b"?", 0.0)
        for node in (foreign, idle, learning):
            before = len(node.asked)
            node.turn()
            assert len(node.asked) == before
        assert len(foreign.round()) == WANTED

    def test_original_programs_are_called_as_often_as_ever(self) -> None:
        node = Node()
        node.set_peers(member("b"), member("c"), member("old", None))
        node.respond("b", node.store.current)
        assert "old" in node.round()  # it is tried
        for name in list(node.under_way):
            node.respond(name, None if name == "old" else node.store.current)
        for name in ("b", "c"):
            node.replicator.compare(name, node.replicator.ack_digest, 0.0)
        assert len(node.round()) == WANTED
