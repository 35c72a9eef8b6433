"""The Twisted client reports its checks, and stops within a second whatever the node does."""

import json
import random

from twisted.trial.unittest import SynchronousTestCase

from onevalue.client import Client
from onevalue.client.usage.reports import FIRST_PAUSE_MAX_S, LAST_REPORT_TIME_MAX_S, PAUSE_S
from tests.support.client.scripted_node import Net, event


def report_in(peer):
    head, _, body = peer.request.partition(b"\r\n\r\n")
    assert head.startswith(b"POST /v1/usage ")
    return json.loads(body)


class TwistedReportTests(SynchronousTestCase):
    def setUp(self):
        self.net = Net()
        self.watched = Client(self.net, ["http://10.0.0.1:81"], rng=random.Random(1)).watch(name="api")
        self.stream = self.net.accept()
        self.stream.stream(event(5, {"sale": True}))

    def next_report(self, pause_s):
        self.net.advance(pause_s)
        peer = self.net.accept()
        peer.respond(200, {})
        return report_in(peer)

    def test_only_a_read_of_the_value_makes_it_partial(self):
        assert b"Onevalue-Usage: reports" in self.stream.request
        reading = self.successResultOf(self.watched.ready())
        assert self.watched.enabled("sale")
        report = self.next_report(FIRST_PAUSE_MAX_S)
        assert report["checks"][0]["names"] == ["sale"]
        assert not report["partial"]
        assert reading.value == {"sale": True}
        assert self.next_report(PAUSE_S)["partial"]

    def test_stop_waits_a_second_for_the_last_report(self):
        stopping = [self.watched.stop(), self.watched.stop()]
        self.stream.lose()
        peer = self.net.accept()
        assert f"Onevalue-Process: {report_in(peer)['ended']}".encode() in self.stream.request
        self.assertNoResult(stopping[0])
        self.net.advance(LAST_REPORT_TIME_MAX_S)
        peer.lose()
        assert [self.successResultOf(each) for each in [*stopping, self.watched.stop()]] == [None] * 3
        assert self.net.getDelayedCalls() == []

    def test_nothing_is_sent_while_offline(self):
        self.stream.lose()
        self.successResultOf(self.watched.stop())
        assert len(self.net.attempts) == 1

    def test_the_reactors_shutdown_sends_the_last_report(self):
        [(trigger, _, _)] = self.net.triggers["before"]["shutdown"]
        ending = trigger()
        assert self.next_report(0)["ended"]
        self.successResultOf(ending)
