"""The heartbeats of `watch --exec` and of `watch()` reach another member than their stream, as behind a balancer."""

from dataclasses import dataclass
from types import SimpleNamespace

import pytest
from twisted.internet.defer import inlineCallbacks
from twisted.internet.threads import deferToThread

from onevalue.cli.watch import heartbeat
from onevalue.cli.watch.heartbeat import Heartbeat
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import document_of
from onevalue.common.protocol.stream_ids import addressed_id
from onevalue.replication.broadcaster import Broadcaster
from tests.support.client.blocking_client import wait_until
from tests.support.node.whole_node import WholeNodeTestCase


@dataclass
class Balanced(Nodes):
    """Opens streams at its URL, and sends all other requests to `other_url`."""

    other_url: str = ""

    def send(self, _url, request, more_s=0.0):
        return super().send(self.other_url, request, more_s)


def programs_in_sync(url):
    return document_of(Nodes([url]).read("/v1/fleet"))["programs"]["have"]


def has_hung_watcher(url):
    return b"`watch --exec reload` on " in Nodes([url]).read("/v1/status").body


def until(check):
    return deferToThread(wait_until, check)


@pytest.mark.slow
class BalancerTests(WholeNodeTestCase):
    @inlineCallbacks
    def setUp(self):
        super().setUp()
        self.patch(heartbeat, "TICK_S", 0.01)
        self.patch(heartbeat, "INTERVAL_S", 0.1)
        self.owner = self.start("owner", host="127.0.0.1")
        other = self.start("other", f"--join={self.address(self.owner)}", "--join-timeout=0.5", host="127.0.0.1")
        replicator = self.part(other, Broadcaster).replicator
        yield self.until(lambda: replicator.is_present("owner"), "the members know each other")
        self.owner_url = self.url(self.owner)
        self.other_url = self.url(other)
        self.nodes = Balanced([self.owner_url], other_url=self.other_url)

    def start_hung_watcher(self):
        watcher = Heartbeat(self.nodes, "/usr/bin/reload", SimpleNamespace(state="hung"))
        self.addCleanup(deferToThread, watcher.sign_off)
        watcher.connected(self.owner_url, "owner")
        return watcher

    @inlineCallbacks
    def test_receipts_count_at_the_member_with_the_stream(self):
        watched = self.nodes.watch(name="shop")
        self.addCleanup(watched.stop)
        yield deferToThread(lambda: watched.value)
        yield until(lambda: programs_in_sync(self.owner_url) == 1)
        yield deferToThread(Nodes([self.owner_url]).set, "new")
        yield until(lambda: programs_in_sync(self.owner_url) == 1)
        assert watched.value == "new"

    @inlineCallbacks
    def test_progress_is_recorded_only_at_the_member_with_the_stream(self):
        watcher = self.start_hung_watcher()
        yield until(lambda: has_hung_watcher(self.owner_url))
        assert not (yield deferToThread(has_hung_watcher, self.other_url))
        yield deferToThread(watcher.sign_off)
        yield until(lambda: not has_hung_watcher(self.owner_url))

    @inlineCallbacks
    def test_progress_follows_the_stream_once_its_member_has_left(self):
        watcher = self.start_hung_watcher()
        yield until(lambda: has_hung_watcher(self.owner_url))
        yield self.owner.stopService()
        watcher.connected(self.other_url, "other")
        yield until(lambda: has_hung_watcher(self.other_url))

    @inlineCallbacks
    def test_a_receipt_for_an_unknown_stream_is_refused(self):
        receipt = {"id": addressed_id("unknown", "owner"), "tag": "1-00"}
        response = yield deferToThread(self.nodes.ask, "/v1/heartbeat", receipt)
        assert response.status == 409
