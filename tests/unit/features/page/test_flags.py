"""Flags on the page: their rows, the edits of an audience, and its evaluation."""

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support.page_node import ON_OFF, RULES, PageNode

NAV = {"enabled": True, "owner": "ann", "enabled_for": {"percent": 25, "users": {"a": True, "b": True, "c": False}}}


class FlagTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"nav": NAV})

    def test_a_flag_with_an_audience_is_one_row(self):
        self.node.change("off", ".nav", author="bob", message="INC-1")
        [row] = self.node.rows().values()
        assert (row["on"], row["flag"], row["owner"], row["by"]["message"]) == (False, "25% + 2 users", "ann", "INC-1")
        assert row["audience"] == {"percent": "25", "lists": [["users", ["a", "b"]]]}

    def test_each_edit_names_one_key(self):
        for action, text, patch in (
            ("percent", "0.5%", {"percent": 0.5}),
            ("include", "users=x.y, z", {"users": {"x.y, z": True}}),
            ("exclude", "users=a", {"users": {"a": None}}),
        ):
            assert self.node.change(action, ".nav", text) == {"nav": {"enabled_for": patch}}
        assert self.node.preview("percent", ".nav", "250%").status == 400
        self.node.write("PATCH", {"nav": False})
        assert self.node.preview("percent", ".nav", "5%").status == 400

    def test_evaluation(self):
        self.node.write("PATCH", {"nav": {"enabled_for": {"percent": 0, "seats": {"5": True}}}})
        for user, text, value in (("a", "", True), ("c", "", False), ("", "x=y\n\nseats=5", True)):
            assert self.node.preview("evaluate", ".nav", text, user=user).json["value"] is value

    def test_the_export_decides_what_a_row_shows(self):
        named = {"state": "ENABLED", "variants": {"true": True, "false": False}, "defaultVariant": True}
        lacking = {**NAV, "enabled_for": {"segments": {"staff": True}}}
        flags = {
            "named": named,
            "broken": {**ON_OFF, "state": "on"},
            "lacking": lacking,
            "group": {"variants": {"a": 1}},
        }
        rows = PageNode({"shop": flags}).rows()
        assert {path: (row.get("on"), "problems" in row) for path, row in rows.items()} == {
            ".shop.named": (True, False),
            ".shop.broken": (None, True),
            ".shop.lacking": (True, True),
            ".shop.group.variants.a": (None, False),
        }

    def test_an_edit_of_the_rules_keeps_a_concurrent_off(self):
        node, rules = PageNode({"f": RULES}), {"if": [True, "on"]}
        node.change("off", ".f")
        found = node.preview("set", ".f", json.dumps({**RULES, "targeting": rules}), base=json.dumps(RULES)).json
        node.write("PATCH", json.loads(found["patch"]))
        row = node.rows()[".f"]
        assert (row["on"], json.loads(row["rules"]), found["warnings"]) == (False, rules, [])

    def test_ending_a_temporary_off_restores_all_of_the_rules(self):
        for operator in ("if", "fractional"):
            node = PageNode({"shop": {"f": RULES}})
            node.change("off", ".shop.f", **{"for": 60})
            node.change("end", f".shop.f.targeting.{operator}")
            assert (node.value, node.overrides()) == ({"shop": {"f": RULES}}, [])
