"""A node that joins after a kill switch shows no reader the "on" that gossip replays to it."""

import json

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import EVENT_NAME, UserEvent
from onevalue.common.types import Generation
from onevalue.node.embedding import EmbeddedValue
from onevalue.replication.events.payloads import encode_event
from onevalue.replication.freshness import Freshness
from onevalue.replication.settings import ReplicationSettings
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.state import State
from tests.support.fakes import make_member
from tests.support.web.node import WebNode

STORED = State(Generation(1), {"checkout": False, "banner": "stored"})
ON = State(Generation(2), {"checkout": True})
OFF = State(Generation(3), {"checkout": False})


def event_of(state):
    return UserEvent(EVENT_NAME, encode_event(state), b"raw", relay_wanted=False)


class InitialSyncTests(SynchronousTestCase):
    def start(self, stored=None):
        self.node = node = WebNode(state=stored, expects_others=True)
        self.exchanges = []
        node.exchange_states = self.begin_exchange
        self.observed = []
        embedded = EmbeddedValue(node.context)
        embedded.observe(lambda reading: self.observed.append(reading.value), initial=True)
        for service in (node.context.broadcaster, embedded):
            service.startService()
            self.addCleanup(service.stopService)
        node.membership.set_members(make_member("n1"), make_member("n2", http="http:8080"))
        node.clock.advance(0)

    def begin_exchange(self, *_):
        self.exchanges.append(Deferred())
        return self.exchanges[-1]

    def replay(self, state):
        self.node.membership.receive_events(event_of(state))
        self.node.clock.advance(0)

    def respond(self, state, *, learning=False):
        self.exchanges.pop().callback(SyncMessage("n2", learning, state))
        self.node.clock.pump([0, 1, 0])

    def test_an_observer_of_a_new_node_starts_with_the_kill(self):
        self.start()
        self.replay(ON)
        self.respond(OFF)
        assert self.observed == [OFF.value]

    def test_an_observer_of_a_restarted_node_goes_from_the_stored_document_to_the_kill(self):
        self.start(STORED)
        self.replay(ON)
        self.respond(OFF)
        assert self.observed == [STORED.value, OFF.value]

    def test_an_observer_does_not_get_the_old_document_of_a_member_that_is_starting_too(self):
        self.start()
        self.respond(ON, learning=True)
        self.respond(OFF)
        assert self.observed == [OFF.value]

    def test_a_stream_skips_the_replayed_state(self):
        self.start(STORED)
        stream = self.node.start_request("GET", "/v1/watch")
        self.replay(ON)
        self.respond(OFF)
        lines = [line for line in stream.value().splitlines() if line.startswith(b"data: ")]
        assert [json.loads(line.removeprefix(b"data: "))["value"] for line in lines] == [STORED.value, OFF.value]

    def test_a_read_gets_the_stored_document(self):
        self.start(STORED)
        self.replay(ON)
        assert self.node.get("/v1/value.json").json == STORED.value

    def test_the_store_that_the_value_file_follows_skips_the_replayed_state(self):
        self.start()
        states = []
        self.node.store.observe(lambda change: states.append(change.new))
        self.replay(ON)
        self.respond(OFF)
        assert states == [OFF]

    def test_the_flags_file_begins_with_the_kill(self):
        self.start()
        freshness = Freshness(self.node.store, has_peers=True)
        self.node.replicator.observe_ready(freshness.initial_sync_ended)
        exported = []
        freshness.became_fresh.connect(lambda: exported.append(self.node.store.here))
        self.replay(ON)
        self.respond(OFF)
        assert exported == [OFF]

    def test_a_kill_that_only_an_event_has_brought_takes_effect_when_the_sync_ends(self):
        self.start()
        self.replay(OFF)
        self.respond(ON)
        assert self.observed == [OFF.value]

    def test_if_no_member_responds_the_newest_event_takes_effect_at_the_timeout(self):
        self.start()
        self.replay(ON)
        self.replay(OFF)
        self.node.clock.pump([ReplicationSettings().join_timeout_s, 0])
        assert self.observed == [OFF.value]
