"""Settings that only resemble our fields are served and checked as in release 0.6, which had no rules or exceptions."""

from importlib import import_module
from random import Random

import pytest
from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

from tests.lab.releases import commit_of, module_of
from tests.support.flags.examples import on_for

SCALARS = [True, False, None, 5, 0.5, "", "blue", "10%", [], {}]
LISTS = [["/checkout"], [80, 443], {"ios": True, "web": False}]
NUMBERS = [{"ios": 17}, {"users": 5}, {"limit": {"acme": 50}}, {"free": {"users": 5}}, {"free": {"users": {"max": 5}}}]
RECORDS = [[{"path": "/a", "users": 5}]]
STRINGS = [{"sql": {"action": "block"}}, {"r": {"org": ["acme"]}}, {"color": {"acme": "red"}}, {"pages": ["/a"]}]
ANYTHING = SCALARS + LISTS + NUMBERS + RECORDS + STRINGS

VALUES = {
    **dict.fromkeys(["rules", "exceptions", "limit", "color", "percent", "percent_by", "split", "owner"], ANYTHING),
    **dict.fromkeys(["rollout", "variants", "state", "exclude", "enabled_regions", "disabled"], ANYTHING),
    **dict.fromkeys(["disabled_on", "enabled_os", "enabledOn", "enabled_from"], SCALARS + LISTS + NUMBERS + RECORDS),
    **dict.fromkeys(["users", "segments"], SCALARS + NUMBERS + RECORDS + STRINGS),
    **dict.fromkeys(["enabled_form", "disabled_for"], SCALARS),
    "beta": [on_for(percent=10)],
}
"""The values to try for each key. The combinations that are missing here are in LISTED_DIFFERENCES."""

LISTED_DIFFERENCES = [
    {"enabled": True, "users": ["ann"]},
    {"disabled_for": ["ann"]},
    {"enabled": True, "enabled_form": ["login"]},
    {"enabled": True, "disabled_on": {"pages": ["/a"]}},
    {"enabled": True, "enabled_on": {"percent": 10}},
    {"enabled": True, "rules": {"staff": {"users": ["ann"]}}},
    {"segments": {"a": {"size": 1, "rules": {"r": {"users": 5}}}}},
    {"beta": on_for(percent=10), "exceptions": {"limit": {"beta": 50}}},
]
"""One group for each difference in docs/operations/upgrading.md."""


def random_document(random):
    group = {"enabled": True} if random.random() < 0.8 else {}
    keys = [random.choice(["rules", "exceptions", "limit"]), *random.sample(sorted(VALUES), 3)]
    for key in random.sample(keys, random.randint(1, len(keys))):
        group[key] = random.choice(VALUES[key])
    return random.choice([group, {"chat": group}, {"shop": {"chat": group}}, {"flags": {"chat": group}}])


def treatment(document, load):
    """Return OFREP's responses, and whether `check --warnings-as-errors` fails."""
    exported = load("flags.export").export(document)
    prepare = load("features.flags.evaluation").Flag
    responses = {}
    for name, flag in exported.public.items():
        responses[name] = prepare(flag, exported.metadata).evaluate(EvaluationContext("visitor"))
    return responses, any(finding.is_warning for finding in load("flags.checks").flag_findings(document))


def today(name):
    moved = {"flags.export": "flags.export.exported_document", "flags.checks": "flags.lint.checks"}
    return import_module(f"onevalue.{moved.get(name, name)}")


def released(name):
    return module_of(commit_of("0.6"), name)


class OrdinarySettingTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_only_the_forms_in_the_upgrade_notes_are_treated_differently(self):
        random = Random(0)
        for _ in range(1500):
            document = random_document(random)
            assert treatment(document, today) == treatment(document, released), document
        for group in LISTED_DIFFERENCES:
            assert treatment({"chat": group}, today) != treatment({"chat": group}, released), group
