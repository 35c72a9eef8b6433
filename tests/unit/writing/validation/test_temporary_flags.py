"""A flag that consists of overrides can be turned off, and stays off when they expire."""

import json
from itertools import permutations, product

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.controls import is_off_in
from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.store.stored_overrides import as_in_0_15

NAV = {"enabled": True, "enabled_for": {"percent": 10}}
PATH = ("shop", "nav")
TRIAL_S = 60
KILLS = (
    (NAV, False),
    (NAV, {"enabled": False}),
    ({**NAV, "enabled": False}, False),
    (ON_OFF, False),
    (ON_OFF, {"defaultVariant": "off"}),
    (RULES, False),
)


def node_with_trial(flag, beneath=None):
    node = PageNode({"shop": {"rps": 1} if beneath is None else {"nav": beneath}})
    with as_in_0_15():
        node.write("PATCH", {"shop": {"nav": flag}}, headers={"If-Match": "*"}, author="ann", **{"for": TRIAL_S})
    return node


class FormatTests(SynchronousTestCase):
    def override(self, stored, temporary, query=""):
        """Return the response to an override that replaces the group of a flag."""
        node = PageNode({"shop": stored})
        body = json.dumps({"shop": temporary}).encode()
        return node.request("PUT", f"/v1/value?for={TRIAL_S}{query}", body, {"If-Match": "*"})

    def test_an_override_cannot_remove_a_flag(self):
        for flag, group, query in product((True, False, NAV, ON_OFF), ({}, 5, False), ("", "&force=true")):
            refused = self.override({"nav": flag}, group, query)
            assert refused.status == 422, (flag, group, query)
            assert "cannot remove the flag .shop.nav" in refused.json["detail"]

    def test_nor_change_its_format(self):
        for stored, temporary in permutations((True, NAV, ON_OFF, "text"), 2):
            response = self.override({"nav": stored}, {"nav": temporary})
            assert response.status == (200 if stored == "text" else 422), (stored, temporary)

    def test_a_kill_in_another_format_is_accepted(self):
        for stored in (NAV, ON_OFF):
            assert self.override({"nav": stored}, {"nav": False}).status == 200

    def test_settings_and_the_names_of_a_segment_may_be_removed(self):
        stored = {"rps": 5, "segments": {"staff": {"users": {"ann": True, "bob": True}}}}
        assert self.override(stored, {"segments": {"staff": {"users": {"ann": True}}}}).status == 200


class TemporaryFlagTests(SynchronousTestCase):
    def test_a_permanent_kill_outlasts_the_overrides(self):
        for flag, kill in KILLS:
            for beneath in (None, True):
                node = node_with_trial(flag, beneath)
                node.write("PATCH", {"shop": {"nav": kill}})
                assert is_off_in(node.value, PATH), (flag, kill)
                assert node.overrides() == [], (flag, kill)

    def test_a_kill_keeps_the_audience(self):
        node = node_with_trial(NAV)
        node.write("PATCH", {"shop": {"nav": False}})
        assert node.store.current.view.permanent["shop"]["nav"] == {**NAV, "enabled": False}

    def test_a_temporary_kill_leaves_the_flag_off_when_everything_has_expired(self):
        for (flag, kill), beneath, for_s in product(KILLS, (None, True), (10, 2 * TRIAL_S)):
            node = node_with_trial(flag, beneath)
            node.write("PATCH", {"shop": {"nav": kill}}, author="bob", **{"for": for_s})
            assert is_off_in(node.value, PATH), (flag, kill)
            assert is_off_in(node.store.current.view.permanent, PATH), (flag, kill)

    def test_a_new_flag_is_stored_off_and_only_its_switch_expires(self):
        node = node_with_trial(NAV)
        assert node.value["shop"]["nav"] == NAV
        assert node.store.current.view.permanent["shop"]["nav"] == {**NAV, "enabled": False}

    def test_a_new_plain_value_disappears(self):
        assert node_with_trial(True).store.current.view.permanent == {"shop": {"rps": 1}}

    def test_a_shorter_kill_leaves_the_other_fields_alone(self):
        node = node_with_trial(NAV)
        node.write("PATCH", {"shop": {"nav": False}}, author="bob", **{"for": 10})
        overrides = node.store.current.context.overrides
        assert {each.path for each in overrides if each.stamp.author == "bob"} == {(*PATH, "enabled")}

    def test_a_kill_leaves_the_trials_of_a_permanent_flag_temporary(self):
        node = PageNode({"shop": {"nav": NAV}})
        node.override({"shop": {"nav": {"enabled_for": {"percent": 50}}}})
        node.write("PATCH", {"shop": {"nav": False}})
        assert node.store.current.view.permanent["shop"]["nav"] == {**NAV, "enabled": False}

    def test_a_new_flag_can_be_turned_on_permanently(self):
        node = node_with_trial(NAV)
        node.write("PATCH", {"shop": {"nav": True}})
        assert node.store.current.view.permanent["shop"]["nav"] == NAV

    def test_a_plain_value_can_replace_it(self):
        node = node_with_trial(NAV)
        node.write("PATCH", {"shop": {"nav": "text"}}, headers={"If-Match": "*"})
        assert node.value["shop"]["nav"] == "text"
