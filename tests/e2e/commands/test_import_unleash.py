"""Compare imported flags with the engine of Unleash's Python SDK, for generated flags and checks.

The engine's hash is compiled. So each flag is copied for each combination of buckets, and in a copy, each rollout is at
0% or 100%, and one variant has all the weight.
"""

import json
from collections import Counter
from copy import deepcopy
from fractions import Fraction
from itertools import product
from random import Random

import pytest
from yggdrasil_engine.engine import UnleashEngine

from onevalue.flags.imports import split_plan
from onevalue.flags.imports.notes import Kind
from onevalue.flags.imports.services import UNLEASH, import_flags
from onevalue.flags.imports.unleash import converter
from tests.support.flags.imports.comparison import (
    BUCKET_COUNT,
    Sweep,
    as_text,
    document_in_yaml,
    exported_flags,
    gained_values,
    is_announced,
    our_value,
)
from tests.support.flags.imports.unleash import as_tables, random_check, random_environment
from tests.support.seeds import seeds

FLAG_COUNT = 200
CHECK_COUNT = 20
VARIANTS = "variants"  # the hash that chooses among them


@pytest.fixture
def sweep(monkeypatch):
    sweep = Sweep()
    sweep.replace_our_hash(monkeypatch)
    return sweep


def partial_rollouts(features):
    """Yield the parameters of each, the name of its percentage, and what it hashes."""
    for feature in features:
        for strategy in feature["strategies"]:
            parameters = strategy["parameters"]
            name = "rollout" if "rollout" in parameters else "percentage"
            if parameters.get(name, "0") not in {"0", "100"}:
                stickiness = parameters.get("stickiness", "sessionId").replace("default", "userId")
                yield parameters, name, (parameters["groupId"], stickiness)


def variant_lists(feature):
    return [owner["variants"] for owner in (feature, *feature["strategies"]) if owner.get("variants")]


def in_buckets(family, buckets, suffix):
    """Return copies of a flag and its parents that behave as the originals do for a user in these buckets."""
    family = deepcopy(family)
    positions = {hashed: (bucket + 0.5) / BUCKET_COUNT for hashed, bucket in buckets.items()}
    for parameters, name, hashed in [*partial_rollouts(family)]:
        parameters[name] = "100" if 100 * positions[hashed] < int(parameters[name]) else "0"
    for variants in variant_lists(family[0]):
        left = positions[VARIANTS] * sum(variant["weight"] for variant in variants)
        for variant in variants:
            is_chosen = 0 <= left < variant["weight"]
            left -= variant["weight"]
            variant["weight"] = 1000 * is_chosen
    for feature in family:
        feature["name"] += suffix
        for dependency in feature.get("dependencies", ()):
            dependency["feature"] += suffix
    return family


class SweptEngine:
    def __init__(self, data):
        features = {feature["name"]: feature for feature in data["features"]}
        self._copies = {name: [] for name in features}
        state = []
        for name, feature in features.items():
            family = [feature, *(features[each["feature"]] for each in feature.get("dependencies", ()))]
            hashes = {hashed for _, _, hashed in partial_rollouts(family)} | (
                {VARIANTS} if variant_lists(feature) else set()
            )
            for buckets in product(range(BUCKET_COUNT), repeat=len(hashes)):
                copies = in_buckets(family, dict(zip(sorted(hashes, key=str), buckets, strict=True)), f"#{len(state)}")
                self._copies[name].append(copies[0]["name"])
                state += copies
        self._engine = UnleashEngine()
        text = json.dumps(data | {"features": state})
        self._engine.lib.take_state(self._engine.state, text.encode())  # the wrapper fails on the engine's warnings

    def shares(self, name, evaluate, *arguments):
        shares = Counter()
        for copy in self._copies[name]:
            shares[as_text(evaluate(self._engine, copy, *arguments))] += Fraction(1, len(self._copies[name]))
        return shares


def their_result(engine, name, context):
    return engine.is_enabled(name, context).is_enabled


def their_variant(engine, name, context, off_value):
    """Return the payload if the flag has any, and otherwise the name."""
    variant = engine.get_variant(name, context).variant
    if not variant.feature_enabled:
        return off_value
    if off_value == "off":
        return variant.name
    if not variant.payload:
        return off_value
    return variant.payload["value"] if variant.payload["type"] == "string" else json.loads(variant.payload["value"])


def results_of(flag, check, our_flags, engine, sweep):
    """Yield their shares, our shares and the off value: of the flag, and then of its variant."""
    user, attributes, context = check
    name = flag.path[-1]
    yield (
        engine.shares(name, their_result, context),
        sweep.shares(our_value, our_flags[flag.name], user, attributes),
        False,
    )
    if split := our_flags[flag.name].split:
        off_value = split.values["off"]
        theirs = engine.shares(name, their_variant, context, off_value)
        ours = sweep.shares(our_value, our_flags[f"{flag.name}.variant"], user, attributes)
        has_nothing_to_hash = not (attributes.get(split.attribute) if split.by else user)
        if (
            has_nothing_to_hash and not split.has_one_variant
        ):  # as its note says, we give one of Unleash's random results
            theirs = Counter({value: share for value, share in ours.items() if value in theirs})
            ours.pop(as_text(off_value), None)
            theirs.pop(as_text(off_value), None)
        yield theirs, ours, off_value


def compare(data, checks, sweep):
    """Return the imported flags, and an example for each that is wider, and each that is narrower without a note."""
    imported = import_flags(UNLEASH, data)
    our_flags = exported_flags(imported)
    engine = SweptEngine(data)
    wider, silent = {}, {}
    for flag, check in product(imported.flags, checks):
        user, attributes, _ = check
        notes = [note for note in flag.notes if note.kind is not Kind.LEFT_OUT]  # missing variants excuse nothing else
        for theirs, ours, off_value in results_of(flag, check, our_flags, engine, sweep):
            if gained_values(theirs, ours, off_value):
                wider[flag.name] = (check, theirs, ours, flag)
            elif ours != theirs and not is_announced(notes, user, attributes):
                silent[flag.name] = (check, theirs, ours, flag)
    return imported.flags, wider, silent


def compare_seed(seed, sweep, flag_count=FLAG_COUNT):
    random = Random(seed)
    return compare(random_environment(random, flag_count), [random_check(random) for _ in range(CHECK_COUNT)], sweep)


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(1))
def test_no_flag_is_wider_and_each_that_is_narrower_says_so(seed, sweep):
    flags, wider, silent = compare_seed(seed, sweep)
    assert wider == {}
    assert silent == {}
    assert sum(flag.is_exact for flag in flags) > FLAG_COUNT / 4  # these agree for every check


def test_the_comparison_finds_a_constraint_that_is_dropped(sweep, monkeypatch):
    monkeypatch.setattr(converter, "all_of", lambda first, *_: first)
    _, wider, _ = compare_seed(0, sweep, flag_count=30)
    assert wider


def test_the_comparison_finds_a_pin_that_is_dropped(sweep, monkeypatch):
    monkeypatch.setattr(split_plan.AudienceBuilder, "is_empty", True)
    _, wider, _ = compare_seed(0, sweep, flag_count=50)
    assert wider


def test_both_formats_give_the_same_flags():
    data = random_environment(Random(0), 100)
    assert document_in_yaml(import_flags(UNLEASH, as_tables(data))) == document_in_yaml(import_flags(UNLEASH, data))
