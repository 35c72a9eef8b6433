"""The default cache file is saved for each change that makes a flag false for other users, and for few others."""

from copy import deepcopy

from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.flags.kills import may_change_kills
from onevalue.document.paths import ABSENT, find
from onevalue.document.sharing import shared

DOCUMENT = {
    "shop": {
        "checkout": False,
        "sale": True,
        "rps": 5,
        "hosts": ["a"],
        "nav": {"enabled": True, "description": "New", "enabled_for": {"percent": 50, "segments": ["staff"]}},
        "segments": {"staff": {"users": ["ann"], "percent": 5}},
    },
    "flags": {"wallet": {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}},
    "$evaluators": {"is_staff": {"in": ["@shop", {"var": "email"}]}},
}

SAVED = [
    (("shop", "sale"), False),
    (("shop", "sale"), ABSENT),  # it may be a parent
    (("shop", "nav", "disabled_for"), {"$without": ["shop.checkout"]}),
    (("shop", "checkout"), True),
    (("shop", "checkout"), 0),
    (("shop", "checkout"), ABSENT),
    (("shop", "rps"), False),
    (("shop",), 5),
    (("search",), {"index": {"fuzzy": False}}),
    (("shop", "nav", "enabled"), False),
    (("shop", "nav", "enabled_for", "percent"), 10),
    (("shop", "nav", "disabled_for"), {"users": ["bob"]}),
    (("shop", "segments", "staff", "users"), []),
    (("shop", "segments", "staff", "percent"), 1),
    (("shop", "segments"), ABSENT),
    (("flags", "wallet", "defaultVariant"), "off"),
    (("$evaluators", "is_staff", "in"), ["@staff", {"var": "email"}]),
    (("shop.checkout",), True),  # it hides the switch
    (("flags", "shop"), {"checkout": True}),
]

SKIPPED = [
    (("shop", "rps"), 0),
    (("shop", "rps"), ABSENT),
    (("shop", "hosts"), ["a", "b"]),
    (("shop", "banner"), "Sale"),
    (("search",), {"index": {"shards": 3}}),
    (("shop", "nav", "description"), "Newer"),
    (("shop", "nav", "schedule"), {"2027-01-12T09:00Z": {"percent": 100}}),
]


def changed(path, item):
    document = deepcopy(DOCUMENT)
    parent = find(document, path[:-1])
    parent[path[-1]] = item
    if item is ABSENT:
        del parent[path[-1]]
    return document


class KillsTests(SynchronousTestCase):
    def check(self, changes, *, is_saved):
        for path, item in changes:
            parsed = changed(path, item)
            for document in (parsed, shared(parsed, DOCUMENT)):
                assert may_change_kills(DOCUMENT, document) is is_saved, path
                assert may_change_kills(document, DOCUMENT) is is_saved, path

    def test_switches_percentages_exclusions_and_segments_are_saved(self):
        self.check(SAVED, is_saved=True)

    def test_settings_and_labels_are_not(self):
        self.check(SKIPPED, is_saved=False)
