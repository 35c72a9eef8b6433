"""What `status` reports about flags."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.flagd_and_ofrep.health import HIDDEN_MAX, HIDDEN_REPORTED_S, FlagHealth
from tests.support.flags.ofrep import ON, evaluate_flag, node_with
from tests.support.golden import check_wording


def problems(node):
    return [each.text for each in node.context.health.here().problems]


class ProblemTests(SynchronousTestCase):
    def test_invalid_flags_are_reported_once_each(self):
        nav = {"enabled": True, "enabled_for": {"segments": {"staff": True}}}
        flags = {"a": {**ON, "state": "on"}, "b": {**ON, "defaultVariant": "no"}, "nav": nav, "good": ON}
        found = problems(node_with({"flags": flags}))
        assert len(found) == 3
        check_wording(found)

    def test_the_number_of_problems_is_bounded(self):
        assert len(problems(node_with({f"f{n}": {**ON, "state": "on"} for n in range(100)}))) == 4

    def test_a_collision_names_both_keys(self):
        [found] = problems(node_with({"release": {"version": 1}, "release.version": 2}))
        check_wording(found)
        assert len(problems(node_with({"flags": {"shop": {"sale": True}}, "shop": {"sale": False}}))) == 1
        assert problems(node_with({"flags": {"shop": {"sale": True}}, "shop": {"checkout": False}})) == []

    def test_a_requested_name_that_flags_hides_is_reported_temporarily(self):
        node = node_with({"flags": {"sale": True}, "shop": {"checkout": False}})
        evaluate_flag(node, "unknown")
        assert problems(node) == []
        assert evaluate_flag(node, "shop.checkout").body == evaluate_flag(node_with({}), "shop.checkout").body
        [found] = problems(node)
        check_wording(found)
        node.clock.advance(HIDDEN_REPORTED_S)
        assert problems(node) == []
        evaluate_flag(node, "shop.checkout")
        node.put(b'{"shop": {"checkout": false}}')
        assert problems(node) == []

    def test_requested_names_are_bounded(self):
        names = [f"k{n}" for n in range(2 * HIDDEN_MAX)]
        health = FlagHealth(node_with({"flags": {}, **dict.fromkeys(names, 1)}).context, has_flagd=False)
        for name in names:
            health.requested(name)
        assert [*health._hidden] == names[HIDDEN_MAX:]
