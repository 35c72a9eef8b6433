"""Heartbeats that reach another member than the one with their stream."""

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.features.receipts.forwarding import WAITING_MAX, Forwarder
from onevalue.features.receipts.heartbeats import BATCH_LENGTH_MAX, Heartbeat, encode_batch, parse_batch
from onevalue.features.receipts.routes import HeartbeatRoutes
from onevalue.programs.tally import OVERDUE_AFTER_S
from onevalue.replication.feature_calls import CALL_TIME_MAX_S
from tests.support.web.node import WebNode


class ForwardingTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.calls = []
        self.forwarder = Forwarder(self.clock, self)
        self.forwarder.startService()
        self.owner = WebNode(serves=False)
        self.programs = self.owner.context.programs
        self.programs.connect("s1", "api", "10.2.0.7")

    def is_present(self, name):
        return name == "n1"

    def call(self, _name, body):
        self.calls.append((body, Deferred()))
        return self.calls[-1][1]

    def forward(self, stream_id, member="n1", kept=""):
        return self.forwarder.forward(member, Heartbeat(stream_id, self.owner.store.current.tag, kept))

    def deliver(self):
        body, response = self.calls.pop()
        routes = HeartbeatRoutes("n1", self.programs, self.forwarder, self.owner.context.access)
        Deferred.fromCoroutine(routes.receive_batch(body)).chainDeferred(response)
        return len(parse_batch(body))

    def test_receipts_that_arrive_during_a_call_form_the_next_batch(self):
        results = [self.forward(stream_id) for stream_id in ("s1", "unknown", "s1")]
        assert [self.deliver(), self.deliver()] == [1, 2]
        assert [self.successResultOf(result) is not None for result in results] == [True, False, True]
        assert self.programs.tally().have == 1

    def test_no_receipt_is_accepted_for_a_silent_or_unknown_member(self):
        results = [self.forward("s1"), self.forward("s1"), self.forward("s1", "gone")]
        self.clock.advance(CALL_TIME_MAX_S)
        assert [self.successResultOf(result) for result in results] == [None] * 3

    def test_the_log_says_that_a_call_timed_out(self):
        self.forward("s1")
        with capturedLogs() as events:
            self.clock.advance(CALL_TIME_MAX_S)
        assert [formatEvent(event) for event in events] == ["cannot forward heartbeats to n1: timed out"]

    def test_batches_and_waiting_heartbeats_are_bounded(self):
        results = [self.forward("s1") for _ in range(WAITING_MAX + 1)]
        assert self.successResultOf(results[-1]) is None
        assert [self.deliver(), self.deliver()] == [1, BATCH_LENGTH_MAX]

    def test_a_program_that_disconnects_does_not_affect_its_batch(self):
        gone = self.forward("s1")
        waiting = self.forward("s1")
        gone.cancel()
        self.failureResultOf(gone)
        assert [self.deliver(), self.deliver()] == [1, 1]
        assert self.successResultOf(waiting) is not None

    def test_stopping_refuses_the_waiting_heartbeats(self):
        waiting = self.forward("s1")
        self.successResultOf(self.forwarder.stopService())
        assert [self.successResultOf(waiting), self.successResultOf(self.forward("s1"))] == [None, None]

    def test_a_response_with_too_few_results_confirms_nothing(self):
        result = self.forward("s1")
        self.calls.pop()[1].callback(b'{"results": []}')
        assert self.successResultOf(result) is None

    def test_a_malformed_batch_is_rejected(self):
        receipt = Heartbeat("s1", "tag")
        batches = [[receipt] * (BATCH_LENGTH_MAX + 1), [Heartbeat("s1", state="asleep")], [Heartbeat("x" * 999, "tag")]]
        for body in (b"[]", b'{"heartbeats": [1]}', b'{"heartbeats": [{"tag": 1}]}', *map(encode_batch, batches)):
            with pytest.raises(RemoteProtocolError):
                parse_batch(body)

    def test_kept_keys_are_named_until_the_program_agrees(self):
        for kept, count in ((".shop.checkout", 1), ("", 0)):
            self.forward("s1", kept=kept)
            self.deliver()
            self.owner.clock.advance(OVERDUE_AFTER_S)
            problems = self.programs.problems(failure_is_reported=False)
            assert [".shop.checkout" in problem.text for problem in problems] == [True] * count
