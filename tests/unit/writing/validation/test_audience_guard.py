"""Writes that would break a working switch or a valid audience."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.golden import check_wording
from tests.support.web.secured_node import ADMIN, SecuredNode

NAV = {"enabled": True, "enabled_for": {"percent": 10, "segments": ["staff"]}, "disabled_for": {"segments": "banned"}}
SEGMENTS = {"staff": {"users": ["ann"]}, "banned": {"users": ["eve"]}, "unused": {}}
VALUE = {"shop": {"checkout": True, "nav": NAV}, "segments": SEGMENTS}


class AudienceGuardTests(SynchronousTestCase):
    def write(self, patch, query="", value=VALUE):
        node = SecuredNode()
        assert node.call(ADMIN, "PUT /v1/value", value).status == 200
        return node.call(ADMIN, f"PATCH /v1/value{query}", patch)

    def check_needs_force(self, *patches):
        for patch in patches:
            refused = self.write(patch)
            assert refused.status == 422, patch
            check_wording(refused.json["detail"])
            assert self.write(patch, "?force=true").status == 200

    def test_a_switch_cannot_become_almost_a_flag(self):
        almost = [
            {"description": "Kill switch"},
            {"enabled": True},
            {"enabled": True, "percent": 10},
            {"enabled": True, "enabledFor": {"percent": 10}},
            {"enabled_for": {"percent": 10}},
            {"enabled": True, "enabled_for": {"percent": "all"}},
        ]
        self.check_needs_force(*({"shop": {"checkout": flag}} for flag in almost))

    def test_an_excluded_name_cannot_become_part_of_another(self):
        value = {"nav": {**NAV, "disabled_for": {"users": ["big co"]}}, "segments": SEGMENTS}
        for name in ("big co, acme", "big co - acme", "acme\nbig co", "big co "):
            assert self.write({"nav": {"disabled_for": {"users": [name]}}}, value=value).status == 422
        self.check_needs_force({"segments": {"banned": {"users": ["eve acme"]}}})

    def test_an_excluded_name_can_be_replaced_or_joined_by_a_similar_one(self):
        for names in (["steve"], ["eve", "eve, Inc."]):
            assert self.write({"segments": {"banned": {"users": names}}}).status == 200

    def test_a_valid_audience_cannot_gain_a_problem(self):
        changes = [
            {"enabled": "true"},
            {"enabled_for": {"percent": 200}},
            {"enabled_for": {"segments": ["stuff"]}},
            {"disabled_for": ["acme"]},
        ]
        self.check_needs_force(*({"shop": {"nav": change}} for change in changes))

    def test_a_segment_that_is_in_use_cannot_be_broken_removed_or_hidden(self):
        self.check_needs_force(
            {"segments": None},
            {"segments": {"banned": None}},
            {"segments": {"staff": {"percent": "x"}}},
            {"shop": {"segments": {"staff": ["ann"]}}},
        )

    def test_correct_writes_need_no_force(self):
        for patch in (
            {"shop": {"checkout": {"enabled": True, "enabled_for": {"percent": "100%"}, "description": "Kill switch"}}},
            {"shop": {"checkout": {"enabled": True, "provider": "acme"}}},
            {"shop": {"new": {"enabled": True, "percent": 10}}},
            {"shop": {"nav": {"enabled": "off"}}},
            {"shop": {"nav": False}},
            {"shop": {"nav": None}, "segments": None},
            {"segments": {"unused": None, "staff": {"users": []}}},
            {"ads": {"segments": {"staff": "not a segment"}}},
        ):
            assert self.write(patch).status == 200, patch

    def test_a_flag_that_has_a_problem_can_be_switched_and_corrected_in_steps(self):
        value = {"nav": {"enabled": True, "enabled_for": {"percent": "x", "users": {"a": 1, "b": 1}}}}
        for change in ({"enabled": False}, {"enabled_for": {"percent": 5}}, {"enabled_for": {"users": {"a": True}}}):
            assert self.write({"nav": change}, value=value).status == 200
        assert self.write({"nav": {"disabled_for": "acme"}}, value=value).status == 422
