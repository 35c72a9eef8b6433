"""Rules on the page: their forms, and that no write leaves a part of one."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.document.paths import find
from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for, with_rule

GERMANY = {"plan": "pro", "country": "DE", "percent": 10}
RULE = ".nav.enabled_for.rules.r"
REMOVAL = {"nav": on_for(rules={"r": None})}


def where(attribute, operator, *values):
    return {"attribute": attribute, "operator": operator, "values": values}


def form_of(node):
    [form] = node.rows()[".nav"]["audience"]["rules"]
    return form


def rules_of(node):
    return find(node.value, ("nav", "enabled_for", "rules"), {})


PRO = {"conditions": [where("plan", "", "pro")]}


class FormTests(SynchronousTestCase):
    def test_each_operator_stores_its_type(self):
        node = PageNode({"nav": on_for()})
        conditions = [
            where("plan", "not", "free", "7"),
            where("seats", "at_least", "2.5"),
            where("seats", "below", "50"),
            where("app", "version_at_least", "2.10"),
        ]
        node.submit("rule", ".nav", rule={"name": "r", "conditions": conditions, "percent": "5%", "percent_by": "org"})
        assert rules_of(node)["r"] == {
            "plan": {"not": ["free", "7"]},
            "seats": {"at_least": 2.5, "below": 50},
            "app": {"version_at_least": "2.10"},
            "percent": 5,
            "percent_by": "org",
        }

    def test_an_edit_replaces_operators_and_keeps_the_spelling_of_other_conditions(self):
        node = PageNode({"nav": with_rule(org=[7], seats={"below": 5}, plan="pro", percent=10)})
        conditions = [where("org", "", "7"), where("seats", "at_least", "5")]
        node.submit("rule", ".nav", rule={"name": "r", "seen": form_of(node)["seen"], "conditions": conditions})
        assert rules_of(node) == {"r": {"org": [7], "seats": {"at_least": 5}}}

    def test_an_unchanged_form_names_no_key(self):
        """Naming a key would make its override permanent."""
        node = PageNode({"nav": with_rule(plan="pro")})
        preview = node.preview_form("rule", ".nav", rule={"name": "r", "seen": form_of(node)["seen"], **PRO})
        assert json.loads(preview.body)["patch"] == "{}"

    def test_a_mistake_is_refused(self):
        node = PageNode({"nav": with_rule(**GERMANY)})
        for conditions in (
            [],
            [where("plan", "")],
            [where("plan", "like", "pro")],
            [where("plan", "", "pro"), where("plan", "", "team")],
            [where("plan", "", "pro"), where("plan", "not", "team")],
            [where("email", "", "*@shop.example")],
            [where("app", "at_least", "2.10")],
            [where("seats", "below", "1", "000")],
            [where("app", "version_below", "2.x")],
            [where("percent", "", "5")],
            [where("segments", "", "missing")],
            [where("", "", "pro")],
            [7],
        ):
            assert node.preview_form("rule", ".nav", rule={"conditions": conditions}).status == 400, conditions
        for more in (
            {"suffix": "x"},
            {"name": "r"},
            {"name": "a b"},
            {"field": "split"},
            {"field": "disabled_for", "percent": "5%"},
        ):
            assert node.preview_form("rule", ".nav", rule=PRO | more).status == 400, more

    def test_rules_without_a_name_get_distinct_ones(self):
        node = PageNode({"nav": on_for()})
        for rule in (PRO, PRO, {"percent": "5%", "percent_by": "org"}):
            node.submit("rule", ".nav", rule=rule)
        assert sorted(name.rpartition("_")[0] for name in rules_of(node)) == ["by_org", "pro", "pro"]

    def test_a_temporary_rule_with_a_generated_name_is_called_by_its_conditions(self):
        node = PageNode({"nav": on_for()})
        node.submit("rule", ".nav", for_s=60, rule=PRO)
        subjects = {expiry["subject"] for expiry in node.rows()[".nav"]["expiring"]}
        assert subjects == {"the rule for plan pro"}

    def test_a_form_that_is_sent_twice_adds_one_rule(self):
        node = PageNode({"nav": on_for()})
        node.submit("rule", ".nav", rule=PRO | {"suffix": "3fa9c2"})
        assert node.preview_form("rule", ".nav", rule=PRO | {"suffix": "3fa9c2"}).status == 400

    def test_a_new_segment_has_users_and_serves_a_new_flag(self):
        node = PageNode({"a": 1})
        node.submit("create_segment", ".segments.paid", rule=PRO | {"name": "pro"})
        assert node.value["segments"]["paid"] == {"users": {}, "rules": {"pro": {"plan": "pro"}}}
        node.submit("create", ".nav", rule={"conditions": [where("segments", "", "paid")]})
        assert node.rows()[".nav"]["reads"] == ["plan"]

    def test_an_invalid_rule_is_shown_and_can_be_removed(self):
        node = PageNode({"a": 1})
        node.write("PATCH", {"nav": with_rule(seats={"below": {"a": 1}}, plan={"not": None})}, force="true")
        form = form_of(node)
        assert form.pop("problems")
        node.submit("remove_rule", ".nav", rule=form)
        assert rules_of(node) == {}

    def test_a_percentage_beside_rules_gets_a_warning(self):
        node = PageNode({"nav": with_rule(**GERMANY), "all": on_for(percent=100)})
        assert "25% of all users" in node.preview("percent", ".nav", "25%").json["warnings"][0]
        assert "everyone matches" in node.preview_form("rule", ".all", rule=PRO).json["warnings"][0]
        assert node.preview_form("rule", ".nav", rule={**PRO, "percent": "5%"}).json["warnings"] == []

    def test_the_line_of_code_passes_any_attribute(self):
        node = PageNode({"nav": on_for({"org.id": [7], "org.tier": "a", "class": "b"}, percent=100)})
        assert node.rows()[".nav"]["arguments"] == ['**{"class": attributes["class"]}', "org=org"]

    def test_the_line_of_code_runs_whatever_the_attributes_are_named(self):
        for name in ("user", "default", "name", "self", "__debug__", "a-b", "a\nb", "\ufb01le"):
            for key, given in ((name, "pro"), (f"{name}.plan", {"plan": "pro"})):
                document = {"nav": with_rule(**{key: ["pro"]})}
                [argument] = PageNode(document).rows()[".nav"]["arguments"]
                variables = {"flags": FixedFlags(document), "attributes": {name: given}, name: given}
                assert eval(f'flags.enabled("nav", user=7, {argument})', variables), key


class WholeRuleTests(SynchronousTestCase):
    def edits(self, form):
        """Return the requests of each editor that was opened for GERMANY."""
        raised = json.dumps(with_rule(**GERMANY | {"percent": 50}))
        return (
            {"action": "rule", "text": json.dumps({"rule": form | {"percent": "50%"}})},
            {"action": "remove_rule", "text": json.dumps({"rule": form})},
            {"action": "set", "text": raised, "base": json.dumps(with_rule(**GERMANY))},
        )

    def test_a_late_edit_is_refused(self):
        for concurrent in (REMOVAL, {"nav": with_rule(os="ios")}):
            node = PageNode({"nav": with_rule(**GERMANY)})
            edits = self.edits(form_of(node))
            previews = [node.preview(path=".nav", **edit).json for edit in edits]
            node.write("PATCH", concurrent)
            for edit, preview in zip(edits, previews, strict=True):
                assert node.write_reviewed(preview) == 412, edit
                assert node.preview(path=".nav", **edit).status == 400, edit

    def test_a_new_key_cannot_be_a_part_of_a_missing_rule(self):
        assert PageNode({"nav": on_for()}).preview("add", f"{RULE}.plan", '"pro"').status == 400

    def test_two_first_rules_are_both_kept(self):
        node = PageNode({"nav": on_for(rules={"theirs": GERMANY})})
        node.write_reviewed(
            node.preview("set", ".nav", json.dumps(with_rule(os="ios")), base=json.dumps(on_for())).json
        )
        assert sorted(rules_of(node)) == ["r", "theirs"]

    def test_only_the_percentage_of_a_new_rule_expires(self):
        for flag in (on_for(), False):
            node = PageNode({"nav": flag})
            node.submit("rule", ".nav", for_s=60, rule=PRO | {"name": "r"})
            assert rules_of(node) == {"r": {"plan": "pro"}}
            assert node.overrides() == [(f"{RULE}.percent", 60)]
            assert node.rows()[".nav"]["expiring"][0]["outcome"] == "the rule r returns to 0%"
            node.change("end", f"{RULE}.percent")
            assert rules_of(node) == {"r": {"plan": "pro", "percent": 0}}

    def with_temporary_rule(self):
        node = PageNode({"nav": on_for({})})
        node.override({"nav": {"disabled_for": {"rules": {"r": {"plan": "pro", "os": "ios"}}}}})
        return node

    def test_an_edit_writes_all_of_a_temporary_rule(self):
        node = self.with_temporary_rule()
        [form] = node.rows()[".nav"]["audience"]["kept_out_rules"]
        form["conditions"].append(where("org", "", "acme"))
        node.submit("rule", ".nav", rule=form | {"field": "disabled_for"})
        assert node.overrides() == []
        assert node.value["nav"]["disabled_for"]["rules"] == {"r": {"plan": "pro", "os": "ios", "org": "acme"}}

    def test_an_override_is_kept_or_ended_as_a_whole(self):
        for action, rules in (("keep", {"r": {"plan": "pro", "os": "ios"}}), ("end", {})):
            node = self.with_temporary_rule()
            assert node.write_reviewed(node.preview(action, ".nav.disabled_for.rules.r.plan").json) == 200
            assert node.overrides() == []
            assert node.value["nav"]["disabled_for"].get("rules", {}) == rules

    def test_ending_an_override_keeps_a_condition_of_another(self):
        node = PageNode({"nav": with_rule(**GERMANY)})
        node.override({"nav": with_rule(plan=None, org="acme")})
        node.override({"nav": with_rule(os="ios")})
        node.write_reviewed(node.preview("end", f"{RULE}.org").json)
        assert rules_of(node) == {"r": GERMANY | {"os": "ios"}}

    def test_a_late_end_or_extension_does_not_recreate_a_rule(self):
        node = PageNode({"nav": with_rule(**GERMANY)})
        node.override({"nav": with_rule(country="FR")})
        previews = [node.preview(action, f"{RULE}.country").json for action in ("keep", "end")]
        node.write("PATCH", REMOVAL)
        assert [node.write_reviewed(preview) for preview in previews] == [412, 409]
