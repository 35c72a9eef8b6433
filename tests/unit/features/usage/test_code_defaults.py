"""The removal of a killed flag, while a program reports that the default in its code is true."""

import json
from urllib.parse import urlencode

from onevalue.document.key_tags import key_tags
from onevalue.features.usage import notes
from onevalue.flags.review.findings import Code
from tests.support.features.page_node import JSON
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

    def send_patch(self, patch, query="", **headers):
        headers = {**JSON, **{name.replace("_", "-"): text for name, text in headers.items()}}
        return self.node.request("PATCH", f"/v1/value?{query}", json.dumps(patch).encode(), headers).status

    def test_the_node_refuses_a_patch_without_a_condition(self):
        for patch in (*({"shop": {name: None}} for name in KILLED), {"shop": None}, {"shop": []}):
            for query in ("", "force=true", "for=60"):
                assert self.send_patch(patch, query) == 428, (patch, query)
        assert self.shop() == DOCUMENT["shop"]

    def test_the_node_accepts_a_removal_that_turns_nothing_on(self):
        assert self.send_patch({"shop": dict.fromkeys(OTHERS)}) == 200

    def test_a_condition_must_cover_the_flag(self):
        def if_key(*path):
            return urlencode({"if_key": key_tags(DOCUMENT, [path])}, doseq=True)

        assert self.send_patch({"shop": {"refunds": None}}, if_key("billing")) == 428
        assert self.send_patch({"shop": {"refunds": None}}, if_key("shop")) == 200
        assert self.send_patch({"shop": {"nav": None}}, if_key("shop", "nav")) == 200
        assert self.send_patch({"shop": {"ads": None}}, If_Match="*") == 200

    def test_the_command_of_the_last_release_removes_it_after_its_own_question(self):
        assert self.send_patch({"shop": {"refunds": None}}, User_Agent="onevalue") == 200

    def test_yes_also_passes_the_dry_run_of_warnings_as_errors(self):
        assert self.run_("set", ".shop.refunds=null", "--yes", "--warnings-as-errors")[0] == 0

    def test_yes_removes_its_group(self):
        assert self.run_("set", ".shop=null", "--yes")[0] == 0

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
