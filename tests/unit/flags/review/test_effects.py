"""The effects of a change on flags: their words, and that they miss no flag whose result changes."""

from collections import Counter
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.document.paths import patch_at, patched
from onevalue.flags.review.effects import EFFECTS_SHOWN_MAX, effect_lines, flag_effects
from onevalue.flags.review.expiries import Expiry, by_deadline, expired, expiries_in
from onevalue.flags.review.segment_references import DEADLINES_CHECKED_MAX, may_move_references, reference_warnings
from tests.support.features.page_node import ON_OFF, PageNode
from tests.support.golden import check_wording
from tests.support.web.whole_writes import ON_PURPOSE

NAV = {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": {"segments": {"blocked": True}}}
SHOP = {"shop": {"nav": NAV}, "segments": {"blocked": {"users": {"initech": True}}}}
EXCLUSION = ("shop", "nav", "disabled_for", "segments", "blocked")


def lines(patch, old=SHOP):
    return effect_lines(flag_effects(old, patched(old, patch)))


class EffectTests(SynchronousTestCase):
    def test_a_segments_members_are_quoted_under_the_flag_that_uses_it(self):
        found = lines({"segments": {"blocked": {"users": ["initech, acme"]}}})
        assert found == ['shop.nav: no longer keeps out "initech"; keeps out "initech, acme"']

    def test_another_spelling_of_the_same_meaning_has_no_effect(self):
        inlined = {"disabled_for": {"segments": None, "users": "initech"}, "enabled_for": {"percent": "100%"}}
        assert lines({"shop": {"nav": {**inlined, "owner": "ann"}}, "segments": None}) == []

    def test_each_kind_of_change_is_one_line(self):
        patches = [
            {"shop": {"new": NAV}},
            {"shop": {"nav": None}},
            {"shop": {"nav": True}},
            {"shop": {"nav": {"enabled": False}}},
            {"shop": {"nav": {"enabled_for": {"percent": 10, "plan": "pro"}}}},
            {"segments": None},
            {"flags": {"shop": {"nav": False}}},
        ]
        found = [line for patch in patches for line in lines(patch)]
        assert len(found) == len(patches)
        check_wording(found)

    def test_a_shared_rule_changes_only_the_flags_that_use_it(self):
        sale = {**ON_OFF, "targeting": {"if": [{"$ref": "paying"}, "on", "off"]}}
        old = {"sale": sale, "other": ON_OFF, "$evaluators": {"paying": {"==": [{"var": "plan"}, "pro"]}}}
        found = lines({"$evaluators": {"paying": {"==": [{"var": "plan"}, "team"]}}}, old)
        assert found == ["sale: changes its targeting"]

    def test_a_removed_flag_is_mentioned_even_if_it_was_off(self):
        for_nobody = {"enabled": True, "enabled_for": {}}
        for flag in (True, False, for_nobody, {**for_nobody, "enabled": False}, {**ON_OFF, "defaultVariant": "off"}):
            [effect] = flag_effects({"sale": flag}, {})
            assert effect.is_side_effect, flag

    def test_new_flags_do_not_crowd_out_a_changed_one(self):
        found = lines({"a": {f"f{number}": NAV for number in range(150)}, "shop": None})
        assert len(found) == EFFECTS_SHOWN_MAX + 1
        assert found[0].startswith("shop.nav")


class ReferenceTests(SynchronousTestCase):
    def test_a_kill_switch_needs_no_check(self):
        assert not may_move_references(SHOP, patched(SHOP, {"shop": {"nav": {"enabled": False}}}))

    def test_a_loss_that_was_already_pending_is_not_blamed_on_another_write(self):
        old = patched(SHOP, {**patch_at(EXCLUSION, None), "segments": None})
        new = patched(old, {"search": {"segments": {"staff": {"users": ["ann"]}}}})
        assert reference_warnings(old, new, [Expiry(EXCLUSION, True, 60)]) == []

    def test_other_teams_overrides_do_not_hide_a_loss(self):
        old = patched(SHOP, patch_at(EXCLUSION, None))
        others = [Expiry(("search", "segments", "staff"), {}, until) for until in range(2 * DEADLINES_CHECKED_MAX)]
        found = reference_warnings(old, patched(old, {"segments": None}), [*others, Expiry(EXCLUSION, True, 999)])
        assert len(found) == 1


USERS = ["ann", "bob", "cy", "dee", "eve", "flo"]
SEGMENTS = ["staff", "blocked"]
FLAGS = [("sale",), ("shop", "nav"), ("shop", "eu", "vat"), ("flags", "sale"), ("shop.nav",)]
NAMES = ["sale", "shop.nav", "shop.eu.vat"]


def random_audience(random, *keys):
    entries = {
        "percent": random.choice([0, 50, "50%", 100]),
        "users": random.choice([random.sample(USERS, 2), {random.choice(USERS): True}, random.choice(USERS), [[]]]),
        "plan": random.choice(["pro", "free"]),
        "segments": {random.choice(SEGMENTS): random.random() < 0.8},
    }
    return {key: entries[key] for key in ("users", "plan", *keys) if random.random() < 0.5}


def random_patch(random):
    flag = random.choices(FLAGS, [4, 4, 4, 1, 1])[0]
    segment = (*random.choice([(), ("shop",), ("shop", "eu")]), "segments", random.choice(SEGMENTS))
    changes = [
        (flag, {"enabled": True, "enabled_for": random_audience(random, "percent", "segments")}),
        (flag, random.choice([True, False, None, ON_OFF, NAV, NAV])),
        ((*flag, "enabled"), random.random() < 0.7),
        ((*flag, "disabled_for"), random_audience(random, "segments") or None),
        (segment, random_audience(random, "percent")),
        (segment, random_audience(random, "percent") or None),
    ]
    return patch_at(*random.choice(changes))


def results(document):
    """Return what the Python client gives each user, by flag."""
    flags = FixedFlags(document)
    contexts = [{"user": user, "plan": plan} for user in USERS for plan in ("pro", "free")]
    return {
        name: [flags.enabled(name, default=default, **context) for context in contexts for default in (True, False)]
        for name in NAMES
    }


class PropertyTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_the_effects_name_each_flag_whose_result_a_write_an_undo_or_an_expiry_changes(self):
        seen = Counter()
        for seed in range(12):
            random = Random(seed)
            node = PageNode({**SHOP, "sale": NAV}).start_features()
            for _ in range(30):
                step = random.choice([self.write, self.write, self.undo, self.expire])
                old = node.value
                effects = {effect.name: effect for effect in flag_effects(old, step(node, random))}
                before = results(old)
                for name, after in results(node.value).items():
                    if after != before[name]:
                        assert name in effects, (seed, old, node.value)
                        seen[step, effects[name].is_side_effect] += 1
        assert len(seen) == 6, "each kind of step must have changed flags both directly and as a side effect"

    # Each step changes the node's value, and returns the document that a plan would have predicted.

    def write(self, node, random):
        patch = random_patch(random)
        planned = patched(node.value, patch)
        duration = random.choice([{}, {"for": 100}, {"for": 1000}])
        if any(effect.new is None for effect in flag_effects(node.value, planned)):  # a TTL cannot remove a flag
            duration = {}
        node.write("PATCH", patch, headers=ON_PURPOSE, force="true", **duration)
        return planned

    def undo(self, node, _random):
        planned = node.get("/v1/undo").json.get("value")
        if not isinstance(planned, dict):
            return node.value
        node.write("POST", {}, "/v1/undo", headers=ON_PURPOSE)
        return planned

    def expire(self, node, _random):
        planned = node.value
        for due in by_deadline(expiries_in(node.get("/v1/status").json.get("temporary", ()))):
            planned = expired(planned, due)
        node.clock.pump([1000, 10, 10])
        assert node.overrides() == []
        return planned
