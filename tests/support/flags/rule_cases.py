"""Seeded rules, exceptions, parents and splits, with good, missing or malformed attributes, and their right results.

The expected results come from a model of the manual in three-valued logic: a condition is true, false or None.
Only the hash that selects a percentage or a variant is the product's own.
"""

import random
from typing import NamedTuple

from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.splits import Split
from tests.support.flags.audience_cases import TEAM

VERSIONS = ["0.9.0", "2.0.0", "2.9.9", "2.10.0-rc.1", "2.10.0", "2.10.3", "10.0.0"]  # in ascending order
SHORT_VERSIONS = {"2": "2.0.0", "2.10": "2.10.0"}
SPELLINGS = {**SHORT_VERSIONS, "v2.10.3": "2.10.3", "2.10.0+77": "2.10.0"}
NUMBERS = {"7": 7, "50": 50, "0": 0}

USERS = ["", "ann", "bob", "test-1", "7"]
VALUES = {
    "plan": ["pro", "team", "free", "Pro", 7, True, [], ["pro", "free"], ["team"]],
    "email": ["ann@shop.example", "bob@shop.example.com", "ann@example.com", "é@shop.example"],
    "seats": [0, 1, 7, 49.5, 50, 100, -3, 1.8e9, *NUMBERS],
    "app": [*VERSIONS, *SPELLINGS],
    "org": ["acme", "initech", "globex", "7", 7, 0, 1, 1234],
}
MALFORMED = {
    "plan": [{"name": "pro"}],
    "email": [7, True, ["ann@shop.example"], {"a": "b"}],
    "seats": ["many", "007", "-3", "1.5", "7-a", "v7", True, False, [7], [], {"a": 1}],
    "app": ["latest", "2.11.0.4", "2024.01.15", "2.x", 3, 2.5, True, ["2.10.0"], {"a": 1}],
    "org": [True, False, ["acme"], {"id": 7}],
}
CONDITIONS = {
    "users": [["ann", 7], {"not": "bob"}, {"starts_with": "test-"}],
    "plan": ["pro", ["pro", "team", 7], {"team": True, "pro": False}, {"not": "free"}, {"not": ["free", True]}],
    "email": [
        {"ends_with": "@shop.example"},
        {"starts_with": ["ann", "é"], "ends_with": [".com", ".example"]},
        {"contains": "@shop."},
        {"contains": ["é", "b@"], "ends_with": "example"},
    ],
    "seats": [{"at_least": 50}, {"below": 50}, {"at_least": 0.5, "below": 100}, {"below": 1}],
    "app": [
        {"version_at_least": "2.10"},
        {"version_below": "2.10.0"},
        {"version_at_least": "2", "version_below": "2.10.3"},
    ],
}
SEGMENTS = ["ruled0", "ruled1", "ruled2"]
WEIGHTS = [{"blue": 1, "green": 1}, {"blue": 20, "green": 80}, {"blue": 0, "green": 1}]
VARIANT_VALUES = [
    {"off": "none", "blue": "navy", "green": "none"},
    {"off": 0, "blue": 1, "green": 20},
    {"off": 0, "blue": 0.5, "green": 2},
    {"off": {}, "blue": {"rps": 1}, "green": {"rps": 2, "hosts": ["a"]}},
]


class RuleCase(NamedTuple):
    """One check, and its right result.

    Attributes:
        expected: a boolean for a flag, a string for a setting, and any of VARIANT_VALUES for a variant.
        reads: the attributes that decide it, and "percent" if it uses a percentage.
        label: OpenFeature's name of the result, if the check is of a variant.
    """

    name: str
    user: str
    attributes: dict
    expected: object
    reads: frozenset
    label: str = ""


def _names(given):
    if isinstance(given, dict):
        return {name for name, is_listed in given.items() if is_listed}
    elements = given if isinstance(given, list) else [given]
    return {"true" if element is True else str(element) for element in elements}


def _is_listed(given, found):
    return None if isinstance(found, dict) else bool(_names(given) & _names(found))


def _rank(version):
    version = SPELLINGS.get(version, version) if isinstance(version, str) else None
    return VERSIONS.index(version) if version in VERSIONS else None


def _compare(operator, operand, found):
    if operator == "not":
        return None if isinstance(found, dict) else not _is_listed(operand, found)
    if operator == "contains":
        return any(part in found for part in _names(operand)) if isinstance(found, str) else None
    if operator.endswith("_with"):
        method = getattr(found, operator.replace("_", ""), None)
        return method and method(tuple(_names(operand)))
    if operator.startswith("version"):
        found = _rank(found)
        operand = _rank(operand)
    elif isinstance(found, str):
        found = NUMBERS.get(found)
    if type(found) not in {int, float}:
        return None
    return found < operand if operator.endswith("below") else found >= operand


class Model:
    """Evaluates the keys of a team for one context, and records what that reads."""

    def __init__(self, keys, user, attributes):
        self.keys = keys
        self.context = {key: found for key, found in {**attributes, "users": user}.items() if found != ""}
        self.reads = set()

    def value(self, key):
        item = self.keys[key]
        if isinstance(item, bool):
            return item
        if isinstance(item, str):
            values = [value for flag, value in sorted(self.keys["exceptions"][key].items()) if self.value(flag)]
            return [*values, item][0]
        is_in = self._has(item["enabled_for"], key, unknown=False)
        is_out = self._has(item.get("disabled_for", {}), key, unknown=True)
        parents = [
            self.value(name.removeprefix(f"{TEAM}.")) for name in item.get("disabled_for", {}).get("$without", ())
        ]
        return item["enabled"] and is_in and not is_out and all(parents)

    def label(self, key):
        if not self.value(key):
            return "off"
        split = self.keys[key]["split"]
        for variant, pin in sorted(split.get("pinned", {}).items()):
            if self._has(pin, key, unknown=False):
                return f"pinned {variant}"
        weights = {variant: split[variant] for variant in ("blue", "green")}
        hashed = self.context.get(split.get("by", "users"))
        if 0 in weights.values() or type(hashed) not in {str, int}:
            return f"default {max(weights, key=weights.get)}"
        return Split(weights, f"{TEAM}.{key}", {}).label_of(hashed, {})

    def _has(self, audience, key, unknown):
        results = [audience.get("percent") == 100, self._in_segments(audience.get("segments", ()), unknown)]
        results.append(self.context.get("users") in audience.get("users", ()))
        for rule in audience.get("rules", {}).values():
            truths = [unknown if truth is None else truth for truth in self._truths(rule, key, unknown)]
            results.append(bool(truths) and all(truths))
        return any(results)

    def _in_segments(self, names, unknown):
        results = [self._has(self.keys["segments"][name], f"segments.{name}", unknown) for name in names]
        return any(results)

    def _truths(self, rule, key, unknown):
        for attribute, given in rule.items():
            self.reads.add(given if attribute == "percent_by" else attribute)
            found = self.context.get(attribute)
            if attribute == "percent_by":
                continue
            if attribute == "percent":
                yield self._in_share(rule, key)
            elif attribute == "segments" or given == []:
                yield self._in_segments(given, unknown)
            elif found is None:
                yield None
            elif isinstance(given, dict) and "team" not in given:
                yield from (_compare(operator, operand, found) for operator, operand in given.items())
            else:
                yield _is_listed(given, found)

    def _in_share(self, rule, key):
        percent = rule["percent"]
        if percent == 0 or (percent == 100 and "percent_by" not in rule):
            return bool(percent)
        found = self.context.get(rule.get("percent_by", "users"))
        if type(found) not in {str, int}:
            return None
        return Audience({"percent": percent}, f"{TEAM}.{key}").matches(found, {})


def random_rule(rng, has_segments=True, has_percent=True):
    if rng.random() < 0.04:
        return rng.choice([{}, {"plan": [], "seats": {"below": 100}}])
    rule = {key: rng.choice(CONDITIONS[key]) for key in rng.sample([*CONDITIONS], rng.choice([1, 1, 2, 3]))}
    if has_segments and rng.random() < 0.15:
        rule["segments"] = rng.sample(SEGMENTS, rng.randint(1, 2))
    if has_percent and rng.random() < 0.3:
        rule["percent"] = rng.choice([0, 50, 50, 80, 100])
        if rng.random() < 0.5:
            rule["percent_by"] = "org"
    return rule


def _audience(rng, has_segments=True, has_percent=True):
    audience = {
        "rules": {f"r{n}": random_rule(rng, has_segments, has_percent) for n in range(rng.choice([1, 1, 2, 3]))}
    }
    if has_segments and rng.random() < 0.15:
        audience["segments"] = [rng.choice(SEGMENTS)]
    return audience


def _split(rng):
    split = dict(rng.choice(WEIGHTS))
    if rng.random() < 0.5:
        split["by"] = "org"
    if rng.random() < 0.7:
        split["values"] = rng.choice(VARIANT_VALUES)
    if pinned := rng.sample(["blue", "green"], rng.randrange(3)):
        pins = [{"users": ["ann", "7"]}, {"segments": [rng.choice(SEGMENTS)]}, _audience(rng, has_percent=False)]
        split["pinned"] = {variant: rng.choice(pins) for variant in pinned}
    return split


def _children(rng, parents, count):
    children = {}
    for number in range(count):
        names = [f"{TEAM}.{name}" for name in rng.sample(parents, rng.choice([1, 1, 2]))]
        exclusions = _audience(rng, has_percent=False) if rng.random() < 0.2 else {}
        children[f"child{number}"] = {
            "enabled": rng.random() < 0.95,
            "enabled_for": _audience(rng) if rng.random() < 0.3 else {"percent": 100},
            "disabled_for": {**exclusions, "$without": rng.choice([names, dict.fromkeys(names, True)])},
        }
    return children


def random_context(rng):
    attributes = {}
    for key, values in VALUES.items():
        [pool] = rng.choices([values, MALFORMED[key], [None, ""], None], [72, 14, 7, 7])
        if pool:
            attributes[key] = rng.choice(pool)
    return rng.choice([*USERS, f"user-{rng.randrange(10**6)}"]), attributes


def generate_rules(seed, flags_count, contexts_count):
    """Return the keys of a team, and the cases for each of its flags and settings."""
    rng = random.Random(seed)
    flags = {}
    for number in range(flags_count):
        flag = flags[f"ruled{number}"] = {"enabled": rng.random() < 0.95, "enabled_for": _audience(rng)}
        if rng.random() < 0.4:
            flag["disabled_for"] = _audience(rng, has_percent=False)
            flag["enabled_for"]["percent"] = rng.choice([0, 100, 100])
    switches = {"switch_on": True, "switch_off": False}
    flags |= _children(rng, [*flags, *switches], flags_count // 3)
    for flag in rng.sample([*flags.values()], flags_count // 2):
        flag["split"] = _split(rng)
    settings = {f"setting{number}": "plain" for number in range(flags_count // 5)}
    keys = {
        **flags,
        **switches,
        **settings,
        "segments": {name: _audience(rng, has_segments=False) for name in SEGMENTS},
        "exceptions": {name: dict(zip(rng.sample([*flags], 2), ["big", "small"], strict=True)) for name in settings},
    }
    cases = []
    for key in (*flags, *settings):
        for _ in range(contexts_count):
            cases += cases_of(keys, key, *random_context(rng))
    return keys, cases


def cases_of(keys, key, user, attributes):
    """Yield the case of a key, and that of its variant if it has a split."""
    model = Model(keys, user, attributes)
    expected = model.value(key)
    yield RuleCase(f"{TEAM}.{key}", user, attributes, expected, frozenset(model.reads))
    if isinstance(keys[key], dict) and (split := keys[key].get("split")):
        label = model.label(key)
        variant = label.split()[-1]
        expected = split["values"][variant] if "values" in split else variant
        yield RuleCase(f"{TEAM}.{key}.variant", user, attributes, expected, frozenset(model.reads), label)
