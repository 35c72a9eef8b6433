"""Flags on the page: their rows, the edits of an audience, and its evaluation."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.state import INITIAL_DEFAULT, State
from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.flags.prepared import DOUBLING
from tests.support.web.secured_node import SecuredNode

NAV = {"enabled": True, "owner": "ann", "enabled_for": {"percent": 25, "users": {"a": True, "b": True, "c": False}}}


class FlagTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"nav": NAV})

    def test_a_flag_with_an_audience_is_one_row(self):
        self.node.change("off", ".nav", author="bob", message="INC-1")
        [row] = self.node.rows().values()
        assert (row["on"], row["who"], row["owner"], row["by"]["message"]) == (False, "25% + 2 users", "ann", "INC-1")
        assert row["audience"] == {"percent": "25", "lists": [["users", ["a", "b"]]], "kept_out": []}

    def test_each_edit_names_one_key(self):
        for action, text, patch in (
            ("percent", "0.5%", {"percent": 0.5}),
            ("include", "users=x.y, z", {"users": {"x.y, z": True}}),
            ("include", "\nusers=c\r\n \rusers=d\n", {"users": {"c": True, "d": True}}),
            ("exclude", "users=a", {"users": {"a": None}}),
        ):
            assert self.node.change(action, ".nav", text) == {"nav": {"enabled_for": patch}}
        assert self.node.preview("percent", ".nav", "250%").status == 400
        self.node.write("PATCH", {"nav": 7}, force="true")
        assert self.node.preview("percent", ".nav", "5%").status == 400

    def test_a_split_replaces_the_variants_that_were_read_and_so_is_conditional(self):
        self.node.write("PATCH", {"nav": {"split": {"a": 1, "b": 1}}})
        preview = self.node.preview("split", ".nav", '{"weights": "a=3,c=1"}').json
        assert json.loads(preview["patch"]) == {"nav": {"split": {"a": 3, "b": None, "c": 1}}}
        assert "if_key" in preview
        assert self.node.change("split", ".nav", '{"weights": ""}') == {"nav": {"split": None}}

    def test_evaluation(self):
        self.node.write("PATCH", {"nav": {"enabled_for": {"percent": 0, "seats": {"5": True}}}})
        for user, text, value in (("a", "", "true"), ("c", "", "false"), ("", "x=y\n\nseats=5", "true")):
            assert self.node.preview("evaluate", ".nav", text, user=user).json["text"] == value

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

    def test_flagds_format_shows_its_variants_and_evaluates(self):
        colours = {"state": "ENABLED", "variants": {"red": "#f00", "blue": "#00f"}, "defaultVariant": "red"}
        split = {"fractional": [{"var": "email"}, ["red", 3], ["blue"]]}
        node = PageNode({"f": {**colours, "targeting": {"if": [{"var": "is_staff"}, "blue", split]}}})
        row = node.rows()[".f"]
        variants = {variant["name"]: (variant["text"], variant["share"]) for variant in row["variants"]}
        assert (variants, row["is_split_only"]) == ({"red": ('"#f00"', "75%"), "blue": ('"#00f"', "25%")}, False)
        assert node.preview("evaluate", ".f", "is_staff=true", user="ann").json["text"] == '"#00f"'
        node.change("off", ".f")
        assert "text" not in node.preview("evaluate", ".f", user="ann").json

    def test_a_flag_beyond_the_limits_can_be_turned_off(self):
        node = PageNode({"other": 1})
        node.write("PATCH", {"f": {**ON_OFF, "targeting": DOUBLING}}, force="true")
        row = node.rows()[".f"]
        assert (row["control"], row["on"], row["status"]) == ("switch", True, "invalid")
        node.change("off", ".f")
        assert node.rows()[".f"]["status"] == "off"
        assert node.preview("on", ".f").json["refusal"]

    def test_a_near_miss_is_marked_and_keeps_its_switch(self):
        rows = PageNode({"kill": {"enabled": True, "owner": "ann"}, "db": {"enabled": True, "host": "db1"}}).rows()
        assert (rows[".kill.enabled"]["control"], rows[".kill.enabled"]["status"]) == ("switch", "invalid")
        assert "enabled_for" in rows[".kill.enabled"]["problems"][0]
        assert "problems" not in rows[".db.enabled"]

    def test_a_segment_is_one_row_with_its_members(self):
        segments = {"staff": {"users": {"ann": True}}, "pro": {"plan": "pro"}, "hls": {"length_s": 6}}
        node = PageNode({"segments": segments, "nav": {"enabled": True, "enabled_for": {"segments": ["pro"]}}})
        rows = node.rows()
        assert {path: (row["control"], row.get("used_by")) for path, row in rows.items() if path != ".nav"} == {
            ".segments.staff": ("segment", []),
            ".segments.pro": ("segment", [".nav"]),
            ".segments.hls.length_s": ("number", None),
        }
        node.change("include", ".segments.pro", "plan=team")
        node.change("exclude", ".segments.staff", "users=ann")
        assert node.value["segments"] == segments | {
            "staff": {"users": {}},
            "pro": {"plan": {"pro": True, "team": True}},
        }

    def test_nobody_has_turned_off_a_flag_that_was_created_off(self):
        node = PageNode({"f": NAV | {"enabled": False}})
        assert "off_by" not in node.rows()[".f"]
        node.change("label", ".f", '{"description": "Menu"}', author="ann")
        assert "off_by" not in node.rows()[".f"]

    def test_an_edit_does_not_hide_why_a_flag_is_off(self):
        for flag in (NAV, ON_OFF, RULES, True):
            for is_read_between in (True, False):
                node = PageNode({"f": flag})
                node.change("off", ".f", author="tom", message="INC-7")
                if is_read_between:
                    node.rows()
                node.change("label", ".f", '{"description": "Menu"}', author="ann", message="Fix a description")
                row = node.rows()[".f"]
                assert (row["off_by"]["author"], row["off_by"]["message"]) == ("tom", "INC-7"), flag
                assert (row["description"], row["by"]["author"]) == ("Menu", "ann")
                node.change("on", ".f")
                assert "off_by" not in node.rows()[".f"]


class FormTests(SynchronousTestCase):
    def test_a_new_flag_has_the_chosen_audience(self):
        for form, audience in (
            ({}, {"percent": 0}),
            ({"percent": "10%"}, {"percent": 10}),
            ({"entries": ["users=ann", "users=1001"]}, {"users": {"ann": True, "1001": True}}),
        ):
            node = PageNode({"shop": {"a": 1}})
            node.change("create", ".shop.nav", json.dumps({**form, "description": "Menu", "owner": ""}))
            assert node.value["shop"]["nav"] == {"enabled": True, "enabled_for": audience, "description": "Menu"}

    def test_an_invalid_form_is_refused(self):
        node = PageNode({"nav": NAV, "rps": 1})
        for path, text in (
            (".nav", "{}"),
            (".nav.inner", "{}"),
            (".rps.inner", "{}"),
            ('."a/b"', "{}"),
            (".new", '{"percent": "250%"}'),
            (".new", '{"entries": ["email=*@example.com"]}'),
            (".new", '{"entries": [1]}'),
            (".new", "[]"),
        ):
            assert node.preview("create", path, text).status == 400, (path, text)

    def test_only_a_patch_that_repeats_what_was_read_is_conditional(self):
        node = PageNode({"nav": NAV, "listed": {"enabled": True, "enabled_for": {"users": ["a"]}}, "plain": True})
        for action, path, text, is_conditional in (
            ("include", ".nav", "users=z", False),
            ("keep_out", ".nav", "users=z", False),
            ("percent", ".listed", "5%", False),
            ("off", ".plain", None, False),
            ("include", ".listed", "users=z", True),
            ("percent", ".plain", "5%", True),
            ("create", ".new", "{}", True),
        ):
            assert ("if_match" in node.preview(action, path, text).json) is is_conditional, (action, path)

    def test_every_spelling_keeps_its_other_names(self):
        flag = {"enabled": True, "enabled_for": {"users": ["a", 7], "plan": "pro"}, "disabled_for": {"users": "x"}}
        node = PageNode({"f": flag})
        for action, text in (("exclude", "users=7"), ("keep_out", "users=y"), ("let_in", "users=x")):
            node.change(action, ".f", text)
        assert node.value["f"]["enabled_for"] == {"users": {"a": True}, "plan": "pro"}
        assert node.value["f"]["disabled_for"] == {"users": {"y": True}}

    def test_a_plain_switch_keeps_its_position_when_it_is_converted(self):
        for is_on, audience in ((True, {"percent": 100, "users": {"a": True}}), (False, {"users": {"a": True}})):
            node = PageNode({"f": is_on})
            *stays_off, conversion = node.preview("include", ".f", "users=a").json["warnings"]
            assert "becomes an object" in conversion
            assert len(stays_off) == (not is_on)
            node.change("include", ".f", "users=a")
            assert node.value == {"f": {"enabled": is_on, "enabled_for": audience}}

    def test_a_trial_in_a_list_is_the_only_override(self):
        users = {"users": ["acme", "initech"]}
        for path, audience in ((".f", ".f.enabled_for"), (".segments.s", ".segments.s")):
            node = PageNode({"f": {"enabled": True, "enabled_for": users}, "segments": {"s": users}})
            assert node.write_reviewed(node.preview("include", path, "users=globex").json, for_s=60) == 200
            assert node.overrides() == [(f"{audience}.users.globex", 60)]

    def test_a_conversion_does_not_make_an_override_permanent(self):
        node = PageNode({"plain": False, "listed": {"enabled": True, "enabled_for": {"users": ["a"]}}})
        node.override({"plain": True, "listed": {"enabled_for": {"users": ["a", "b"]}}})
        assert node.preview("include", ".listed", "users=z").status == 400
        node.write("PATCH", json.loads(node.preview("include", ".plain", "users=z").json["patch"]))
        assert node.value["plain"]["enabled"] is True
        assert node.store.current.view.permanent["plain"]["enabled"] is False


class NewClusterTests(SynchronousTestCase):
    def test_a_team_learns_who_must_write_first(self):
        node = SecuredNode(state=State(Generation(0), json.loads(INITIAL_DEFAULT)))
        token = node.create("shop", write=[".shop"])
        for action, path in (("create", ".shop.nav"), ("create_segment", ".shop.segments.staff")):
            body = {"action": action, "path": path, "text": json.dumps({"entries": ["users=ann"]})}
            assert "an administrator must first" in node.call(token, "POST /v1/page/preview", body).json["detail"]
