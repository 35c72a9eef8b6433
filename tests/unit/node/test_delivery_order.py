"""A change leaves for other nodes and programs before the work that can wait."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import EVENT_NAME, UserEvent
from onevalue.replication.events.rumours import encode_event
from onevalue.store.journal.opening import memory_journal
from onevalue.store.store import Source
from tests.support.fakes import TurnClock, make_member
from tests.support.replication.node import state
from tests.support.web.node import WebNode

EVENT = UserEvent(EVENT_NAME, encode_event(state(7, 4711)), b"raw", relay_wanted=True)


class EventOrderTests(SynchronousTestCase):
    def start(self, peer_count):
        node = WebNode(clock=TurnClock())
        node.context.broadcaster.startService()
        self.addCleanup(node.context.broadcaster.stopService)
        node.membership.set_members(make_member("n1"), *(make_member(f"p{number}") for number in range(peer_count)))
        return node

    def test_the_event_leaves_before_the_response(self):
        node = self.start(2)
        written = node.context.writer.write(1).addCallback(lambda _: len(node.membership.sent_values))
        assert self.successResultOf(written) == 1

    def test_watchers_get_a_change_before_it_is_gossiped(self):
        node = self.start(2)
        watcher = node.start_request("GET", "/v1/watch")
        node.clock.turn(3)
        node.membership.receive_events(EVENT)
        node.clock.turn()
        assert b"4711" in watcher.value()
        node.clock.turn()  # TLS would encrypt the event in this one
        assert not node.membership.relayed_values
        node.clock.turn()
        assert node.membership.relayed_values

    def test_the_head_of_a_slice_forwards_it_at_once(self):
        node = self.start(200)
        node.membership.receive_events(EVENT)
        [(_, direct)] = node.membership.relayed_values
        assert direct


class SavingTests(SynchronousTestCase):
    def setUp(self):
        self.clock = TurnClock()
        self.journal = memory_journal(self.clock)
        self.addCleanup(self.journal.close)
        self.journal.learn(state(7), Source.EVENT, after_delivery=True)

    def test_a_received_state_is_saved_after_the_turns_of_the_watchers_and_of_tls(self):
        saved = self.journal.when_durable(state(7))
        self.clock.turn(2)
        self.assertNoResult(saved)
        self.clock.turn()
        self.successResultOf(saved)

    def test_the_history_has_it_at_once(self):
        [entry] = self.successResultOf(self.journal.history(1))
        assert entry.state == state(7)

    def test_closing_saves_it_and_leaves_no_timer(self):
        self.successResultOf(self.journal.close())
        assert self.journal.commit_times.count == 1
        assert not self.clock.getDelayedCalls()
