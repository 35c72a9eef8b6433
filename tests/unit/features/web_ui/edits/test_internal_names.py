"""A confirmation shows no field of a flag's JSON and no generated name, unless its user is typing JSON."""

import json
import re

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for

INTERNAL = re.compile(r"enabled_for|disabled_for|\.enabled|_custom_|abc123|\"rules\"")


def rule_form(attribute, operator, *values):
    return {"conditions": [{"attribute": attribute, "operator": operator, "values": values}], "suffix": "abc123"}


BARE_DOMAIN = rule_form("email", "ends_with", "corp.example")


class InternalNameTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"sale": on_for(percent=10), "mb": 25, "segments": {"beta": {"users": {"qa": True}}}})

    def check(self, preview, phrase):
        assert preview.status == 200, preview.body
        shown = "\n".join([*preview.json["warnings"], *preview.json["effects"], *preview.json["notes"]])
        shown += "".join(f"\n{fact['new']}" for fact in preview.json.get("comparison", []))
        assert phrase in shown
        assert not INTERNAL.search(shown), shown

    def add_exception(self):
        self.node.submit("exception", ".mb", value="500", entries=["users=acme"], suffix="abc123")

    def test_a_mistake_in_a_rule(self):
        self.check(self.node.preview_form("rule", ".sale", rule=BARE_DOMAIN), "in the rule for users with email")

    def test_a_mistake_in_a_rule_that_keeps_out(self):
        preview = self.node.preview_form("rule", ".sale", rule=BARE_DOMAIN | {"field": "disabled_for"})
        self.check(preview, "among those who are kept out, in the rule for")

    def test_the_hint_for_a_comparison(self):
        self.check(self.node.preview("include", ".sale", "ios=17.4"), "as in “ios is at least version 17.4”")
        refusal = self.node.preview("include", ".sale", "email=*@corp.example").json["detail"]
        assert refusal.endswith("as in “email ends with @corp.example”")

    def test_a_rule_that_loses_a_condition(self):
        self.node.write("PATCH", {"sale": {"enabled_for": {"rules": {"pro_abc123": {"plan": "pro", "country": "DE"}}}}})
        form = rule_form("plan", "", "pro") | {"name": "pro_abc123", "seen": '{"country":"DE","plan":"pro"}'}
        self.check(self.node.preview_form("rule", ".sale", rule=form), "loses the condition")

    def test_an_attribute_beside_a_percentage(self):
        self.node.write("PATCH", {"sale": {"enabled_for": {"percent": 0, "plan": ["pro"]}}})
        self.check(self.node.preview("percent", ".sale", "10%"), "For 10% of only those, add a rule")

    def test_the_removal_of_a_segment_that_is_kept_out(self):
        self.node.write("PATCH", {"sale": {"disabled_for": {"segments": {"beta": True}}}})
        self.check(self.node.preview("remove", ".segments.beta"), "is false for everyone")

    def test_a_mistake_in_an_exception(self):
        preview = self.node.preview_form("exception", ".mb", value="500", rule=BARE_DOMAIN, suffix="abc123")
        self.check(preview, "the exception: in the rule for")

    def test_a_second_exception(self):
        self.add_exception()
        preview = self.node.preview_form("exception", ".mb", value="900", rule=BARE_DOMAIN, suffix="abc123")
        self.check(preview, "gets the first of: 500 for the user acme; 900 for")

    def test_a_new_value_beneath_an_exception(self):
        self.add_exception()
        self.check(self.node.preview("set", ".mb", "10"), "mb is still 500 for the user acme")

    def test_the_undo_of_an_exception(self):
        before = json.dumps(self.node.value)
        self.add_exception()
        self.check(
            self.node.preview("review", ".", before), 'is no longer 500 with an exception, which was on for "acme"'
        )

    def test_an_undo_that_restores_a_mistake(self):
        restored = self.node.value | {"sale": on_for(rules={"staff": {"email": {"ends_with": "corp.example"}}})}
        [warning] = self.node.preview("review", ".", json.dumps(restored)).json["undo_warnings"]
        assert warning.startswith("flag sale: in the rule staff, email")

    def test_someone_who_types_json_gets_the_field(self):
        flag = on_for(rules={"staff": {"email": {"ends_with": "corp.example"}}})
        [warning] = self.node.preview("set", ".sale", json.dumps(flag)).json["warnings"]
        assert "in enabled_for, in the rule staff" in warning
