"""The surroundings of a change say as much about it as the whole document."""

import random

from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.paths import ABSENT, patch_at, patched, with_key
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.partial_documents import KEPT_GROUP_LENGTH_MAX, around_changes, around_key
from onevalue.flags.lint.checks import flag_findings
from onevalue.flags.review.effects import flag_effects
from tests.support.costs import work

PADDING = {f"other{number}": number for number in range(KEPT_GROUP_LENGTH_MAX + 1)}
PATHS = (
    *(("shop", "nav"), ("shop.nav",), ("flags", "shop.nav"), ("flags", "shop", "nav"), ("shop", "nav.variant")),
    *(("shop", "nav", "enabled"), ("shop", "enabled_for"), ("shop", "cart"), ("search", "nav"), ("search",)),
    *(("segments", "staff"), ("shop", "segments", "staff"), ("$evaluators", "pro")),
)
VALUES = (
    *(None, True, False, {"users": ["ann"]}, {"users": ["bob "]}, {"in": [{"var": "plan"}, ["pro"]]}),
    {"enabled": True, "enabled_for": {"segments": ["staff"]}},
    {"enabled": True, "enabled_for": {"percent": 5}, "split": {"a": 1, "b": 1}},
    {"enabled": True, "enabled_for": {"percent": 50}, "disabled_for": {"$without": ["shop.cart"]}},
    {"enabled": True, "enabled_for": {"percent": 50}, "disabled_for": {"$without": ["search"]}},
    {"enabled": True, "enabled_for": {"percent": 5}, "split": {"a": 1, "pinned": {"a": {"segments": ["staff"]}}}},
    {"enabled": True, "enable_for": {"percent": 5}},
    {"state": "ENABLED", "variants": {"a": 1}, "defaultVariant": "a", "targeting": {"if": [{"$ref": "pro"}, "a"]}},
)


def reports(old, new):
    return [effect.text for effect in flag_effects(old, new)], flag_findings(new, before=old)


class PartialDocumentTests(SynchronousTestCase):
    def test_random_writes_have_the_same_effects_and_findings(self):
        for seed in range(12):
            rng = random.Random(seed)
            old = {**PADDING, "shop": PADDING, "flags": PADDING}
            for _ in range(20):
                new = patched(old, patch_at(rng.choice(PATHS), rng.choice(VALUES)))
                assert reports(*around_changes(old, new)) == reports(old, new), seed
                old = new

    def test_the_export_of_a_part_with_a_large_segment_is_not_derived_from_the_whole(self):
        def work_beside(flag_count):
            flags = {
                f"f{number}": {"enabled": True, "enabled_for": {"segments": ["s"]}} for number in range(flag_count)
            }
            document = {"shop": {**flags, "segments": {"s": {"users": {f"u{number}": True for number in range(200)}}}}}
            export(document)
            part = around_key(document, ("shop", "f0"))
            return work(lambda: export(part))

        assert work_beside(200) > work_beside(2000) / 2

    def test_only_a_group_with_exceptions_keeps_its_other_keys(self):
        shop = {**PADDING, "big": True, "exceptions": {"other1": {"big": 500}}}
        document = {**PADDING, "shop": shop}
        assert around_key(document, ("shop", "big")) == {"shop": shop}
        document = with_key(document, ("shop", "exceptions"), ABSENT)
        assert around_key(document, ("shop", "big")) == {"shop": {"big": True}}
