"""What `status` reports about flags."""

import json
from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.members import HTTP_TAG, KEYS_TAG, VERSION_TAG
from onevalue.features.flags import health
from onevalue.features.flags.health import HIDDEN_MAX, HIDDEN_REPORTED_S, FlagHealth
from onevalue.flags.audiences import conditions
from tests.support.fakes import make_member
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
        health = FlagHealth(
            node_with({"flags": {}, **dict.fromkeys(names, 1)}).context, has_ofrep=True, has_flagd=False
        )
        for name in names:
            health.requested(name)
        assert [*health._hidden] == names[HIDDEN_MAX:]


class FutureCondition(conditions.Listed):
    release = (9, 0)

    @staticmethod
    def reads(key, _given):
        return key == "tier"


class UpgradeTests(SynchronousTestCase):
    def setUp(self):
        self.patch(conditions, "CONDITIONS", (FutureCondition, *conditions.CONDITIONS))
        self.patch(health, "NEWEST_RELEASE", FutureCondition.release)
        self.node = node_with({"nav": {"enabled": True, "enabled_for": {"percent": 10}}})
        self.set_release_of_n2("0.6.0")

    def set_release_of_n2(self, release):
        n2 = replace(make_member("n2"), tags={HTTP_TAG: "http:8080", KEYS_TAG: "1", VERSION_TAG: release})
        self.node.context.membership.set_members(make_member("n1"), n2)

    def warnings(self, patch):
        body = json.dumps(patch).encode()
        response = self.node.request("PATCH", "/v1/value", body, {"Content-Type": "application/merge-patch+json"})
        assert response.status == 200
        return response.json.get("warnings", [])

    def test_a_new_form_names_the_older_members_until_they_are_upgraded(self):
        assert self.warnings({"nav": {"enabled_for": {"users": {"ann": True}}}}) == problems(self.node) == []
        for change in ({"enabled_for": {"tier": "pro"}}, *({"disabled_for": {"tier": {name: True}}} for name in "ab")):
            [warning] = self.warnings({"nav": change})
            assert problems(self.node) == [warning]
            check_wording(warning)
        assert self.warnings({"other": 1}) == []
        self.set_release_of_n2("9.0.0")
        assert self.warnings({"nav": {"enabled_for": {"percent": "20%"}}}) == problems(self.node) == []

    def test_a_flag_that_is_off_is_read_alike(self):
        self.warnings({"nav": {"enabled_for": {"tier": "pro"}}})
        assert self.warnings({"nav": {"enabled": False}}) == problems(self.node) == []
        assert len(self.warnings({"nav": {"enabled": True}})) == 1

    def test_a_segment_counts_for_its_flags(self):
        assert self.warnings({"nav": {"enabled_for": {"segments": {"staff": True}}}, "segments": {"staff": {}}}) == []
        check_wording(self.warnings({"segments": {"staff": {"tier": ["ann"]}}}))
