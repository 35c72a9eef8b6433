"""POST /v1/page/preview: the patch for a change of one key, and the result of writing it."""

import json
from unittest.mock import ANY

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.preview_routes import DIFFERENCES_SHOWN_MAX
from tests.support.features.extensions import extend
from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.web.whole_writes import ON_PURPOSE


class PreviewTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"shop": {"rps": 1, "hosts": ["a"]}, "on": True}, {"properties": {"max": {"maximum": 9}}})

    def test_a_preview_names_one_key_and_writes_nothing(self):
        before = self.node.store.current
        assert self.node.preview("set", " shop.rps ", str(2**60)).json == {
            "generation": 1,
            "path": ".shop.rps",
            "patch": f'{{"shop":{{"rps":{2**60}}}}}',
            "differences": [{"path": ".shop.rps", "old": "1", "new": str(2**60)}],
            "differences_count": 1,
            "refusal": None,
            "findings": [{"code": "changes", "path": ".shop.rps", "level": "effect", "text": ANY}],
            "effects": [],
            "warnings": [],
            "notes": [],
            "dangers": [],
            "forecasts": [],
            "ends_rollout": False,
        }
        assert self.node.store.current is before

    def test_keys_are_added_and_removed(self):
        assert self.node.change("add", '.new."a.b"', "{}") == {"new": {"a.b": {}}}
        assert self.node.change("remove", ".shop.rps") == {"shop": {"rps": None}}
        assert self.node.value == {"new": {"a.b": {}}, "shop": {"hosts": ["a"]}, "on": True}

    def test_an_object_is_replaced_by_naming_only_what_differs(self):
        assert self.node.change("set", ".shop", '{"rps": 1, "x": [null]}') == {"shop": {"hosts": None, "x": [None]}}

    def test_a_change_without_effect_has_an_empty_patch(self):
        for request in (("remove", ".missing"), ("set", ".shop", '{"rps": 1, "hosts": ["a"]}')):
            assert self.node.preview(*request).json["patch"] == "{}"

    def test_bad_requests_are_refused(self):
        for *request, detail in (
            ("add", ".on", "1", "exists already"),
            ("add", ".on.x", "1", "single value"),
            ("set", ".shop.hosts[0]", "1", "single value"),
            ("set", ".on", "null", "null"),
            ("set", ".shop", '{"x": null}', "null"),
            ("set", ".on", "[1,]", "trailing comma"),
            ("set", ".", "1", "names"),
            ("set", ".a" * 200, "1", "names"),
            ("set", ".a b", "1", "invalid path"),
            ("add", ".$rollout", "1", "$rollout"),
            ("on", ".shop.rps", "not a switch"),
            ("end", ".on", "has ended"),
            ("toggle", ".on", "action"),
        ):
            response = self.node.preview(*request)
            assert (response.status, detail in response.json["detail"]) == (400, True), (request, response.json)

    def test_a_value_that_is_not_an_object_has_no_keys(self):
        assert PageNode(7).preview("add", ".a", "1").status == 409

    def test_the_refusal_of_the_schema_does_not_mention_a_flag_of_the_command(self):
        assert self.node.preview("add", ".max", "10").json["refusal"] == ".max must be at most 9, not 10 (schema)"

    def test_only_new_flag_warnings_are_shown(self):
        node = PageNode({"flags": {"broken": {**ON_OFF, "state": "on"}, "f": ON_OFF}})
        assert node.preview("off", ".flags.f").json["warnings"] == []
        [warning] = node.preview("set", ".flags.f.state", '"on"').json["warnings"]
        assert "flag f" in warning

    def test_many_differences_are_counted(self):
        found = self.node.preview("set", ".shop", json.dumps(dict.fromkeys(range(50), 1))).json
        assert (len(found["differences"]), found["differences_count"]) == (DIFFERENCES_SHOWN_MAX, 52)

    def test_new_rules_do_not_overwrite_a_kill_since_their_preview(self):
        node = PageNode({"flags": {"f": RULES}})
        edited = {**RULES, "targeting": {"if": [{"var": "staff"}, "on", "off"]}}
        preview = node.preview("set", ".flags.f", json.dumps(edited), base=json.dumps(RULES)).json
        node.change("off", ".flags.f")
        assert node.write_reviewed(preview) == 412

    def test_only_a_change_of_its_keys_ends_a_rollout(self):
        self.node.write("PUT", {"id": "r", "on": ["n1"], "next": {**self.node.value, "on": False}}, "/v1/rollout")
        assert "this ends the rollout that is in progress" in self.node.preview("off", ".on").json["warnings"]
        assert not self.node.preview("set", ".shop.rps", "2").json["ends_rollout"]


class EditorTests(SynchronousTestCase):
    EDITED = RULES | {"targeting": {"fractional": [["on", 50], ["off", 50]]}}

    def save(self, meanwhile, edited):
        node = PageNode({"flags": {"f": RULES}})
        node.write("PATCH", {"flags": {"f": meanwhile}}, force="true")
        found = node.preview("set", ".flags.f", json.dumps(edited), base=json.dumps(RULES)).json
        return json.loads(found["patch"]), found["warnings"]

    def test_only_the_edited_fields_are_written(self):
        patch = {"flags": {"f": {"targeting": self.EDITED["targeting"]}}}
        for meanwhile in ({"state": "DISABLED"}, {"metadata": {"owner": "ann"}}):
            assert self.save(meanwhile, self.EDITED) == (patch, [])
        written, [remark] = self.save({"variants": {"on": None}}, self.EDITED)
        assert written == patch
        assert remark.startswith("programs cannot use flag f")

    def test_without_edits_nothing_is_written(self):
        for meanwhile in ({"state": "DISABLED"}, None, False):
            assert self.save(meanwhile, RULES) == ({}, [])

    def test_overwriting_a_concurrent_change_gets_a_warning(self):
        for meanwhile, key in (({"targeting": {"fractional": None, "if": []}}, "f.targeting"), (None, "f")):
            [warning] = self.save(meanwhile, self.EDITED)[1]
            assert warning.endswith(f".flags.{key}")

    def test_a_float_stays_a_float(self):
        node = PageNode({"rate": 0.5, "count": 1, "f": {"low": 0.1, "steps": [0.5]}})
        for path, text, patch in (
            (".rate", "0", '{"rate":0.0}'),
            (".rate", "true", '{"rate":true}'),
            (".count", "0", '{"count":0}'),
            (".f", '{"low": 1, "steps": [1]}', '{"f":{"low":1.0,"steps":[1.0]}}'),
        ):
            assert node.preview("set", path, text).json["patch"] == patch


class SwitchTests(SynchronousTestCase):
    def test_a_switch_changes_only_the_fields_that_it_needs(self):
        off, disabled = {"defaultVariant": "off"}, {"state": "DISABLED"}
        for before, action, after in (
            (True, "off", False),
            (False, "on", True),
            (ON_OFF, "off", ON_OFF | off),
            (ON_OFF | off, "on", ON_OFF),
            (ON_OFF | off | disabled, "on", ON_OFF),
            (RULES, "off", RULES | {"targeting": {"if": [True, "off", RULES["targeting"]]}}),
            (ON_OFF | {"variants": {"on": 1}}, "off", ON_OFF | {"variants": {"on": 1}} | disabled),
            (RULES | disabled, "on", RULES),
        ):
            node = PageNode({"flags": {"f": before}})
            node.change(action, ".flags.f")
            assert node.value == {"flags": {"f": after}}, (before, action)

    def test_turning_off_a_flag_that_is_off_changes_nothing(self):
        """Two people may reach for one kill switch. Disabling it would switch programs to their default."""
        for flag in ({**ON_OFF, "defaultVariant": "off"}, {**ON_OFF, "targeting": {"if": [True, "off", {"var": "a"}]}}):
            assert PageNode({"flags": {"f": flag}}).preview("off", ".flags.f").json["differences"] == []


class OverrideTests(SynchronousTestCase):
    VALUE = {"other": 1, "shop": {"rps": 1, "log": {"level": 1, "rate": 1}, "f": ON_OFF}}  # noqa: RUF012  # read-only
    CASES = (
        (".shop.rps", {"rps": 2}),
        (".shop.rps", {"rps": None}),
        (".shop.rps", {"rps": {"eu": 1, "us": 2}}),
        (".shop.new", {"new": 1}),
        (".shop.new", {"new": {}}),
        (".shop.new", {"new": {"a": {"b": 1}, "c": 2}}),
        (".shop.log", {"log": None}),
        (".shop.log", {"log": "off"}),
        (".shop.log", {"log": {"level": 2, "rate": None}}),
        (".shop.f.defaultVariant", {"f": {"defaultVariant": "off"}}),
    )

    def overridden(self):
        """Yield a node for each case. Each has an unrelated override too."""
        for path, patch in self.CASES:
            node = PageNode(self.VALUE)
            node.write("PATCH", {"shop": patch, "other": 2}, headers=ON_PURPOSE, **{"for": 60})
            yield path, node

    def test_ending_restores_the_permanent_value(self):
        for path, node in self.overridden():
            node.change("end", path)
            assert (node.value, node.overrides()) == ({**self.VALUE, "other": 2}, [(".other", 60)]), path

    def test_keeping_makes_the_value_permanent(self):
        for path, node in self.overridden():
            value = node.value
            node.change("keep", path)
            assert (node.value, node.overrides()) == (value, [(".other", 60)]), path

    def test_extending_keeps_both_values(self):
        for path, node in self.overridden():
            value = node.value
            assert extend(node, path, 3600).status == 200, path
            assert node.value == value, path
            assert {for_s for key, for_s in node.overrides() if key != ".other"} == {3660}, (path, value)
            node.change("end", path)
            assert node.value == {**self.VALUE, "other": 2}, path

    def test_ending_stacked_overrides_ends_one_write_at_a_time(self):
        node = PageNode(self.VALUE)
        node.override({"shop": {"log": {"level": 2}}}, 600)
        node.override({"shop": {"log": {"level": 3, "new": 1}}}, 60)
        node.change("end", ".shop.log")
        assert node.value["shop"]["log"] == self.VALUE["shop"]["log"] | {"level": 2}
        node.change("end", ".shop.log")
        assert (node.value, node.overrides()) == (self.VALUE, [])

    def test_ending_an_override_does_not_remove_a_null(self):
        node = PageNode({"a": None})
        node.override({"a": 1})
        node.change("end", ".a")
        assert node.value == {"a": None}
