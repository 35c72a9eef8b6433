"""Hold the review against the evaluator, for generated flags and edits."""

import re
from collections import Counter
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.common.errors import InputError
from onevalue.document.paths import find, patched, with_key
from onevalue.flags.audiences import containment
from onevalue.flags.edits import Edit, plan_edit
from onevalue.flags.export.exported_document import export
from onevalue.flags.review.change_review import Asked, Review
from onevalue.flags.review.effects import EFFECTS_SHOWN_MAX
from onevalue.flags.review.findings import Code, Level
from onevalue.flags.rule_edits import RuleEdit, exclusions_patch
from tests.support.features.page_node import ON_OFF, RULES
from tests.support.flags.examples import on_for, with_rule
from tests.support.flags.rule_cases import SEGMENTS, random_context, random_rule

NAV = ("nav",)
SEEDS = range(300)
CONTEXTS = [random_context(Random(seed)) for seed in range(80)]
ENTRIES = [("users", "ann"), ("users", "7"), ("plan", "pro"), ("plan", "team"), ("plan", "free"), ("seats", "50")]


def random_audience(rng, has_segments=True, has_percent=True):
    entries = {
        "users": rng.sample(["ann", "bob", 7], 2),
        "plan": rng.choice(["pro", ["pro", "team"], {"free": True}]),
        "rules": {name: random_rule(rng, has_segments, has_percent) for name in rng.sample("abc", 2)},
    }
    if has_segments:
        entries["segments"] = [rng.choice(SEGMENTS)]
    if has_percent:
        entries["percent"] = rng.choice([0, 30, 60, 100])
    return {key: given for key, given in entries.items() if rng.random() < (0.7 if key == "rules" else 0.3)}


def random_document(rng):
    flag = {"enabled": rng.random() < 0.9, "enabled_for": random_audience(rng)}
    if rng.random() < 0.3:
        flag["disabled_for"] = random_audience(rng, has_percent=False)
    if rng.random() < 0.08:
        flag = rng.random() < 0.7
    return {"nav": flag, "segments": {name: random_audience(rng, has_segments=False) for name in SEGMENTS}}


def mutated(document, rng):
    """Replace one key, at any depth, by the same key of another document."""
    other = random_document(rng)
    path = (rng.choice(["nav", "nav", "segments"]),)
    while rng.random() < 0.85:
        sides = [find(side, path) for side in (document, other)]
        if not all(isinstance(side, dict) for side in sides) or not any(sides):
            break
        path += (rng.choice(sorted({*sides[0], *sides[1]})),)
    return with_key(document, path, find(other, path))


def users_with(document):
    flag = export(document).flags["nav"]
    return {index for index, context in enumerate(CONTEXTS) if flag.source is True or flag.is_on_for(*context)}


def codes(old, new, edit=None):
    review = Review(old, new, edit and Asked(NAV, edit))
    return {finding.code for finding in review.findings if finding.path == NAV and finding.level is Level.EFFECT}


def edited(document, edit):
    plan = plan_edit(document, NAV, edit)
    return {**document, "nav": patched(plan.creation or document["nav"], plan.patch)}


def narrowing_edits(flag, rng):
    yield "off", Edit(on=False)
    yield "exclude", Edit(exclusions={rng.choice([*ENTRIES, ("segments", SEGMENTS[0])]): True})
    yield "exclude by a rule", Edit(rule=RuleEdit("x", {"plan": "pro"}, "disabled_for"))
    if percent := find(flag, ("enabled_for", "percent"), 100 * (flag is True)):
        yield "lower", Edit(percent=percent // 2)
        conditions = random_rule(rng, has_percent=False) or {"plan": "pro"}
        yield "restrict", Edit(rule=RuleEdit("x", conditions, takes_percent=True))
    for name, rule in find(flag, ("enabled_for", "rules"), {}).items():
        if rule:
            yield "lower a rule", Edit(rule=RuleEdit(name, {"percent": rule.get("percent", 100) // 2}))
            yield "restrict a rule", Edit(rule=RuleEdit(name, {"org": "acme"}))
            yield "exclude from a rule", Edit(rule=RuleEdit(name, exclusions_patch(flag, name, rng.sample(ENTRIES, 2))))


@pytest.mark.slow
class PropertyTests(SynchronousTestCase):
    def test_it_says_widens_and_never_narrows_if_anyone_gains(self):
        seen = Counter()
        for seed in SEEDS:
            rng = Random(seed)
            one = random_document(rng)
            other = mutated(mutated(one, rng), rng)
            for old, new in ((one, other), (other, one)):
                found = codes(old, new)
                if users_with(new) - users_with(old):
                    assert found == {Code.WIDENS}, seed
                    seen["gains"] += 1
                seen.update(found)
        assert seen["gains"] > len(SEEDS) / 3
        assert seen[Code.NARROWS] > len(SEEDS) / 5

    def test_an_edit_that_takes_away_says_narrows_and_nothing_blocks_it(self):
        losses = Counter()
        for seed in SEEDS[::3]:
            rng = Random(seed)
            old = random_document(rng)
            before = users_with(old)
            for kind, edit in narrowing_edits(old["nav"], rng):
                new = edited(old, edit)
                after = users_with(new)
                assert after <= before, (seed, kind)
                assert Code.WIDENS not in codes(old, new, edit), (seed, kind)
                levels = {remark.level for remark in Review(old, new, Asked(NAV, edit)).remarks}
                assert levels <= {Level.NOTE}, (seed, kind)
                if after != before:
                    assert codes(old, new, edit) == {Code.NARROWS}, (seed, kind)
                    losses[kind] += 1
        assert len(losses) == 8

    def test_a_description_says_neither(self):
        edit = Edit(description="The new menu")
        for seed in SEEDS[::3]:
            old = random_document(Random(seed))
            assert codes(old, edited(old, edit), edit).isdisjoint({Code.WIDENS, Code.NARROWS}), seed

    def test_a_value_that_it_announces_for_a_user_is_the_one_that_they_read(self):
        seen = Counter()
        for seed in SEEDS:
            rng = Random(seed)
            rival = rng.choice([on_for(users=["ann"]), on_for(users=["bob"]), on_for(**random_audience(rng, False))])
            old = {"mb": 1, "m": rival, "exceptions": {"mb": {"m": 100}}}
            name = rng.choice("az")
            new = patched(old, {name: on_for(users=["ann"]), "exceptions": {"mb": {name: 500}}})
            findings = Review(old, new).findings
            text = next(finding.text for finding in findings if finding.path == ("mb",))
            if announced := re.fullmatch(r'mb: is (\d+) with \w, which is on for "(\w+)"', text):
                flags = FixedFlags(new)
                for _, attributes in CONTEXTS[:10]:
                    assert flags.get("mb", user=announced[2], **attributes) == int(announced[1]), seed
            else:
                assert Code.EXCEPTIONS_APPLY in {finding.code for finding in findings}, seed
            seen[name, bool(announced)] += 1
        assert seen.keys() == {("a", True), ("z", True), ("z", False)}


class DirectionTests(SynchronousTestCase):
    def test_flags_in_flagd_s_format(self):
        off = {**ON_OFF, "defaultVariant": "off"}
        for old, new, code in (
            (ON_OFF, off, Code.NARROWS),
            (ON_OFF, RULES, Code.NARROWS),
            (off, RULES, Code.WIDENS),
            (RULES, ON_OFF, Code.WIDENS),
            (off, {**off, "state": "DISABLED"}, Code.CHANGES),
            (5, True, Code.WIDENS),
        ):
            assert codes({"nav": old}, {"nav": new}) == {code}, (old, new)

    def test_a_list_keeps_out_fewer_users_than_the_same_rule(self):
        by_rule = {**on_for(percent=100), "disabled_for": {"rules": {"r": {"plan": "free"}}}}
        by_list = {**on_for(percent=100), "disabled_for": {"plan": "free"}}
        assert codes({"nav": by_rule}, {"nav": by_list}) == {Code.WIDENS}  # to users without a plan

    def test_an_audience_that_is_too_large_to_compare_may_widen(self):
        self.patch(containment, "COMPARISONS_MAX", 1)
        assert codes({"nav": with_rule(a=1, b=1)}, {"nav": with_rule(a=1, b=1, c=1)}) == {Code.WIDENS}

    def test_many_other_effects_do_not_hide_a_widening(self):
        others = [f"a{number}" for number in range(EFFECTS_SHOWN_MAX)]
        review = Review(dict.fromkeys(others, True) | {"z": False}, dict.fromkeys(others, False) | {"z": True})
        assert review.findings[-1].code is Code.WIDENS

    def test_an_excluded_user_is_not_announced_as_included(self):
        old = {"nav": {**on_for(), "disabled_for": {"users": ["ann"]}}}
        [effect] = Review(old, patched(old, {"nav": on_for(users=["ann"])})).effects
        assert effect.clauses[-1] == 'still keeps out "ann"'

    def test_an_exclusion_never_repairs_a_rule(self):
        for rule in ({}, {"percent": 50}, {"plan": ["pro", []]}, {"plan": {"not": []}}):
            with pytest.raises(InputError):
                exclusions_patch(with_rule(**rule), "r", [("plan", "free")])
        assert exclusions_patch(with_rule(plan=None, a=1), "r", [("plan", "free")]) == {"plan": []}
