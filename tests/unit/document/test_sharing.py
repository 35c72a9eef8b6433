"""Results that are derived from an earlier version equal those of the whole computation."""

import json
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.scheduling.work_budget import WorkBudget
from onevalue.document import encoding
from onevalue.document.encoding import encode
from onevalue.document.paths import ABSENT, with_key
from onevalue.document.sharing import Incremental, shared
from onevalue.document.values import canonical, count_items, tag_of

NAMES = ["a", "b", "ab", "", "é", '"', "a,b", "\U0001f600", "\uffff", "z"]


def random_value(rng, depth):
    kind = rng.randrange(5) if depth else 0
    if kind == 0:
        return rng.choice([None, 0, 0.0, False, 1, True, "", "{[,", "é"])
    if kind == 1:
        return [random_value(rng, depth - 1) for _ in range(rng.randrange(3))]
    return {name: random_value(rng, depth - 1) for name in rng.sample(NAMES, rng.randrange(6))}


def changed(rng, document):
    """Return the document with a few keys set or removed. It shares all others."""
    for _ in range(rng.randrange(4)):
        path = (rng.choice(NAMES),)
        parent = document.get(path[0])
        while isinstance(parent, dict) and rng.random() < 0.8:
            path += (rng.choice(NAMES),)
            parent = parent.get(path[-1])
        document = with_key(document, path, ABSENT if rng.random() < 0.3 else random_value(rng, 2))
    return document


def items_in(value):
    if isinstance(value, dict):
        value = [*value.values()]
    if not isinstance(value, list):
        return 0
    return len(value) + sum(map(items_in, value))


class EncodingTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_edited_json_is_canonical_through_branching_histories(self):
        self.patch(encoding, "EDITED_SIZE_MIN", 0)
        edited_count = 0
        for seed in range(60):
            rng = Random(seed)
            encoded = Incremental(encode)
            versions = [{name: random_value(rng, 3) for name in NAMES}]
            for _ in range(40):
                document = changed(rng, rng.choice(versions[-3:]))
                if rng.random() < 0.1:  # received from another node
                    document = json.loads(canonical(document))
                versions.append(document)
                result = encoded(document)
                assert result.text == canonical(document), seed
                assert result.tag == tag_of(result.text), seed
                edited_count += result.layout is not None
        assert edited_count > 2000

    def test_one_change_serializes_only_its_key(self):
        flags = {f"flag{number}": {"enabled": True} for number in range(1000)}
        before = encode({"shop": flags}, None)
        before = encode(with_key(before.value, ("shop", "flag1", "enabled"), False), before)
        serialized = []
        self.patch(encoding, "canonical", lambda value: serialized.append(value) or canonical(value))
        encode(with_key(before.value, ("shop", "flag2", "enabled"), False), before)
        assert serialized == ["shop", "flag2", {"enabled": False}]

    def test_items_are_counted_outside_strings(self):
        rng = Random(1)
        for _ in range(300):
            value = random_value(rng, 3)
            assert count_items(json.dumps(value, indent=rng.choice([None, 1])).encode()) == items_in(value)


class SharingTests(SynchronousTestCase):
    def test_a_parsed_document_keeps_its_value_and_shares_the_rest(self):
        rng = Random(1)
        for _ in range(500):
            old = {name: random_value(rng, 3) for name in NAMES}
            new = json.loads(canonical(changed(rng, old)))
            result = shared(new, old)
            assert canonical(result) == canonical(new)
            for name in new.keys() & old.keys():
                assert result[name] is old[name] or canonical(new[name]) != canonical(old[name])

    def test_a_document_that_already_shares_is_not_copied(self):
        old = {"shop": {"a": {"on": True}, "b": [1]}, "ads": {}}
        new = with_key(old, ("shop", "a", "on"), False)
        assert shared(new, old) is new

    def test_the_most_similar_recent_result_is_the_base(self):
        bases = []
        derive = Incremental(lambda document, before: bases.append(before) or document)
        ours = {"shop": {}, "ads": {}}
        derive(ours)
        derive({"shop": {}, "ads": {}})
        derive({**ours, "ads": 1})
        assert bases[-1] is ours

    def test_previews_do_not_evict_the_results_that_writes_need(self):
        derive = Incremental(lambda _document, _before: object())
        stored = {"shop": {}}
        result = derive(stored)
        with WorkBudget(lambda: 0.0, 1.0).enforced():
            for number in range(20):
                derive({"shop": number})
        assert derive(stored) is result
