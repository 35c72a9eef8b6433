"""A write that uses a new spelling, while a Python program of 0.15 evaluates the flag."""

import json
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from onevalue import FixedFlags
from onevalue.client.usage.reports import Reports
from onevalue.document.paths import patched
from onevalue.flags.review.findings import Code
from tests.support.features.usage_node import DAY_S, UsageNode, UsageTestCase, check
from tests.support.golden import check_wording

NAV = {"enabled": True, "enabled_for": {"percent": 50, "segments": ["staff"]}, "split": {"a": 1, "b": 1}}
SHOP = {"cart": True, "sale": True, "nav": NAV, "segments": {"staff": {"users": ["ann"]}}}
DOCUMENT = {"shop": SHOP}

PARENT = '.shop.nav.disabled_for={"$without": ["shop.cart"]}'
OF_AUDIENCES = (
    PARENT,
    '.shop.nav.enabled_for.rules={"qa": {"email": {"contains": "+qa"}}}',
    '.shop.segments.staff.rules={"qa": {"email": {"contains": "+qa"}}}',
)
OF_SPLITS = (
    '.shop.nav.split.by="org"',
    '.shop.nav.split.pinned={"a": {"users": ["qa1"]}}',
    '.shop.nav.split.values={"off": "none", "a": "x", "b": "y"}',
)


class OutdatedProgramTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        self.start("shop.nav")

    def start(self, name):
        """tests/e2e/upgrades/test_previous_clients.py has the real client."""
        self.node = UsageNode(DOCUMENT)
        fields = {"program": "api", "select": "", "connected_s": 0, "checks": [check(name)]}
        assert self.node.post_report({**fields, "missing_in": [], "partial": False}).status == 200

    def shop(self):
        return self.node.get("/v1/value").json["value"]["shop"]

    def test_a_script_needs_yes(self):
        errors = []
        for assignment in (*OF_AUDIENCES, *OF_SPLITS):
            self.start("shop.nav.variant")
            status, _, err = self.run_("set", assignment)
            assert status == 1, assignment
            assert self.shop() == SHOP
            assert self.run_("set", assignment, "--yes")[0] == 0
            errors.append(err)
        check_wording("".join(errors))

    def test_a_split_does_not_concern_a_program_that_asks_for_no_variant(self):
        for assignment in OF_SPLITS:
            assert self.run_("set", assignment)[0] == 0, assignment

    def test_the_other_commands_need_yes_too(self):
        for arguments in (("flag", ".shop.nav", "--requires", "shop.cart"), ("rollout", PARENT)):
            status, _, err = self.run_(*arguments)
            assert status == 1, arguments
            assert "0.15" in err
            assert self.shop() == SHOP
        assert self.run_("flag", ".shop.nav", "--requires", "shop.cart", "--yes")[0] == 0

    def test_a_terminal_asks(self):
        assert self.at_terminal("set", PARENT, types="n\n")[0] == 1
        assert self.shop() == SHOP
        assert self.at_terminal("set", PARENT, types="y\n")[0] == 0

    def test_a_job_writes_only_its_kills(self):
        commit = {"shop": {"sale": False, "nav": {"disabled_for": {"$without": ["shop.cart"]}}}}
        with TemporaryDirectory() as directory:
            file, base = Path(directory, "prod.json"), Path(directory, "base.json")
            file.write_text(json.dumps(patched(DOCUMENT, commit)))
            base.write_text(json.dumps(DOCUMENT))
            assert self.run_("apply", str(file), "--base", str(base))[0] == 1
            assert self.shop() == {**SHOP, "sale": False}
            assert self.run_("apply", str(file), "--base", str(base), "--yes")[0] == 0
        assert self.shop() == patched(DOCUMENT, commit)["shop"]

    def test_the_web_ui_warns(self):
        child = {**NAV, "disabled_for": {"$without": ["shop.cart"]}}
        assert self.node.preview("set", ".shop.nav", json.dumps(child)).json["dangers"] == [Code.OUTDATED_PROGRAM]

    def test_later_writes_of_the_flag_need_nothing(self):
        assert self.run_("set", PARENT, "--yes")[0] == 0
        assert self.run_("flag", ".shop.nav", "--requires", "shop.sale")[0] == 0

    def test_a_program_that_checks_another_flag_does_not_count(self):
        self.start("shop.cart")
        assert self.run_("set", PARENT)[0] == 0

    def test_a_program_that_has_stopped_checking_does_not_count(self):
        self.node.clock.advance(2 * DAY_S)
        assert self.run_("set", PARENT)[0] == 0

    def test_an_upgraded_program_does_not_count(self):
        self.node.clock.advance(3600)
        flags = FixedFlags(DOCUMENT)
        flags.enabled("shop.nav", "ann")
        request = Reports(flags._recorder, "api", None, "p1", Random(1)).due(0)
        assert self.node.post_report(json.loads(request.body)).status == 200
        assert self.run_("set", PARENT)[0] == 0

    def test_a_hook_without_a_version_does_not_count(self):
        self.node = UsageNode(DOCUMENT)
        self.node.report("go", check("shop.nav"))
        assert self.run_("set", PARENT)[0] == 0
