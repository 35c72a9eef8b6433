"""The removal of a killed flag, while a program reports that the default in its code is true."""

import json

from onevalue.features.usage import notes
from onevalue.flags.review.findings import Code
from tests.support.features.usage_node import DAY_S, UsageNode, UsageTestCase, check

FLAGD = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}
KILLED = {
    "refunds": False,
    "nav": {"enabled": False, "enabled_for": {"percent": 10}},
    "ads": {"enabled": True, "enabled_for": {"percent": 0}},
    "sale": FLAGD,
}
OTHERS = {"search": True, "disabled": {**FLAGD, "state": "DISABLED"}, "safe": False, "unused": False}
DOCUMENT = {"shop": KILLED | OTHERS, "billing": {"invoices": True}}


class RemovalTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        self.node = UsageNode(DOCUMENT)
        self.report()

    def report(self):
        names = [f"shop.{name}" for name in (*KILLED, "search", "disabled")]
        self.node.report("api", check(*names, default=True), check("shop.safe", default=False))

    def shop(self):
        return self.node.get("/v1/value").json["value"].get("shop", {})

    def test_a_script_needs_yes(self):
        for name in KILLED:
            status, _, err = self.run_("set", f".shop.{name}=null")
            assert status == 1, name
            assert "--yes" in err
            assert name in self.shop()
            assert self.run_("set", f".shop.{name}=null", "--yes")[0] == 0
            assert name not in self.shop()

    def test_a_removal_that_turns_nothing_on_needs_nothing(self):
        for name in OTHERS:
            assert self.run_("set", f".shop.{name}=null")[0] == 0, name

    def test_no_other_way_to_remove_it_gets_past_the_question(self):
        rest = {name: value for name, value in DOCUMENT["shop"].items() if name != "refunds"}
        for arguments in (
            ("set", f".shop={json.dumps(rest)}"),
            ("set", ".shop.refunds=null", "--warnings-as-errors"),
            ("set", ".shop.refunds=null", "--for", "1h"),
            ("set", json.dumps({**DOCUMENT, "shop": rest}), "--if-match", "*"),
            ("rollout", ".shop.refunds=null"),
        ):
            status, _, err = self.run_(*arguments)
            assert status == 1, arguments
            assert "removing it turns it on" in err
            assert "refunds" in self.shop()

    def test_a_terminal_asks(self):
        assert self.at_terminal("set", ".shop.refunds=null", types="n\n")[0] == 1
        assert "refunds" in self.shop()
        assert self.at_terminal("set", ".shop.refunds=null", types="y\n")[0] == 0
        assert "refunds" not in self.shop()

    def test_a_program_that_has_stopped_checking_does_not_count(self):
        self.node.clock.advance(2 * DAY_S)
        assert self.run_("set", ".shop.refunds=null")[0] == 0

    def test_the_node_does_not_refuse(self):
        self.node.write("PATCH", {"shop": {"refunds": None}})
        assert "refunds" not in self.shop()

    def test_each_flag_has_a_finding_even_if_the_notes_are_abridged(self):
        self.patch(notes, "SUBJECTS_MAX", 1)
        self.patch(notes, "NOTES_PER_CODE_MAX", 1)
        findings = self.node.preview("remove", ".shop").json["findings"]
        paths = {finding["path"] for finding in findings if finding["code"] == Code.REVIVED_BY_DEFAULT}
        assert paths == {f".shop.{name}" for name in KILLED}

    def test_the_web_ui_warns(self):
        assert len(self.node.preview("remove", ".shop.refunds").json["warnings"]) == 1
        assert self.node.preview("remove", ".shop.safe").json["warnings"] == []

    def test_such_a_flag_is_not_ready_to_remove(self):
        self.node.clock.advance(31 * DAY_S)
        self.report()
        flags = json.loads(self.run_("flag", ".shop", "--json")[1])["flags"]
        assert {flag["name"] for flag in flags if flag["ready_to_remove"]} == {f"shop.{name}" for name in OTHERS}
        assert set(self.node.get("/v1/page/usage").json["revived_by_default"]) == {f".shop.{name}" for name in KILLED}
