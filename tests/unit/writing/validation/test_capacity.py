"""A large document fits, except in a strict cluster."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import ITEMS_MAX, SMALL_SIZE_MAX, VALUE_SIZE_DEFAULT, VALUE_SIZE_MAX, canonical
from onevalue.health.document.integrity import key_count_problems, size_problems
from onevalue.replication.delta_bases import KnownBases, basis_fields, basis_from_json
from onevalue.store.crdt.merging import merge
from onevalue.store.store import Source
from tests.support.consensus.local_voters import LocalVoters
from tests.support.store.writes import EMPTY, received, write
from tests.support.web.secured_node import ADMIN, SecuredNode

KIB = 1024


class Node(SecuredNode):
    def __init__(self, **options):
        super().__init__(hosts=4, **options)
        self.capacity = self.context.writer.capacity
        assert self.call(ADMIN, "PUT /v1/value", {"on": True}).status == 200

    def change(self, patch, query=""):
        return self.call(ADMIN, f"PATCH /v1/value{query}", patch)

    def add(self, key, size):
        return self.change({key: "x" * size})

    def roll_out(self, **changes):
        body = {"on": ["n1"], "id": "r1", "old": self.state.value, "next": {**self.state.value, **changes}}
        return self.call(ADMIN, "PUT /v1/rollout", body)

    @property
    def state(self):
        return self.store.current


def strict_node():
    node = Node()
    node.store.merge(node.state.in_next_strict_epoch(), Source.VOTE)
    node.context.writer.voters = LocalVoters(node.store)
    return node


class SmallLimitTests(SynchronousTestCase):
    def test_a_rollout_beyond_it_is_refused(self):
        node = strict_node()
        node.add("a", 100 * KIB)
        assert node.roll_out(release=2).status == 413

    def test_a_write_beside_a_rollout_ends_it_rather_than_fail(self):
        node = strict_node()
        node.add("a", 60 * KIB)
        assert node.roll_out(release=2).status == 200
        assert node.add("b", 10 * KIB).status == 200
        assert node.state.stage is None

    def test_a_merge_without_the_mark_stays_within_it_and_keeps_switches(self):
        base = write(EMPTY, {"a": "x" * 100 * KIB, "on": True})
        ours = write(base, {"b": "x" * 20 * KIB, "on": False}, "b")
        theirs = write(write(base, {"c": "x" * 20 * KIB}, "c"), {"d": 1}, "c")
        merged = merge(ours, theirs)
        assert len(merged.text) <= SMALL_SIZE_MAX
        assert merged.value["on"] is False

    def test_the_alarm_uses_it(self):
        node = strict_node()
        node.add("a", 120 * KIB)
        [problem] = size_problems(node.state, node.capacity)
        assert f"93% of its limit of {SMALL_SIZE_MAX} bytes" in problem.text


class MarkTests(SynchronousTestCase):
    def test_it_is_set_before_two_values_could_merge_beyond_the_old_limit(self):
        node = Node()
        node.add("a", 60 * KIB)
        assert not node.state.is_large
        node.add("b", 10 * KIB)
        assert node.state.is_large

    def test_a_low_limit_keeps_it_unset(self):
        node = Node(value_size_max=SMALL_SIZE_MAX)
        assert node.add("a", 100 * KIB).status == 200
        assert not node.state.is_large

    def test_it_outlasts_the_large_value_and_lets_a_merge_keep_both_sides(self):
        node = Node()
        base = node.state
        node.add("a", 200 * KIB)
        node.add("a", 50 * KIB)
        unmarked = write(base, {"b": "x" * 100 * KIB}, "b")
        for pair in (unmarked, received(node.state)), (received(node.state), unmarked):
            merged = merge(*pair)
            assert merged.value.keys() == {"on", "a", "b"}
            assert merged.context.is_large

    def test_receivers_of_an_event_derive_it(self):
        node = Node(value_size_max=SMALL_SIZE_MAX)
        node.add("a", 100 * KIB)
        bases = KnownBases(node.store.host, node.store.start, node.state)
        node.capacity.size_max = VALUE_SIZE_DEFAULT
        node.change({"on": False})
        fields = {name: json.loads(text) for name, text in basis_fields(bases.basis_of(node.state)).items()}
        derived = bases.derived(node.state.changed(context=None), basis_from_json(fields))
        assert derived.context.is_large
        assert derived.digest == node.state.digest


class LimitTests(SynchronousTestCase):
    def test_a_rollout_overrides_and_switches_fit_on_a_full_document(self):
        node = Node()
        node.change({"release": 1, "banner": "a", "fill": ""})
        assert node.add("fill", VALUE_SIZE_DEFAULT - len(node.state.text)).status == 200
        assert node.add("more", 1).status == 413
        assert node.roll_out(release=2).status == 200
        assert node.change({"banner": "b"}, "?for=60").status == 200
        assert node.change({"on": False}).status == 200
        assert node.state.newest == {**node.state.value, "on": False, "release": 2}
        assert received(node.state).text == canonical(node.state.whole)

    def test_a_write_cannot_take_the_room_that_turning_a_flag_off_needs(self):
        node = Node(value_size_max=VALUE_SIZE_MAX)
        flag = {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}
        assert node.change({"checkout": flag, "fill": ""}).status == 200
        room = VALUE_SIZE_MAX - len(node.state.text)
        response = node.add("fill", room - 8)  # enough for booleans, but not for the variant "off"
        assert response.status == 413
        assert b"with every flag turned off" in response.body

    def test_the_number_of_keys_and_elements_is_bounded(self):
        node = Node()
        assert node.change({"list": [10] * (ITEMS_MAX - 2)}).status == 200
        response = node.change({"more": 1})
        assert response.status == 413
        assert b"100001 keys and list elements" in response.body
        assert node.change({"on": False}).status == 200

    def test_the_alarm_starts_above_90_percent_of_the_keys_and_elements(self):
        node = Node()
        assert node.change({"list": [10] * (ITEMS_MAX * 9 // 10 - 2)}).status == 200
        assert not key_count_problems(node.state, VALUE_SIZE_DEFAULT)
        assert node.change({"more": 1}).status == 200
        [problem] = key_count_problems(node.state, VALUE_SIZE_DEFAULT)
        assert f"90% of its limit of {ITEMS_MAX} keys" in problem.text

    def test_a_strict_cluster_keeps_the_old_limit_and_says_so(self):
        node = strict_node()
        assert node.add("a", 100 * KIB).status == 200
        response = node.add("b", 100 * KIB)
        assert response.status == 413
        assert b"strict cluster" in response.body
