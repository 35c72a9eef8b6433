"""Trying a flag for one user on the page."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.user_check import evaluation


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
