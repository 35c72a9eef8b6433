"""Compare imported flags with LaunchDarkly's Python SDK, for generated flags and checks."""

from random import Random

import pytest
from ldclient import Context
from ldclient.impl import evaluator, evaluator_common
from ldclient.impl.events.types import EventFactory
from ldclient.impl.model import FeatureFlag, Segment

from onevalue.flags.imports import first_match, split_plan
from onevalue.flags.imports.services import LAUNCHDARKLY, import_flags
from tests.support.flags.imports.comparison import Sweep, exported_flags, gained_values, is_announced, our_value
from tests.support.flags.imports.launchdarkly import ATTRIBUTES, random_check, random_environment
from tests.support.flags.imports.typical import TYPICAL
from tests.support.seeds import seeds

FLAG_COUNT = 300
CHECK_COUNT = 30


@pytest.fixture
def sweep(monkeypatch):
    sweep = Sweep()
    sweep.replace_our_hash(monkeypatch)
    their_hash = evaluator_common._bucket_context

    def bucket(*arguments):
        hashed = their_hash(*arguments)
        return hashed if hashed <= 0 else sweep.position(hashed)  # 0 and -1 say that there is nothing to hash

    monkeypatch.setattr(evaluator, "_bucket_context", bucket)
    monkeypatch.setattr(evaluator_common, "_bucket_context", bucket)
    return sweep


def compare(data, checks, sweep):
    """Return the imported flags, and an example for each that is wider, and each that is narrower without a note."""
    imported = import_flags(LAUNCHDARKLY, data, ("shop",))
    our_flags = exported_flags(imported)
    their_flags = {key: FeatureFlag(flag) for key, flag in data["flags"].items()}
    segments = {key: Segment(segment) for key, segment in data["segments"].items()}
    sdk = evaluator.Evaluator(their_flags.get, segments.get, None)
    contexts = [Context.from_dict(context) for _, _, context in checks]
    assert all(context.valid for context in contexts)

    def their_value(key, context):
        return sdk.evaluate(their_flags[key], context, EventFactory(False)).detail.value

    wider, silent = {}, {}
    for flag in imported.flags:
        if flag.fields is None:  # programs get their default
            assert not flag.is_exact
            continue
        key = flag.path[-1]
        served = our_flags.get(f"{flag.name}.variant") or our_flags[flag.name]
        off_value = flag.fields["split"]["values"]["off"] if "split" in flag.fields else False
        for (user, attributes, _), context in zip(checks, contexts, strict=True):
            theirs = sweep.shares(their_value, key, context)
            ours = sweep.shares(our_value, served, user, attributes)
            example = (user, attributes, theirs, ours, data["flags"][key], flag.fields, flag.notes)
            if gained_values(theirs, ours, off_value):
                wider[key] = example
            elif ours != theirs and not is_announced(flag.notes, user, attributes):
                silent[key] = example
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


def test_typical_flags_agree(sweep):
    random = Random(0)
    _, wider, silent = compare(TYPICAL, [random_check(random) for _ in range(100)], sweep)
    assert wider == {}
    assert silent == {}


def test_empty_strings_and_lists_turn_no_boolean_flag_on(sweep):
    """A pin cannot keep anyone out. So with variations, such a check gets what one without that attribute gets."""
    random = Random(0)
    data = random_environment(random, FLAG_COUNT)
    data["flags"] = {key: flag for key, flag in data["flags"].items() if isinstance(flag["variations"][0], bool)}
    checks = []
    for odd in ("", [], ["ann@shop.example", "DE", 50, "2.10.0"]):
        for name in ("plan", "country", "email", "seats"):
            attributes = {each: random.choice(values) for each, values in ATTRIBUTES.items()} | {name: odd}
            checks.append(("ann", attributes, {"kind": "user", "key": "ann", **attributes}))
    _, wider, _ = compare(data, checks, sweep)
    assert wider == {}


@pytest.mark.parametrize("module", [first_match, split_plan])
def test_the_comparison_finds_a_rule_that_overrules_an_earlier_one(module, sweep, monkeypatch):
    monkeypatch.setattr(module, "_would_overrule", lambda _step, _earlier: False)
    _, wider, _ = compare_seed(0, sweep, flag_count=100)
    assert wider
