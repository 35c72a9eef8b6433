"""Seeded flags in every accepted spelling, with contexts of every JSON type, and the results that they must give.

The expected results come from a model of the documented rules, which never sees the spelling. Only the hash that
selects a percentage is the product's own.
"""

import random
from dataclasses import dataclass, field
from typing import NamedTuple

from onevalue.flags.audiences.audience import Audience

TEAM = "shop"
LITERALS = {"7": 7, "0": 0, "1": 1, "2.5": 2.5, "12345678901": 12345678901, "true": True, "false": False}
STRINGS = ["ann", "pro", "007", "null", "a b", "a,b", 'q"\\', "é"]
NAMES = [*LITERALS, *STRINGS]
USERS = ["ann", "bob", "7", "0", "007", "12345678901", "a,b", "x" * 80]
ATTRIBUTES = ["plan", "beta", "groups", "org.id"]
SCALARS = [*NAMES, *LITERALS.values(), 7.0, 70, "", "Ann", None]
SEGMENTS = [f"segment{number}" for number in range(6)]


class Case(NamedTuple):
    flag: str
    user: str
    attributes: dict
    expected: bool


@dataclass
class Model:
    """An audience without a spelling."""

    name: str
    percent: float = 0
    lists: dict = field(default_factory=dict)
    segments: dict = field(default_factory=dict)

    def matches(self, user, attributes):
        if Audience({"percent": self.percent}, self.name).matches(user, {}):
            return True
        for key, names in self.lists.items():
            found = user if key == "users" else _attribute(attributes, key)
            elements = found if isinstance(found, list) else [found]
            if any(_name_of(element) in names for element in elements):
                return True
        return any(segment.matches(user, attributes) for segment in self.segments.values())


def _attribute(attributes, key):
    for step in key.split("."):
        attributes = attributes.get(step) if isinstance(attributes, dict) else None
    return attributes


def _name_of(element):
    if isinstance(element, bool):
        return "true" if element else "false"
    if isinstance(element, int | float):
        return str(int(element)) if element == int(element) else str(element)
    return element if isinstance(element, str) else None


def _model(rng, name, segments, percents):
    model = Model(name, rng.choice(percents))
    for key in rng.sample(["users", *ATTRIBUTES], rng.randrange(3)):
        model.lists[key] = rng.sample(USERS if key == "users" else NAMES, rng.choice([0, 1, 1, 2, 4]))
    if segments:
        model.segments = {segment: segments[segment] for segment in rng.sample(SEGMENTS, rng.choice([0, 0, 1, 2]))}
    return model


def _spelled(rng, model):
    entries = {key: _spelled_names(rng, names) for key, names in model.lists.items()}
    if model.percent:
        entries["percent"] = rng.choice([model.percent, f"{model.percent}%", f"{model.percent} %"])
    if model.segments:
        entries["segments"] = _spelled_names(rng, [*model.segments])
    return entries


def _spelled_names(rng, names):
    elements = [rng.choice([name, LITERALS.get(name, name)]) for name in names]
    spellings = [elements, dict.fromkeys(names, True), {"bob": False} | dict.fromkeys(names, True)]
    if len(elements) == 1:
        spellings += elements * 2
    return rng.choice(spellings)


def _attributes(rng):
    def value():
        if rng.random() < 0.6:
            return rng.choice(SCALARS)
        return rng.sample(SCALARS, rng.randrange(5))

    attributes = {key: value() for key in ("plan", "beta", "groups") if rng.random() < 0.8}
    if rng.random() < 0.7:
        attributes["org"] = {"id": value()}
    return attributes


def generate(seed, flags_count, contexts_count):
    """Return the keys of a team, and the cases for each of its flags."""
    rng = random.Random(seed)
    segments = {name: _model(rng, f"{TEAM}.segments.{name}", {}, [0, 0, 0, 0, 30]) for name in SEGMENTS}
    keys = {"segments": {name: _spelled(rng, model) for name, model in segments.items()}}
    cases = []
    for number in range(flags_count):
        name = f"{TEAM}.generated{number}"
        included = _model(rng, name, segments, [0, 0, 0, 0.5, 33.3, 50, 100, 100])
        excluded = Model(name)
        flag = {"enabled": rng.random() < 0.95, "enabled_for": _spelled(rng, included)}
        if rng.random() < 0.6:
            excluded = _model(rng, name, segments, [0])
            flag["disabled_for"] = _spelled(rng, excluded)
        keys[f"generated{number}"] = flag
        for _ in range(contexts_count):
            user = rng.choice([*USERS, "", f"user-{rng.randrange(10**6)}"])
            attributes = _attributes(rng)
            is_selected = included.matches(user, attributes) and not excluded.matches(user, attributes)
            cases.append(Case(name, user, attributes, flag["enabled"] and is_selected))
    return keys, cases
