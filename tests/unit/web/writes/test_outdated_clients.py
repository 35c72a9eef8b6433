"""Our command before 0.15 sends neither `kind` nor `literal`. Only the writes that depend on them are refused."""

import json
from urllib.parse import urlencode

from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.key_tags import KeyTag
from onevalue.writing.kinds import APPLY_MARK
from tests.support.web.node import WebNode

NAV = {"enabled": True, "enabled_for": {"percent": 10}}
VALUE = {"nav": NAV, "checkout": True, "rps": 10}
JOB = "PR 7 (apply 5d41402a..7d793037)"
UNDO = "undo of 2-149462b812030853"


class OutdatedClientTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode()
        assert self.node.request("PUT", "/v1/value", json.dumps(VALUE).encode()).status == 200

    @property
    def state(self):
        return self.node.store.current

    def send(self, body, method="PATCH", agent="onevalue", *, is_conditional=True, **query):
        headers = {"User-Agent": agent, "Content-Type": "application/json"}
        if is_conditional:
            headers["If-Match"] = f'"{self.state.tag}"'
        return self.node.request(method, f"/v1/value?{urlencode(query)}", json.dumps(body).encode(), headers).status

    def test_a_job_or_an_undo_without_its_kind_is_refused(self):
        for message in (JOB, UNDO):
            assert self.send({"rps": 20}, message=message) == 400
            assert self.send(VALUE | {"rps": 20}, "PUT", message=message) == 400
        assert self.state.value == VALUE

    def test_a_job_that_only_takes_away_is_written_as_a_plain_write(self):
        assert self.send({"nav": {"enabled_for": {"percent": 5}}}, message=JOB) == 200
        assert self.send(self.state.value | {"checkout": False}, "PUT", message=JOB) == 200
        assert self.state.value["checkout"] is False
        assert not APPLY_MARK.search(self.state.message)

    def test_a_job_may_repeat_a_kill_or_change_nothing(self):
        for patch in ({"checkout": False}, {"checkout": False}, {}):
            assert self.send(patch, message=JOB) == 200

    def test_a_job_with_its_kind_keeps_its_mark(self):
        assert self.send({"rps": 20}, message=JOB, kind="apply") == 200
        assert self.state.message == JOB

    def test_an_empty_kind_is_not_taken_for_a_stated_one(self):
        assert self.send({"rps": 20}, message=JOB, kind="") == 400

    def test_a_write_without_a_mark_needs_no_kind(self):
        assert self.send({"rps": 20}) == 200
        assert self.send({"rps": 30}, message="INC-412") == 200

    def test_true_in_place_of_a_flag_is_refused_under_either_condition(self):
        assert self.send({"nav": True}) == 400
        assert self.send({"nav": True}, is_conditional=False, if_key=KeyTag.of(VALUE, ("nav",)).text) == 400

    def test_false_in_place_of_a_flag_turns_it_off(self):
        assert self.send({"nav": False}) == 200
        assert self.state.value["nav"] == NAV | {"enabled": False}

    def test_true_is_written_where_its_meaning_is_clear(self):
        assert self.send({"new": True}) == 200
        assert self.send({"nav": True}, is_conditional=False) == 200
        assert self.send({"nav": True}, literal="false") == 200
        assert self.state.value["nav"] == NAV

    def test_other_clients_are_not_refused(self):
        assert self.send({"nav": True, "rps": 20}, agent="curl/8", message=JOB) == 200
