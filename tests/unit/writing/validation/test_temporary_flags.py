"""A flag that consists of overrides can be turned off, and stays off when they expire."""

from itertools import product

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.controls import is_off_in
from tests.support.features.page_node import ON_OFF, RULES, PageNode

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
    node.write("PATCH", {"shop": {"nav": flag}}, headers={"If-Match": "*"}, author="ann", **{"for": TRIAL_S})
    return node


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
