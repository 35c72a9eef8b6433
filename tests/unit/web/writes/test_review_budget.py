"""A preview or a dry run may stop at any point. It then says so, claims nothing, and never stands in a kill's way."""

import json
from itertools import count

from onevalue.web.writes.reviews import REVIEW_TIME_MAX_S
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.costly_requests import numbered
from tests.support.features.page_node import JSON, RULES, PageNode
from tests.support.flags.examples import on_for
from tests.support.web.secured_node import ADMIN, READER, SecuredNode

DOCUMENT = {
    "nav": on_for(percent=50, segments={"staff": True}),
    "sale": {**RULES, "targeting": {}},
    "segments": {"staff": {"users": {"ann": True, "bob": True}}},
    **numbered(10),
}
LAUNCH = {"sale": {"targeting": RULES["targeting"]}}
"""This turns a flag on without naming its switch, which a guard refuses."""


class Meter:
    """A CPU clock on which the budget lasts for a number of checks."""

    def __init__(self):
        self.checks_max = 0
        self._now_s = 0.0

    def __call__(self):
        self._now_s += REVIEW_TIME_MAX_S / (self.checks_max + 0.5)
        return self._now_s


def is_unfinished(response):
    return any(finding["code"] == "unfinished_review" for finding in response.json.get("findings", ()))


class BudgetTestCase(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.meter = Meter()
        self.node = PageNode(DOCUMENT, cpu_clock=self.meter)

    def stopped_responses(self, request):
        """Repeat a request with growing budgets. Return the unfinished responses, and the first other one."""
        stopped = []
        for self.meter.checks_max in count(0, 5):
            response = request()
            if not is_unfinished(response):
                assert len(stopped) > 3, response.body
                return stopped, response
            stopped.append(response)
        raise AssertionError

    def send(self, path, patch):
        return self.node.request("PATCH", path, json.dumps(patch).encode(), JSON)


class DryRunTests(BudgetTestCase):
    def test_a_stopped_dry_run_fails_and_leaves_no_partial_result_behind(self):
        patch = {"segments": {"staff": {"users": {"eve": True}}}}
        stopped, complete = self.stopped_responses(lambda: self.send("/v1/value/dry-run", patch))
        assert {response.status for response in stopped} == {413}
        self.node = PageNode(DOCUMENT)
        assert complete.json == self.send("/v1/value/dry-run", patch).json

    def test_a_stopped_guard_does_not_pass_a_launch(self):
        stopped, complete = self.stopped_responses(lambda: self.send("/v1/value/dry-run", LAUNCH))
        assert not any("value" in response.json for response in stopped)
        assert complete.status == 422

    def test_a_schema_is_not_asked_for_errors_that_would_exhaust_the_memory(self):
        self.node = PageNode({}, {"additionalProperties": {"additionalProperties": {"type": "boolean"}}})
        assert self.send("/v1/value/dry-run", {"shop": numbered(500, 1)}).status == 422
        assert is_unfinished(self.send("/v1/value/dry-run", {"x" * 100_000: numbered(500, 1)}))

    def test_the_guards_of_a_write_have_no_budget(self):
        assert is_unfinished(self.send("/v1/value/dry-run", LAUNCH))
        assert self.send("/v1/value", LAUNCH).status == 422
        assert self.send("/v1/value", {"nav": {"enabled": False}}).status == 200


class UndoTests(BudgetTestCase):
    def setUp(self):
        super().setUp()
        self.node = SecuredNode(cpu_clock=self.meter)
        for patch in ({"pay": {"rps": 20}}, {"shop": {"checkout": False}}):
            assert self.node.call(ADMIN, "PATCH /v1/value", patch).status == 200

    def test_beyond_the_budget_the_preview_names_the_group_of_a_flag_that_comes_on(self):
        for token in (READER, ADMIN):
            assert self.node.call(token, "GET /v1/undo").json["revives"] == [".shop"]
        self.meter.checks_max = 10_000
        assert self.node.call(READER, "GET /v1/undo").json["revives"] == [".shop.checkout"]

    def test_beyond_the_budget_an_undo_that_only_turns_switches_off_is_no_revival(self):
        assert self.node.call(ADMIN, "PATCH /v1/value", {"shop": {"checkout": True}}).status == 200
        assert "revives" not in self.node.call(ADMIN, "GET /v1/undo").json

    def test_beyond_the_budget_the_end_of_a_temporary_kill_is_a_revival(self):
        assert self.node.call(ADMIN, "PATCH /v1/value", {"shop": {"checkout": True}}).status == 200
        assert self.node.call(ADMIN, "PATCH /v1/value?for=60", {"shop": {"checkout": False}}).status == 200
        assert self.node.call(ADMIN, "GET /v1/undo").json["revives"] == [".shop"]


class CommandTests(BudgetTestCase):
    def test_the_warning_fails_a_launch_unless_yes_accepts_it(self):
        status, _, err = self.run_("flag", ".nav", "60%", "--warnings-as-errors")
        assert status == 1
        assert "too large for the node to check" in err
        assert self.node.value == DOCUMENT
        assert self.run_("flag", ".nav", "60%", "--warnings-as-errors", "--yes")[0] == 0

    def test_the_warning_does_not_fail_what_only_takes_away(self):
        for words in (
            ("flag", ".nav", "10%"),
            ("set", ".segments.staff.users.ann=null"),
            ("set", ".nav.disabled_for.users.eve=true"),
            ("set", ".n0=false"),
            ("flag", ".nav", "off"),
            ("flag", ".nav", "off"),
        ):
            status, _, err = self.run_(*words, "--warnings-as-errors")
            assert status == 0, err

    def test_a_stopped_dry_run_fails_unless_yes_accepts_it(self):
        file = json.dumps({**DOCUMENT, "new": True}).encode()
        for words in (("flag", ".nav", "60%", "--dry-run"), ("apply", "-", "--dry-run")):
            status, _, err = self.run_(*words, stdin=file)
            assert status == 1
            assert "did not finish" in err
            assert self.run_(*words, "--yes", stdin=file)[0] == 0

    def test_a_stopped_dry_run_of_a_kill_succeeds(self):
        file = json.dumps({**DOCUMENT, "n0": False}).encode()
        assert self.run_("apply", "-", "--overwrite", ".n0", "--dry-run", stdin=file)[0] == 0
        assert self.run_("flag", ".nav", "off", "--dry-run")[0] == 0

    def test_the_warning_does_not_fail_a_job_that_only_kills(self):
        file = json.dumps({**DOCUMENT, "n0": False}).encode()
        status, _, err = self.run_("apply", "-", "--overwrite", ".n0", "--warnings-as-errors", stdin=file)
        assert status == 0, err
        assert self.node.value["n0"] is False


class PreviewTests(BudgetTestCase):
    def test_a_kill_always_gets_its_patch(self):
        for request in (("off", ".nav"), ("percent", ".nav", "5%"), ("exclude", ".segments.staff", "users=ann")):
            stopped, complete = self.stopped_responses(lambda request=request: self.node.preview(*request))
            assert {response.json["patch"] for response in stopped} == {complete.json["patch"]}
            assert self.node.write_reviewed(stopped[0].json) == 200

    def test_an_override_can_always_be_ended(self):
        self.node.override({"nav": {"enabled_for": {"percent": 100}}})
        [override] = self.node.get("/v1/status").json["temporary"]
        preview = self.node.preview("end", override["path"], override["timer"])
        assert is_unfinished(preview)
        assert self.node.write_reviewed(preview.json) == 200

    def test_a_stopped_preview_of_a_launch_stays_conditional(self):
        text = json.dumps(RULES["targeting"])
        stopped, complete = self.stopped_responses(lambda: self.node.preview("set", ".sale.targeting", text))
        assert all(response.json["if_key"] == complete.json["if_key"] for response in stopped)

    def test_a_stopped_review_of_a_whole_value_warns(self):
        response = self.node.preview("review", ".", json.dumps({**DOCUMENT, "n0": False}))
        assert is_unfinished(response)
        assert response.json["warnings"]

    def test_a_large_edit_that_cannot_be_planned_is_refused(self):
        assert self.node.preview("add", ".big", json.dumps(numbered(2000))).status == 413
