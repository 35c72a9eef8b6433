"""OFREP with many flags and many browsers. Evaluating a flag takes virtual time here."""

import gc
import json
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.flagd_and_ofrep import evaluation
from onevalue.features.flagd_and_ofrep.ofrep.routes import EVENTS
from onevalue.store.store import Source
from tests.support.features.redis_node import TurnReactor
from tests.support.flags.ofrep import FLAGS, ON, evaluate_flag, node_with
from tests.support.golden import check_wording
from tests.support.store.writes import EMPTY, write
from tests.support.web.node import WebNode

HALF = {"enabled": True, "enabled_for": {"percent": 50}}
FOR_PRO = {**ON, "targeting": {"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]}}


class LoadTests(SynchronousTestCase):
    def start(self, flag, count, cost_s):
        self.clock = TurnReactor()
        state = write(EMPTY, {f"f{number}": flag for number in range(count)}, "a")
        self.node = WebNode(state=state, options=["--ofrep"], clock=self.clock)
        self.evaluated = 0
        evaluate = evaluation.Flag.evaluate

        def evaluate_slowly(flag, *arguments):
            self.evaluated += 1
            self.clock.rightNow += cost_s
            return evaluate(flag, *arguments)

        self.patch(evaluation.Flag, "evaluate", evaluate_slowly)
        self.patch(evaluation, "time", SimpleNamespace(thread_time=self.clock.seconds))

    def fetch(self):
        return self.node.start_request("POST", FLAGS, b'{"context": {"targetingKey": "ann"}}')

    def response_on(self, wire):
        self.clock.pump([0.001] * 500)
        [response] = wire.take_responses()
        return response

    def change(self, fields):
        state = self.node.store.current
        self.node.store.merge(write(state, fields, "a"), Source.EVENT)

    def test_no_audience_fails_for_lack_of_time(self):
        self.start(HALF, 100, 0.01)
        assert sum("value" in flag for flag in self.response_on(self.fetch()).json["flags"]) == 100

    def test_the_time_for_rules_grows_with_their_number(self):
        self.start(FOR_PRO, 400, 0.0008)
        assert sum("value" in flag for flag in self.response_on(self.fetch()).json["flags"]) == 400

    def test_many_requests_do_not_prolong_a_turn(self):
        self.start(HALF, 100, 0.0001)
        for _ in range(10):
            self.fetch()
        assert 0 < self.evaluated < 50

    def test_evaluation_pauses_after_a_change(self):
        self.start(HALF, 200, 0.0001)
        self.change({"other": 1})
        wire = self.fetch()
        self.clock.pump([0] * 20)
        assert self.evaluated < 50
        assert self.response_on(wire).status == 200

    def test_a_waiting_request_gets_the_newest_flags(self):
        self.start({**HALF, "enabled_for": {"users": ["ann"]}}, 100, 0.0001)
        self.fetch()
        waiting = self.fetch()
        self.change({"f99": {"enabled": False}})
        assert evaluate_flag(self.node, "f0").status == 200  # the running request has yet to prepare the old f99
        assert self.response_on(waiting).json["flags"][-1]["value"] is False

    def test_requests_beyond_the_capacity_are_refused(self):
        self.start(HALF, 100, 0.038)
        responses = [*map(self.response_on, [self.fetch() for _ in range(5)])]
        assert [response.status for response in responses] == [200, 200, 200, 429, 429]
        assert "retry-after" in responses[-1].headers
        check_wording(responses[-1].json["errorDetails"])
        assert self.response_on(self.fetch()).status == 200

    def test_a_browser_that_leaves_costs_nothing_more(self):
        self.start(HALF, 100, 0.0001)
        for wire in (self.fetch(), self.fetch()):
            wire.lose()
        self.evaluated = 0
        assert self.response_on(self.fetch()).status == 200
        assert self.evaluated == 100

    def test_no_garbage_collection_counts_as_the_time_of_a_rule(self):
        could_collect = []
        self.patch(evaluation, "targeting", lambda *_: could_collect.append(gc.isenabled()))
        evaluate_flag(node_with({"sale": FOR_PRO}), "sale")
        assert could_collect == [False]
        assert gc.isenabled()


class EventTests(SynchronousTestCase):
    def setUp(self):
        nav = {"enabled": True, "enabled_for": {"segments": ["staff"]}}
        value = {"flags": {"nav": nav, "sale": True}, "segments": {"staff": {"users": ["ann"]}}, "shop": {"pay": True}}
        self.first = write(EMPTY, value, "a")
        self.node = WebNode(state=self.first, options=["--ofrep"])

    def last_event(self):
        return self.node.start_request("GET", EVENTS).take_bytes().partition(b"id: ")[2]

    def is_announced(self, patch):
        before = self.last_event()
        headers = {"Content-Type": "application/merge-patch+json"}
        assert self.node.request("PATCH", "/v1/value", json.dumps(patch).encode(), headers).status == 200
        return self.last_event() != before

    def test_a_change_that_browsers_cannot_see_causes_no_event(self):
        assert not self.is_announced({"shop": {"pay": False}})
        assert not self.is_announced({"segments": {"unused": {"users": ["bob"]}}})

    def test_each_visible_change_causes_one(self):
        assert self.is_announced({"segments": {"staff": {"users": ["bob"]}}})
        assert self.is_announced({"metadata": {"version": 2}})
        assert self.is_announced({"flags": {"sale": None}})
        assert self.is_announced({"flags": {"nav": None}})
        assert self.is_announced({"flags": None})

    def test_a_merge_causes_one_because_the_other_node_may_have_served_old_flags(self):
        assert self.is_announced({"flags": {"sale": False}})
        before = self.last_event()
        self.node.store.merge(write(self.first, {"shop": {"pay": False}}, "b"), Source.EVENT)
        assert self.last_event() != before
