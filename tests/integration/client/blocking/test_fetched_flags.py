"""`FetchedFlags` follows the same rule as a watch for what is newer."""

import time

from twisted.internet.defer import inlineCallbacks
from twisted.internet.threads import deferToThread

import onevalue
from onevalue.replication.broadcaster import Broadcaster
from onevalue.store.store import Source
from tests.support.node.whole_node import WholeNodeTestCase
from tests.support.store.writes import EMPTY, write


class FetchedFlagsTests(WholeNodeTestCase):
    def start_with(self, name, state):
        node = self.start(name, host="127.0.0.1")
        self.part(node, Broadcaster).replicator._store.merge(state, Source.EVENT)
        return node

    @inlineCallbacks
    def test_a_kill_survives_a_node_that_has_only_later_writes_and_then_an_outage(self):
        now = time.time()
        shared = write(EMPTY, {"checkout": True, "price": 1}, "a", now)
        first = self.start_with("first", write(shared, {"checkout": False}, "a", now + 1))
        behind = write(write(shared, {"price": 2}, "b", now + 2), {"price": 3}, "b", now + 3)
        second = self.start_with("second", behind)
        flags = onevalue.FetchedFlags(onevalue.Nodes([self.url(first), self.url(second)]))
        assert (yield deferToThread(flags.refresh))
        assert flags.value == {"checkout": False, "price": 1}

        yield first.stopService()
        assert (yield deferToThread(flags.refresh))
        assert flags.value == {"checkout": False, "price": 3}

        yield second.stopService()
        assert not (yield deferToThread(flags.refresh))
        assert not flags.enabled("checkout", default=True)
