"""What an audience means in each spelling, and with exclusions."""

import json
import random
from enum import Enum
from unittest import mock

import pytest
from openfeature.contrib.tools.flagd.core.targeting import targeting
from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.document.paths import patched
from onevalue.features.flagd_and_ofrep.ofrep.routes import user_of
from onevalue.flags.edits import audience_patch, conversion_patch
from onevalue.flags.export.exported_document import Export, export
from tests.support.flags.audience_cases import TEAM, generate
from tests.support.flags.prepared import flags_of


def flag(enabled_for, disabled_for=None):
    return {"enabled": True, "enabled_for": enabled_for, "disabled_for": disabled_for}


def by_rule(definition, user, attributes):
    """Evaluate an exported definition as flagd's provider for Python does."""
    if "targeting" not in definition:
        return definition["defaultVariant"] == "on"
    return targeting("", definition["targeting"], EvaluationContext(user or None, attributes)) == "on"


def in_python_types(rng, value):
    """Return a value as a Python program might have it at hand."""
    if isinstance(value, dict):
        return {name: in_python_types(rng, item) for name, item in value.items()}
    if isinstance(value, list):
        elements = [in_python_types(rng, item) for item in value]
        has_equal_elements = len(set(elements)) < len(elements)  # a set would take True for 1
        return rng.choice([list, tuple] if has_equal_elements else [list, tuple, set, frozenset])(elements)
    if isinstance(value, str) and rng.random() < 0.3:
        return value.encode()
    return Enum("Choice", {"ONE": value}).ONE if rng.random() < 0.05 else value


@pytest.mark.slow
class AgreementTests(SynchronousTestCase):
    def test_the_client_ofrep_and_the_exported_rules_give_the_documented_result(self):
        results = []
        for seed in range(10):
            rng = random.Random(seed)
            keys, cases = generate(seed, flags_count=60, contexts_count=20)
            client = onevalue.FixedFlags({TEAM: keys})
            ofrep = flags_of({TEAM: keys})
            exported = export({TEAM: keys})
            definitions = json.loads(exported.flagd_json())["flags"]
            for name, user, attributes, expected in cases:
                request = json.dumps({"context": {"targetingKey": user, **attributes}}).encode()
                context = in_python_types(rng, {rng.choice(["user", "targetingKey"]): user, **attributes})
                found = {
                    "client": client.enabled(name, **context),
                    "OFREP": json.loads(ofrep[name].evaluate(user_of(request))[1])["value"],
                    "rule": by_rule(definitions[name], user, attributes),
                }
                assert found == dict.fromkeys(found, expected), (seed, exported.flags[name].source, context)
                results.append(expected)
            for exported_flag in exported.flags.values():
                assert not exported_flag.problems
                assert len(exported_flag.short_text) <= exported_flag.size
                assert len(exported_flag.text) <= exported_flag.size + exported_flag.extra_size
        assert 0.2 < results.count(True) / len(results) < 0.6

    def test_converting_lists_to_object_form_changes_no_result(self):
        keys, cases = generate(1, flags_count=100, contexts_count=10)
        for name in keys.keys() - {"segments"}:
            edited = {(kind, "x"): True for kind in ("users", "segments", "plan", "beta", "groups", "org.id")}
            keys[name] = patched(keys[name], conversion_patch(keys[name], edited, edited))
            assert all(
                isinstance(given, dict) for kind, given in keys[name]["enabled_for"].items() if kind != "percent"
            )
        client = onevalue.FixedFlags({TEAM: keys})
        assert [
            case for case in cases if client.enabled(case.flag, case.user, **case.attributes) != case.expected
        ] == []


class SpellingTests(SynchronousTestCase):
    def test_an_unused_segment_is_private_in_every_spelling(self):
        for users in ("bob", 1001, ["bob"], {"bob": True}):
            public = export({"segments": {"vip": {"users": users, "plan": "pro"}}}).public
            assert {name: found.value for name, found in public.items()} == {"segments": {}}

    def test_an_invalid_element_leaves_the_others(self):
        for wrong in (None, "", ["bob"], {"bob": True}, True):
            audience = export({"nav": flag({"users": ["ann", wrong]})}).flags["nav"].audience
            assert [audience.matches(user, {}) for user in ("ann", "bob", "true", "")] == [True, False, False, False]
            assert len(audience.problems) == 1

    def test_a_percentage_in_a_string_needs_its_sign_and_range(self):
        for wrong in ("10", "101%", "-1%", "1e1%", "ten%", "10%\n", True, [10]):
            audience = export({"nav": flag({"percent": wrong})}).flags["nav"].audience
            assert (audience.is_nobody, len(audience.problems)) == (True, 1)

    def test_an_edit_converts_only_its_own_list(self):
        before = flag({"percent": "10%", "users": ["ann", 1001], "plan": "pro"}, {"users": "bob"})
        after = patched(before, audience_patch(before, None, {("users", "ann"): False}, {("users", "eve"): True}))
        included = {"percent": "10%", "users": {"1001": True}, "plan": "pro"}
        assert after == flag(included, {"users": {"bob": True, "eve": True}})


class ExclusionTests(SynchronousTestCase):
    def test_an_exclusion_that_cannot_be_read_keeps_everyone_out(self):
        for wrong in (
            ["acme"],
            "acme",
            {"percent": 5},
            {"users": [["acme"]]},
            {"segments": ["gone"]},
            {"segments": "a"},
        ):
            nav = export({"nav": flag({"percent": 100}, wrong), "segments": {"a": ["acme"]}}).flags["nav"]
            assert not nav.audience.matches("acme", {})
            assert not by_rule(nav.definition, "acme", {})
            assert "so the flag is false" in nav.problems[0]

    def test_empty_exclusions_keep_nobody_out(self):
        for empty in (None, {}, {"users": []}, {"users": None}, {"users": {"acme": False}}):
            assert export({"nav": flag({"percent": 100}, empty)}).flags["nav"].audience.is_everyone

    def test_a_changed_segment_reaches_a_flag_that_is_reused(self):
        nav = flag({"percent": 100}, {"segments": ["blocked"]})
        before = export({"nav": nav, "segments": {"blocked": {}}})
        after = export({"nav": nav, "segments": {"blocked": {"users": ["acme"]}}}, before)
        assert [flags.flags["nav"].audience.matches("acme", {}) for flags in (before, after)] == [True, False]

    def test_no_lack_of_room_lets_an_excluded_user_in(self):
        nav = flag({"plan": ["pro"]}, {"groups": ["banned"], "segments": ["blocked"]})
        document = {"nav": nav, "segments": {"blocked": {"beta": True}}}
        outcomes = set()
        for size_max in range(300, 3000, 20):
            with mock.patch.multiple(
                "onevalue.flags.export.flagd_document", EXPORT_SIZE_MAX=size_max, EXTRA_SIZE_MAX=0
            ):
                exported = Export(document, None)
                definition = json.loads(exported.flagd_json())["flags"]["nav"]
                outcomes.add(
                    ("nav" in exported.flagd_document().oversized, "nav" in exported.flagd_document().shortened)
                )
            for attributes in ({"groups": ["staff", "banned"]}, {"beta": True}):
                assert not by_rule(definition, "ann", {"plan": "pro", **attributes})
        assert outcomes == {(True, False), (False, True), (False, False)}
