"""`FetchedFlags` follows the same rule as a watch for what is newer, and any number of threads may share it."""

import time
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

from twisted.internet.defer import inlineCallbacks
from twisted.internet.threads import deferToThread

import onevalue
from onevalue.client.streams import reconnection
from onevalue.replication.broadcaster import Broadcaster
from onevalue.store.store import Source
from tests.support.client.blocking_client import FROZEN, PATIENCE_S, BlockingClientTestCase, stream_of, wait_until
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


class SharingTests(BlockingClientTestCase):
    def fetched_from(self, *members):
        return onevalue.FetchedFlags(onevalue.Nodes([member.url for member in members], timeout_s=PATIENCE_S))

    def test_callers_that_arrive_during_a_fetch_share_the_next_one(self):
        member = self.member(FROZEN, stream_of(2, {"checkout": False}))
        flags = self.fetched_from(member)

        def handle():
            assert flags.refresh()
            return flags.enabled("checkout", default=True)

        with ThreadPoolExecutor(4) as pool:
            first = pool.submit(handle)
            member.connection()
            later = [pool.submit(handle) for _ in range(3)]
            [fetches] = flags._fetches_by_pid.values()
            wait_until(lambda: len(fetches._changed._waiters) == len(later))
            member.send(stream_of(1, {"checkout": True}))
            first.result()
            assert [call.result() for call in later] == [False, False, False]
        assert len(member.connections) == 2

    def test_only_one_call_waits_for_a_frozen_first_url(self):
        frozen = self.member(FROZEN)
        flags = self.fetched_from(frozen, self.member(stream_of(1, {"checkout": False})))
        with patch.object(reconnection, "HEDGE_AFTER_S", 0.05):
            assert flags.refresh()
        began_s = time.monotonic()
        assert flags.refresh()
        assert time.monotonic() - began_s < self.hedge_after_s
