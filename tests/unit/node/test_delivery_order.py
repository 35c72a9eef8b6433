"""A change leaves for other nodes and programs before the work that can wait."""

import sqlite3
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NotDurableError
from onevalue.common.membership.members import EVENT_NAME, UserEvent
from onevalue.common.scheduling.scheduler import DELIVERY_TIME_S, DONE_PER_TURN
from onevalue.replication.events.payloads import decode_event, encode_event
from onevalue.replication.events.rumours import OutgoingRumour
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.opening import memory_journal
from onevalue.store.store import Source
from tests.support.fakes import TurnClock, make_member
from tests.support.replication.node import state
from tests.support.store.journals import HeldStorage
from tests.support.web.node import WebNode

EVENT = UserEvent(EVENT_NAME, encode_event(state(7, 4711)), b"raw", relay_wanted=True)


class EventOrderTests(SynchronousTestCase):
    def start(self, peer_count, journal=None):
        node = WebNode(journal, clock=TurnClock())
        node.context.broadcaster.startService()
        self.addCleanup(node.context.broadcaster.stopService)
        node.membership.set_members(make_member("n1"), *(make_member(f"p{number}") for number in range(peer_count)))
        return node

    def test_the_event_leaves_before_the_response(self):
        node = self.start(2)
        written = node.context.writer.write(1).addCallback(lambda _: len(node.membership.sent_values))
        assert self.successResultOf(written) == 1

    def test_a_write_goes_to_nodes_then_to_programs_and_then_to_other_observers(self):
        node = self.start(2)
        watcher = node.start_request("GET", "/v1/watch")
        node.clock.turn(3)
        had_it = {}
        node.membership.send_value_event = lambda *_: had_it.update(at_event=b"4711" in watcher.value())
        node.context.store.observe(lambda _: had_it.update(at_observer=b"4711" in watcher.value()))
        self.successResultOf(node.context.writer.write(4711))
        assert list(had_it.items()) == [("at_event", False), ("at_observer", True)]

    def test_only_one_turns_share_of_programs_gets_a_change_at_once(self):
        node = self.start(2)
        watchers = [node.start_request("GET", "/v1/watch") for _ in range(DONE_PER_TURN + 1)]
        node.clock.turn(3)
        node.membership.receive_events(EVENT)
        assert [watcher.value().count(b"4711") for watcher in watchers] == [1] * DONE_PER_TURN + [0]
        node.clock.turn(3)
        assert {watcher.value().count(b"4711") for watcher in watchers} == {1}

    def test_the_event_is_ready_when_the_disk_is_and_leaves_no_sooner(self):
        disk = HeldStorage()
        node = self.start(2, Journal(disk, TurnClock()))
        watcher = node.start_request("GET", "/v1/watch")
        node.context.writer.write(4711)
        node.clock.turn(3)
        assert not node.membership.sent_values
        assert b"4711" not in watcher.value()
        with patch.object(OutgoingRumour, "_encode", side_effect=AssertionError("encoded after the commit")):
            disk.end()
        [(payload, _)] = node.membership.sent_values
        assert decode_event(payload).state == node.context.store.current

    def test_the_event_of_a_failed_write_never_leaves(self):
        disk = HeldStorage()
        node = self.start(2, Journal(disk, TurnClock()))
        failed = node.context.writer.write(4711)
        disk.end(sqlite3.OperationalError("database or disk is full"))
        self.failureResultOf(failed, NotDurableError)
        node.context.writer.write(1)
        disk.end()
        node.clock.turn(3)
        [(payload, _)] = node.membership.sent_values
        assert decode_event(payload).state.value == 1

    def test_watchers_get_a_change_before_it_is_gossiped(self):
        node = self.start(2)
        watcher = node.start_request("GET", "/v1/watch")
        node.clock.turn(3)
        node.membership.receive_events(EVENT)
        assert b"4711" in watcher.value()
        node.clock.advance(DELIVERY_TIME_S / 2)
        assert not node.membership.relayed_values
        node.clock.advance(DELIVERY_TIME_S)
        assert node.membership.relayed_values

    def test_the_head_of_a_slice_forwards_it_at_once(self):
        node = self.start(200)
        watcher = node.start_request("GET", "/v1/watch")
        node.clock.turn(3)
        node.membership.receive_events(EVENT)
        assert b"4711" not in watcher.value()
        [(_, direct)] = node.membership.relayed_values
        assert direct


class SavingTests(SynchronousTestCase):
    def setUp(self):
        self.clock = TurnClock()
        self.journal = memory_journal(self.clock)
        self.addCleanup(self.journal.close)
        self.journal.learn(state(7), Source.EVENT, after_delivery=True)

    def test_a_received_state_is_saved_after_programs_have_had_it(self):
        self.clock.advance(DELIVERY_TIME_S / 2)
        assert self.journal.commit_times.count == 0
        self.clock.advance(DELIVERY_TIME_S)
        assert self.journal.commit_times.count == 1

    def test_it_is_saved_at_once_if_its_writer_waits_for_that(self):
        self.successResultOf(self.journal.when_durable(state(7)))

    def test_the_history_has_it_at_once(self):
        [entry] = self.successResultOf(self.journal.history(1))
        assert entry.state == state(7)

    def test_closing_saves_it_and_leaves_no_timer(self):
        self.successResultOf(self.journal.close())
        assert self.journal.commit_times.count == 1
        assert not self.clock.getDelayedCalls()
