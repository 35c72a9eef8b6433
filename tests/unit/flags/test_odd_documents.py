"""Any JSON in `rules` or `exceptions` can be written, described and evaluated, and all readers agree on it."""

import json
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.flags.audiences.comparisons import COMPARISONS
from onevalue.flags.controls import explain
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.lint.checks import flag_findings
from onevalue.flags.listing import list_flags
from onevalue.flags.review.effects import effect_lines, flag_effects
from tests.support.flags.examples import on_for
from tests.support.web.secured_node import ADMIN, SecuredNode

SCALARS = (None, True, False, 0, 50, 100, -1, 2.5, 1e308, 2**62, "", "pro", "s", "a", "50%", "2.10", "*@x", "!é\n")
ATTRIBUTES = ("a", "a", "a.b", "users", "segments", "percent", "percent_by")
KEYS = (*ATTRIBUTES, *COMPARISONS, "", "$x", "rules", "exceptions", "enabled_for", "mb", "nav", "s")


def any_json(random, depth=2):
    kind = random.randrange(4) if depth else None
    if kind == 0:
        return [any_json(random, depth - 1) for _ in range(random.randrange(3))]
    if kind == 1:
        return {key: any_json(random, depth - 1) for key in random.sample(KEYS, random.randrange(3))}
    return random.choice(SCALARS)


def usually(random, plausible):
    return plausible if random.random() < 0.85 else any_json(random)


def odd_audience(random):
    rules = {}
    for name in random.sample("pq", random.randint(1, 2)):
        rule = {}
        for key in random.sample(ATTRIBUTES, random.randint(1, 2)):
            comparison = {random.choice([*COMPARISONS]): any_json(random, 1)}
            rule[key] = random.choice(["s", 50, comparison, any_json(random)])
        rules[name] = usually(random, rule)
    return {"rules": usually(random, rules)}


def odd_document(random):
    flag = on_for(**odd_audience(random))
    if random.random() < 0.3:
        flag["disabled_for"] = odd_audience(random)
    values = usually(random, {"nav": any_json(random, 1)})
    shop = {
        "nav": flag,
        "mb": random.choice([25, 2.5, "small"]),
        "exceptions": usually(random, {"mb": values}),
        "segments": {"s": odd_audience(random)},
    }
    return {"shop": shop}


def check_readers(old, new, attributes):
    flags = export(new, export(old))
    text = flags.flagd_document("").text
    assert text == Export(new, None).flagd_document("").text
    assert {"shop.nav", "shop.mb"} <= json.loads(text)["flags"].keys()
    assert list_flags(flags)
    assert all(finding.text for finding in flag_findings(new, before=old))
    assert all(effect_lines(flag_effects(old, new)))

    client = FixedFlags(new)
    is_on, _ = explain(flags.flags["shop.nav"], "s", attributes)
    assert client.enabled("shop.nav", "s", default=not is_on, **attributes) is is_on
    setting = client.get("shop.mb", user="s", **attributes)
    assert type(setting) is type(new["shop"]["mb"])
    assert is_on or setting == new["shop"]["mb"]


def check_documents(seed):
    random = Random(seed)
    node = SecuredNode()
    old = {}
    assert node.call(ADMIN, "PUT /v1/value", old).status == 200
    team = node.create("team", write=[".shop"])
    for _ in range(20):
        new = odd_document(random)
        check_readers(old, new, {"a": any_json(random)})
        assert node.call(team, "PUT /v1/value", new).status < 500, new
        assert node.call(ADMIN, "PUT /v1/value?force=true", new).status == 200, new
        assert node.call(team, "PATCH /v1/value", {"shop": {"nav": {"enabled": False}}}).status == 200, new
        old = new


class OddDocumentTests(SynchronousTestCase):
    def test_a_few_documents(self):
        check_documents(0)

    @pytest.mark.slow
    def test_many_documents(self):
        for seed in range(1, 10):
            check_documents(seed)
