"""The export of a document as flags. tests/e2e/clients/test_flag_agreement.py compares it with flagd's providers."""

import json
import random
from copy import deepcopy
from unittest import mock

import mmh3
import pytest
from json_logic import jsonLogic
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import VALUE_SIZE_MAX, canonical
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.buckets import murmur3
from onevalue.flags.audiences.json_logic import Form
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.flagd_document import EXPORT_SIZE_MAX
from onevalue.flags.shapes import AUDIENCE, FLAGD, GROUP, PLAIN

ON = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
SELECTED = [3, 16, 38, 39, 45, 56]


def nav(**entries):
    return {"enabled": True, "enabled_for": entries}


def served(exported, selector=""):
    return json.loads(exported.flagd_json(selector))["flags"]


class NameTests(SynchronousTestCase):
    def test_every_key_is_a_flag_except_the_fields_of_a_flag(self):
        found = export(
            {"shop": {"enabled": True, "nav": nav(), "sale": ON}, "flags": {"variants": {}, "state": "ENABLED"}}
        )
        assert {name: each.kind for name, each in found.flags.items()} == {
            "shop": GROUP,
            "shop.enabled": PLAIN,
            "shop.nav": AUDIENCE,
            "shop.sale": FLAGD,
            "flags": GROUP,
            "flags.variants": GROUP,
            "variants": GROUP,
            "flags.state": PLAIN,
            "state": PLAIN,
        }

    def test_the_winner_of_a_collision_does_not_depend_on_the_order_of_keys(self):
        keys = [("a", {"b": {"c": 1}, "b.c": 2}), ("a.b", {"c": 3}), ("a.b.c", 4), ("flags", {"a": {"b": {"c": 5}}})]
        for count in range(1, len(keys) + 1):
            for order in (keys[:count], keys[:count][::-1]):
                assert export(dict(order)).flags["a.b.c"].value == count + 1

    def test_an_invalid_flag_keeps_its_name(self):
        found = export({"flags": {"sale": {**ON, "state": "on"}}, "sale": True})
        assert ("sale" in found.invalid, [*served(found)], found.at(("flags", "sale"))) == (True, ["flags"], None)

    def test_a_selector_limits_the_names_to_a_subtree(self):
        found = export({"shop": {"a": 1}, "shopping": 1, "flags": {"shop": {"b": 1}}})
        assert [*served(found, "shop")] == [*served(found, ".shop")] == ["shop", "shop.a", "shop.b"]

    def test_a_document_that_is_not_an_object_has_no_flags(self):
        assert [served(export(each)) for each in (42, None, [ON])] == [{}] * 3


class ReuseTests(SynchronousTestCase):
    def test_only_flags_whose_meaning_may_have_changed_are_rebuilt(self):
        sale = {**ON, "targeting": {"if": [{"$ref": "pro"}, "on", "off"]}}
        first = {
            "sale": sale,
            "a": True,
            "nav": nav(segments={"s": True}),
            "segments": {"s": {}},
            "$evaluators": {"pro": 1},
        }
        for change, rebuilt in (
            ({}, set()),
            ({"a": 1}, {"a"}),
            ({"$evaluators": {"pro": 0}}, {"sale", "$evaluators", "$evaluators.pro"}),
            ({"segments": {"s": {"percent": 5}}}, {"nav", "segments", "segments.s", "segments.s.percent"}),
            ({"nav": nav()}, {"nav", "segments"}),
        ):
            before, value = export(first), deepcopy({**first, **change})
            after = export(value, before)
            assert {name for name, each in after.flags.items() if each is not before.flags.get(name)} == rebuilt
            assert after.flagd_json() == export(value).flagd_json()


class SizeTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_no_team_can_use_up_the_export(self):
        shop = {"checkout": False, **{f"nav{n}": nav(percent=10, segments={"staff": True}) for n in range(20)}}
        own = {"shop": {**shop, "segments": {"staff": {"users": {f"user{n}": True for n in range(500)}}}}}
        segments = {"s": {"users": {"é" * 20_000: True}}}
        for other in (
            {"ads": {"segments": segments, **{f"f{n}": nav(segments={"s": True}) for n in range(900)}}},
            {"ads": {"\U0001f600" * 180: {f"{n}": 1 for n in range(9000)}}},
            {
                "flags": {f"f{n}": {**ON, "targeting": {"$ref": "r"}} for n in range(400)},
                "$evaluators": {"r": "x" * 50_000},
            },
        ):
            assert len(canonical(own | other)) < VALUE_SIZE_MAX
            found = export(own | other)
            assert len(found.flagd_json()) <= EXPORT_SIZE_MAX + 100
            assert served(found, "shop") == served(export(own))
            assert found.flagd_document().oversized

    @pytest.mark.slow
    def test_the_oversized_flags_are_those_left_out_at_any_limit(self):
        names = [f"é{n}" for n in range(10)]
        for value in (None, False, 10**18, "é", [], {"a": None}, ON):
            document = dict.fromkeys(names, value)
            size, counts = len(export(document).flagd_json()), set()
            for limit in range(size - 200, size + 200):
                with mock.patch("onevalue.flags.export.flagd_document.EXPORT_SIZE_MAX", limit):
                    found = Export(document, None)
                    assert found.flagd_document().oversized == found.flags.keys() - served(found).keys()
                    counts.add(len(found.flagd_document().oversized))
            assert min(counts) == 0 < max(counts)

    def test_the_size_check_serializes_no_plain_flag_separately(self):
        found = export({"team": {f"key{n}": n for n in range(6000)}})
        assert not found.flagd_document().oversized
        assert [flag.name for flag in found.flags.values() if "text" in vars(flag)] == []

    def test_flags_that_fit_only_with_short_rules_keep_them_and_leave_other_teams_alone(self):
        segments = {"s": {f"attribute{n}": {"x": True} for n in range(100)}}
        ads = {"segments": segments, **{f"f{n}": nav(segments={"s": True}) for n in range(480)}}
        shop = {"nav": nav(groups={"beta": True})}
        found = export({"ads": ads, "shop": shop})
        assert not found.flagd_document().oversized
        assert len(found.flagd_json()) < 4 * 1024 * 1024
        assert served(found, "shop") == served(export({"shop": shop}))
        assert jsonLogic(served(found)[min(found.flagd_document().shortened)]["targeting"], {"attribute7": "x"}) == "on"

    def test_a_selector_has_all_the_room_for_its_own_flags(self):
        team = {f"f{n}": nav(segments={"s": True}) for n in range(60)}
        found = export({"ads": team, "shop": team, "segments": {"s": {"users": ["x" * 30_000]}}})
        assert any(name.startswith("shop.") for name in found.flagd_document().oversized)
        assert all("targeting" in served(found, "shop")[f"shop.{name}"] for name in team)

    def test_the_keys_of_a_segment_make_room_for_flags(self):
        document = {"nav": nav(segments=["s"]), "segments": {"s": {"users": {"x" * 1000: True}}}}
        assert "segments.s.users" in served(export(document))
        with mock.patch("onevalue.flags.export.flagd_document.EXPORT_SIZE_MAX", 2000):
            found = Export(document, None)
            assert not found.flagd_document().oversized
            assert [*served(found)] == ["nav", "segments"]

    def test_a_flag_whose_audience_does_not_fit_is_false(self):
        flags = {f"f{n}": nav(segments={"s": True}) for n in range(200)}
        found = export({**flags, "segments": {"s": {"users": {"x" * 30_000: True}}}})
        assert flags.keys() <= served(found).keys()
        assert served(found)[min(found.flagd_document().oversized)] == {**ON, "defaultVariant": "off"}


class SelectorTests(SynchronousTestCase):
    def test_a_selector_matches_whole_steps_of_a_name(self):
        found = export({"shop": {"a": {"b": 1}}, "shop-eu": 1, "shop/x": 1, "shopping": 1, "shop.c": 1})
        assert found.selected("shop") == ["shop", "shop.a", "shop.a.b", "shop.c"]
        assert found.selected("sho") == []

    def test_a_flag_set_matches_metadata_and_names(self):
        flags = {"a": ON | {"metadata": {"flagSetId": "payments"}}, "b": ON}
        found = export({"flags": flags, "metadata": {"flagSetId": "web"}, "payments": 1})
        assert found.selected("flagSetId=payments") == ["a", "flags.a", "payments"]
        assert {"a", "b"}.intersection(found.selected("flagSetId=web")) == {"b"}
        assert found.selected("payments") == ["payments"]


class AudienceTests(SynchronousTestCase):
    def test_each_type_of_attribute_matches_alike_here_and_in_the_exported_rule(self):
        for name, matching, others in [
            ("beta", ["beta", ["beta"], ["staff", None, "beta"]], [None, [], 0, True, [["beta"]], {"beta": True}]),
            ("a,b", ["a,b"], [["a", "b"]]),
            ("true", [True, "true", [False, True]], [1, 1.0, False]),
            ("false", [False, "false"], [0, None, "", []]),
            ("1", [1, 1.0, "1", [0, 1]], [True, "01"]),
            ("0", [0, "0"], [False, None, ""]),
            ("007", ["007"], [7]),
            ("2.5", [2.5, "2.5"], [2, "2.50"]),
            ("12345678901", [12345678901, [12345678901.0]], [12345678902]),
        ]:
            audience = Audience({"x": {name: True}}, "a")
            for attribute in [*matching, *others]:
                expected = any(attribute is candidate for candidate in matching)
                assert audience.matches(None, {"x": attribute}) is expected, (name, attribute)
                rule = {"or": audience.tests(Form.FULL)}
                assert jsonLogic(rule, {"x": attribute}) is expected, (
                    name,
                    attribute,
                )

    def test_the_plain_python_hash_is_murmur3(self):
        for size in range(80):
            data = random.Random(size).randbytes(size)
            assert murmur3(data) == mmh3.hash(data, signed=False)

    def test_the_selection_of_users_never_changes(self):
        audience = Audience({"percent": 10}, "shop.nav")
        assert [user for user in range(60) if audience.matches(user, {})] == SELECTED

    def test_only_100_percent_needs_no_user(self):
        assert [Audience({"percent": each}, "a").matches(None, {}) for each in (99.9, 100)] == [False, True]

    def test_an_invalid_entry_matches_nobody_and_leaves_the_others(self):
        audience = Audience({"percent": "100", "users": {"ann": True, "bob": 1}, "plan": [["pro"]]}, "a")
        assert [audience.matches(user, {"plan": "pro"}) for user in ("ann", "bob")] == [True, False]
        assert len(audience.problems) == 3

    def test_a_segment_is_in_the_nearest_segments_that_has_its_name(self):
        shop = {"nav": nav(segments={"a": True, "b": True}), "segments": {"a": {"users": {"near": True}}}}
        outer = {"a": {"users": {"far": True}}, "b": {"users": {"only": True}, "segments": {"a": True}}}
        audience = export({"shop": shop, "segments": outer}).flags["shop.nav"].audience
        assert [audience.matches(user, {}) for user in ("near", "far", "only")] == [True, False, True]

    def test_an_audience_explains_itself(self):
        audience = Audience({"percent": 25, "users": {"acme": True}, "plan": {"pro": True}}, "shop.nav")
        assert audience.describe() == "25% of users, or the user acme, or users with plan pro"
        assert audience.summary() == "25% + 1 user + plan pro"
        reasons = [
            audience.reason(*each) for each in (("acme", {}), (None, {"plan": "pro"}), (SELECTED[0], {}), ("", {}))
        ]
        assert reasons == ["the user is listed", "the plan is listed", "in the first 25%", None]
