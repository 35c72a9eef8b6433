"""`PeerStates`: the state in each member's last response."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.replication.peers import PeerStates
from onevalue.store.state import State
from tests.support.replication.node import Node, member, state


class PeerStatesTests(SynchronousTestCase):
    def test_exchanges_reveal_who_is_in_sync(self) -> None:
        holdings, old, now, more = (
            PeerStates(),
            State(Generation(1), 1),
            State(Generation(2), 2),
            State(Generation(3), 3),
        )
        holdings.responded("same", now.tag, old.tag)
        holdings.responded("less", old.tag, now.tag)
        holdings.responded("untold", old.tag, old.tag)
        holdings.responded("more", more.tag, now.tag)
        holdings.responded("rival", State(Generation(2), 1).tag, now.tag)
        names = ("same", "less", "rival", "untold", "more", "nobody")
        assert [holdings.holds(name, now) for name in names] == [True, False, False, None, None, None]

    def test_members_that_are_gone_are_forgotten(self) -> None:
        node = Node(initial=state(1, 1))
        node.set_peers(member("b"), member("c"))
        for name in ("b", "c"):
            node.replicator.response_to(Node(name).replicator.sync_message(), node.replicator.held)
        assert (node.replicator.holds("b"), node.replicator.holds("c")) == (True, True)
        node.set_peers(member("b"))
        node.set_peers(member("b"), member("c"))
        assert (node.replicator.holds("b"), node.replicator.holds("c")) == (True, None)
