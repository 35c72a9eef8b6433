"""Cursors that are too long for a header."""

import tempfile
import time
from functools import cache

import pytest
from twisted.internet.defer import inlineCallbacks
from twisted.internet.threads import deferToThread

import onevalue
from onevalue.client.blocking import updater
from onevalue.client.blocking.cache_file import CacheFile
from onevalue.client.responses import reading_of
from onevalue.client.streams import reconnection
from onevalue.client.streams.event_stream import CURSOR_HEADER_SIZE_MAX, StateFollower
from onevalue.client.streams.held_state import Held
from onevalue.client.twisted import watched_value
from onevalue.client.twisted.api import Client
from onevalue.replication.broadcaster import Broadcaster
from onevalue.store.crdt.causal import OVERRIDES_SIZE_MAX, WRITERS_MAX
from onevalue.store.crdt.cursor import Cursor
from onevalue.store.crdt.overrides import MERGED_SIZE_MAX, TIMERS_MAX
from onevalue.store.state import context_of
from onevalue.store.store import Source
from tests.support.client.blocking_client import BlockingClientTestCase, stream_of
from tests.support.client.scripted_node import raw_response, state_json
from tests.support.node.whole_node import WholeNodeTestCase, reactor
from tests.support.store.writes import EMPTY, write


def writer(number):
    return f"host-{number}.eu-west.example.com"


@cache
def diverged_states():
    """Return two states with all allowed writers and overrides. Each has one write that the other lacks."""
    now = time.time()
    state = write(EMPTY, {"checkout": True, "price": 1}, writer(0), now)
    for number in range(1, WRITERS_MAX):
        state = write(state, {"counter": number}, writer(number), now)
    banner = "x" * (OVERRIDES_SIZE_MAX // TIMERS_MAX - 120)  # the rest is its stamp, deadline and key
    for number in range(TIMERS_MAX):
        state = write(state, {f"banner{number}": banner}, writer(number), now, for_s=86400)
    return write(state, {"checkout": False}, writer(200), now), write(state, {"price": 2}, writer(300), now)


class FailoverTests(WholeNodeTestCase):
    def setUp(self):
        super().setUp()
        self.ahead, self.behind = diverged_states()
        context = context_of(self.ahead)
        assert (len(context.versions), len(context.timers)) == (WRITERS_MAX, TIMERS_MAX)
        assert len(Cursor.of(self.ahead).text) > OVERRIDES_SIZE_MAX
        self.first = self.start_with("first", self.ahead)
        self.urls = [self.url(self.first), self.url(self.start_with("second", self.behind))]
        self.patch(reconnection, "HEDGE_AFTER_S", 60.0)

    def start_with(self, name, state):
        node = self.start(name, host="127.0.0.1")
        self.part(node, Broadcaster).replicator._store.merge(state, Source.EVENT)
        return node

    @inlineCallbacks
    def check_failover(self, watched):
        assert watched.value == self.ahead.value
        yield self.first.stopService()
        yield self.until(lambda: "keeping" in str(watched.trouble) and watched.value["price"] == 2, "the failover")
        assert watched.value == {**self.ahead.value, "price": 2}
        assert "keeping .checkout." in watched.trouble

    @pytest.mark.slow
    @inlineCallbacks
    def test_the_blocking_client_takes_exactly_the_new_write(self):
        watched = onevalue.Nodes(self.urls).watch()
        self.addCleanup(watched.stop)
        yield deferToThread(lambda: watched.value)
        yield self.check_failover(watched)

    @inlineCallbacks
    def test_the_twisted_client_takes_exactly_the_new_write(self):
        client = Client(reactor, self.urls)
        self.addCleanup(client.stop)
        watched = client.watch()
        yield watched.ready()
        yield self.check_failover(watched)


class OversizedCursorTests(WholeNodeTestCase):
    """Overrides of switches can make a cursor larger than a request body may be."""

    def setUp(self):
        super().setUp()
        self.node_url = self.url(self.start("node", host="127.0.0.1"))
        self.held = Held(reading_of(state_json(0, "held")), {"overrides": "x" * MERGED_SIZE_MAX})
        self.patch(updater, "StateFollower", lambda *_, **__: StateFollower(self.held))
        self.patch(watched_value, "StateFollower", lambda *_, **__: StateFollower(self.held))
        return deferToThread(onevalue.Nodes([self.node_url]).set, "written")

    @inlineCallbacks
    def test_the_blocking_client_connects_without_it(self):
        watched = onevalue.Nodes([self.node_url]).watch()
        self.addCleanup(watched.stop)
        assert (yield deferToThread(lambda: watched.value)) == "written"

    @inlineCallbacks
    def test_the_twisted_client_connects_without_it(self):
        client = Client(reactor, [self.node_url])
        self.addCleanup(client.stop)
        watched = client.watch()
        yield self.until(lambda: watched.value == "written", "the first state")


class FallbackTests(BlockingClientTestCase):
    def test_a_node_that_rejects_the_body_gets_a_request_without_the_cursor(self):
        old_node = self.member(raw_response(405, {}), stream_of(5, "sent"))
        directory = self.enterContext(tempfile.TemporaryDirectory())
        cursor = {"@" + "a" * CURSOR_HEADER_SIZE_MAX: 4}
        CacheFile(directory, [old_node.url]).save(Held(reading_of(state_json(4, "cached")), cursor))
        watched = self.watch(old_node.url, cache_dir=directory)
        self.patch(updater, "CACHED_WAIT_MAX_S", 60.0)
        assert watched.value == "sent"
        assert [connection.request.split()[0] for connection in old_node.connections] == [b"POST", b"GET"]
