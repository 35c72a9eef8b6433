"""After random writes of parents and splits, the review agrees with what each user then reads."""

from collections import Counter
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.paths import ABSENT, find, with_key
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.partial_documents import KEPT_GROUP_LENGTH_MAX, around_changes
from onevalue.flags.kills import only_takes_away
from onevalue.flags.lint.checks import flag_findings
from onevalue.flags.review.effects import flag_effects
from onevalue.flags.review.findings import Code
from tests.support.seeds import seeds

PADDING = {f"other{number}": number for number in range(KEPT_GROUP_LENGTH_MAX + 1)}
FLAGS = (("halt",), ("shop", "cart"), ("shop", "pay"), ("shop", "eu", "vat"), ("search", "box"))
USERS = [(f"user-{number}", {"org": number % 7, "plan": ("pro", "free")[number % 2]}) for number in range(60)]
FIELDS = {
    ("enabled",): (True, True, False),
    ("enabled_for",): ({"percent": 0}, {"percent": 30}, {"percent": 70}, {"percent": 100}, {"plan": "pro"}),
    ("disabled_for", "$without"): (ABSENT, ["halt"], ["shop.cart"], ["halt", "shop.cart"], ["shop.pay"]),
    ("disabled_for", "segments"): (ABSENT, ["qa"]),
    ("split",): (ABSENT, {"a": 1, "b": 1}, {"a": 1, "b": 3}),
    ("split", "by"): (ABSENT, "org"),
    ("split", "pinned"): (ABSENT, {"a": {"segments": ["qa"]}}, {"b": {"plan": "pro"}}),
    ("split", "values"): (ABSENT, {"off": 0, "a": 1, "b": 2}, {"off": 5, "a": 1, "b": 2}, {"off": 0, "a": 3, "b": 2}),
}
START = {
    **PADDING,
    "shop": {**PADDING, "eu": PADDING},
    "search": {**PADDING, "exceptions": {"other1": {"box": 500}}},
    "segments": {"qa": {"users": ["user-1"]}},
}


def edited(document, rng):
    path = rng.choice(FLAGS)
    if rng.random() < 0.05:
        return with_key(
            document, ("segments", "qa", "users"), [f"user-{number}" for number in rng.sample(range(60), 9)]
        )
    if rng.random() < 0.1:
        return with_key(document, path, rng.choice((ABSENT, True, False)))
    if not isinstance(find(document, path), dict):
        return with_key(document, path, {"enabled": True, "enabled_for": {"percent": 100}})
    field = rng.choice([*FIELDS])
    return with_key(document, (*path, *field), rng.choice(FIELDS[field]))


def results(document):
    """Return, by name, each user's result and their variant's value. Without a variant, that is None."""
    found = {}
    for flag in filter(None, map(export(document).at, FLAGS)):
        variant = flag.variant_flag
        found[flag.name] = [
            (flag.source is True or flag.is_on_for(*user), variant and variant.value_of(variant.variant_of(*user)))
            for user in USERS
        ]
    return found


def reports(old, new):
    return [(effect.text, effect.code) for effect in flag_effects(old, new)], flag_findings(new, before=old)


@pytest.mark.seeded
@pytest.mark.slow
class DependentEffectTests(SynchronousTestCase):
    def test_no_gain_or_loss_goes_unreported(self):
        seen = Counter()
        for seed in seeds(20):
            rng = Random(seed)
            old = START
            for _ in range(100):
                new = edited(old, rng)
                assert reports(*around_changes(old, new)) == reports(old, new), seed
                self.check(old, new, seen)
                old = new
        assert min(seen["child gains"], seen["child loses"], seen["variant moves"]) > 0

    def check(self, old, new, seen):
        codes = {effect.name: effect.code for effect in flag_effects(old, new)}
        before = results(old)
        after = results(new)
        for path in FLAGS:
            name = ".".join(path)
            if name not in before or name not in after or before[name] == after[name]:
                continue
            assert name in codes, (name, old, new)
            pairs = [*zip(before[name], after[name], strict=True)]
            gains = any(is_on and not was_on for (was_on, _), (is_on, _) in pairs)
            moves = any(is_on and was != value for (_, was), (is_on, value) in pairs)
            if gains:
                assert codes[name] is Code.WIDENS, (name, old, new)
            if gains or moves:
                assert not only_takes_away(old, new), (name, old, new)
            if find(old, path) == find(new, path):
                seen["child gains" if gains else "child loses"] += 1
            seen["variant moves"] += moves and not gains
