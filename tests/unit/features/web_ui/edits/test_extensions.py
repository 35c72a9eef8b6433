"""Extend counts from the end of a key's present state, as the node has it when the write arrives."""

import json

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.protocol.limits import FOR_MAX_S
from tests.support.features.extensions import extend, preview_extension
from tests.support.features.page_node import JSON, ON_OFF, RULES, PageNode
from tests.support.flags.examples import on_for
from tests.support.web.secured_node import SecuredNode

HOUR_S = 3600
SWITCH = ".sale.enabled"


def killed_for(*ttls_s, flag=None):
    """Each write takes a second."""
    node = PageNode({"sale": flag or on_for(percent=100)})
    for for_s in ttls_s:
        node.override({"sale": False}, for_s)
    return node


def present_state_s(node):
    """Return the time until programs get something else."""
    return node.rows()[".sale"]["forecast"][0]["until"] - node.context.wall_clock()


class ExtensionTests(SynchronousTestCase):
    def test_it_counts_from_the_end_of_a_longer_kill_beneath(self):
        for flag in (True, on_for(percent=100), ON_OFF, RULES):
            node = killed_for(4 * HOUR_S, 15, flag=flag)
            before_s = present_state_s(node)
            path = node.overrides()[0][0]
            assert extend(node, path, 900).status == 200
            assert present_state_s(node) == before_s + 900, flag

    def test_a_child_counts_from_its_own_override(self):
        child = on_for(percent=100) | {"disabled_for": {"$without": ["cart"]}}
        node = PageNode({"cart": True, "sale": child})
        node.override({"cart": False}, 4 * HOUR_S)
        node.override({"sale": False}, 60)
        assert extend(node, SWITCH, 900).status == 200
        assert dict(node.overrides())[SWITCH] == 960

    def test_it_counts_from_a_kill_that_arrived_after_the_preview(self):
        node = killed_for(60)
        preview = preview_extension(node, SWITCH, 900)
        node.override({"sale": False}, 4 * HOUR_S)
        assert extend(node, SWITCH, 900, preview).status == 200
        assert present_state_s(node) == 4 * HOUR_S + 900

    def test_it_must_be_sent_again_after_a_kill_that_was_waiting_for_the_disk(self):
        node = killed_for(60)
        disk = Deferred()
        slow_commit = self.patch(node.journal, "commit", lambda *_: disk)
        node.start_request("PATCH", f"/v1/value?for={4 * HOUR_S}", b'{"sale": false}', JSON)
        slow_commit.restore()
        extension = node.start_request("POST", "/v1/page/end?for=900", json.dumps({"path": SWITCH}).encode(), JSON)
        disk.callback(None)
        assert [response.status for response in extension.take_responses()] == [412]
        assert node.overrides() == [(SWITCH, 4 * HOUR_S)]

    def test_the_preview_has_the_end_however_long_the_dialog_stays_open(self):
        node = killed_for(600)
        preview = preview_extension(node, SWITCH, 900)
        assert preview["forecasts"][0]["after"][0]["until"] == preview["until"]
        node.clock.advance(300)
        extend(node, SWITCH, 900, preview)
        assert node.context.wall_clock() + present_state_s(node) == preview["until"]

    def test_a_kill_that_resumes_after_a_trial_is_not_shortened(self):
        node = killed_for(4 * HOUR_S)
        node.override({"sale": True}, 600)
        node.override({"sale": False}, 15)
        extend(node, SWITCH, 900)
        assert present_state_s(node) == 4 * HOUR_S - 2

    def test_an_on_over_a_kill_counts_from_its_own_end(self):
        node = killed_for(4 * HOUR_S)
        node.override({"sale": True}, 600)
        extend(node, SWITCH, 900)
        assert present_state_s(node) == 1500
        assert node.rows()[".sale"]["forecast"][1]["text"] == "off"

    def test_it_does_not_undo_a_kill_that_arrived_after_the_preview(self):
        node = killed_for(HOUR_S)
        node.override({"sale": True}, 600)
        preview = preview_extension(node, SWITCH, 900)
        node.override({"sale": False}, 60)
        assert extend(node, SWITCH, 900, preview).status == 412
        assert node.value["sale"]["enabled"] is False

    def test_it_does_not_make_a_permanent_kill_temporary(self):
        node = killed_for(60)
        preview = preview_extension(node, SWITCH, 900)
        node.write("PATCH", {"sale": False})
        assert extend(node, SWITCH, 900, preview).status == 409
        assert node.overrides() == []

    def test_a_value_that_outlasts_its_override_counts_from_that_override(self):
        node = PageNode({"sale": on_for(percent=10) | {"schedule": {"2100-01-12T09:00Z": 100}}})
        node.override({"sale": {"enabled_for": {"percent": 10}}}, 60)
        extend(node, ".sale.enabled_for.percent", 900)
        assert node.overrides() == [(".sale.enabled_for.percent", 960)]

    def test_the_result_is_at_most_the_longest_ttl(self):
        node = killed_for(int(FOR_MAX_S) - 60)
        extend(node, SWITCH, HOUR_S)
        assert present_state_s(node) == FOR_MAX_S

    def test_a_request_never_both_ends_and_extends(self):
        node = killed_for(60)
        body = json.dumps({"path": SWITCH, "timer": node.preview("end", SWITCH).json["ends"]}).encode()
        assert node.request("POST", "/v1/page/end?for=900", body, JSON).status == 400
        assert node.overrides() == [(SWITCH, 60)]

    def test_a_token_extends_only_its_own_keys(self):
        node = SecuredNode()
        own = node.create("shop", write=[".sale"])
        other = node.create("search", write=[".search"])
        node.call(own, "PATCH /v1/value", {"sale": True})
        node.call(own, "PATCH /v1/value?for=60", {"sale": False})
        assert node.call(other, "POST /v1/page/end?for=900", {"path": ".sale"}).status == 403
        assert node.call(own, "POST /v1/page/end?for=900", {"path": ".sale"}).status == 200

    def test_an_extension_whose_response_was_lost_is_found(self):
        node = killed_for(60)
        preview = preview_extension(node, SWITCH, 900)
        lost = json.dumps({"since": preview["generation"], "patch": preview["patch"], "for": 900, "extends": True})
        assert node.preview("find_write", ".", lost).json["written"] is None
        extend(node, SWITCH, 900, preview)
        assert node.preview("find_write", ".", lost).json["written"] is not None
