"""Trying a flag for one user on the page."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.user_check import evaluation
from tests.support.features.page_node import PageNode


def trial(user, **fields):
    flag = {"enabled": True, "enabled_for": {"users": ["ann"]}, **fields}
    return evaluation({"nav": flag}, ("nav",), user, "")


class TrialTests(SynchronousTestCase):
    def test_a_flag_that_is_off_says_who_would_get_it(self):
        assert trial("ann", enabled=False)["text"] == "false"
        assert "they get it" in trial("ann", enabled=False)["reason"]
        assert "they do not get it" in trial("bob", enabled=False)["reason"]

    def test_only_a_user_who_gets_the_flag_has_a_variant(self):
        split = {"blue": 100, "green": 0}
        assert trial("ann", split=split)["variant"] == "blue"
        assert "variant" not in trial("bob", split=split)

    def test_a_rule_with_a_generated_name_is_known_by_its_users(self):
        flag = {"enabled": True, "enabled_for": {"rules": {"pro_3fa9c2": {"plan": "pro"}}}}
        for plan, verb in (("pro", "matches"), ("free", "needs")):
            reason = evaluation({"nav": flag}, ("nav",), "ann", f"plan={plan}")["reason"]
            assert reason.startswith(f"the rule for users with plan pro {verb}")

    def test_a_percentage_needs_a_user(self):
        result = trial("", enabled_for={"percent": 99})
        assert result["text"] == "false"
        assert "needs a user" in result["reason"]

    def test_invalid_exclusions_keep_everyone_out(self):
        result = trial("ann", disabled_for=7)
        assert result["text"] == "false"
        assert "exclusions are invalid" in result["reason"]


class ExperimentTests(SynchronousTestCase):
    def check(self, user, attributes=""):
        values = {"off": 1, "a": 10, "b": 100}
        split = {"a": 60, "b": 40, "by": "org", "pinned": {"b": {"tier": ["qa"]}}, "values": values}
        nav = {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": {"$without": ["cart"]}, "split": split}
        document = {"nav": nav, "cart": {"enabled": True, "enabled_for": {"plan": ["pro"]}}}
        assert PageNode(document).rows()[".nav"]["reads"] == ["org", "plan", "tier"]
        return evaluation(document, ("nav",), user, attributes)

    def test_a_participant_gets_only_a_value(self):
        result = self.check("ann", "plan=pro\norg=acme")
        assert result["notes"] == [f"their value is {10 if result['variant'] == 'a' else 100}"]

    def test_a_pin_is_named(self):
        result = self.check("ann", "plan=pro\ntier=qa")
        assert result["variant"] == "b"
        assert "pinned" in result["notes"][0]

    def test_a_default_names_the_missing_attribute(self):
        assert self.check("ann", "plan=pro")["notes"][0] == "it is the default, because this check lacks org"

    def test_a_user_without_the_parent_gets_the_value_for_off(self):
        result = self.check("ann", "plan=free")
        assert "it requires cart" in result["reason"]
        assert result["notes"] == ["their value is 1"]
