"""The three-way comparison behind `diff` and `apply`."""

from time import process_time

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.apply.plan import Action, Policy, merge_patch_of, plan, result_of
from onevalue.document.paths import ABSENT, patched, path_text
from onevalue.document.values import is_same
from onevalue.store.crdt.registers import value_at
from tests.support.garbage import freeze_heap
from tests.support.seeds import given
from tests.support.strategies import PROPERTY

FLAG = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}

_names = st.sampled_from(["a", "b", "variants"])
_values = st.recursive(st.sampled_from([0, 1, False, None, [1]]), lambda inner: st.dictionaries(_names, inner))
documents = st.dictionaries(_names, _values)


def actions(live, file, base=ABSENT, **policy):
    return {path_text(step.path): step.action.value for step in plan(live, file, base, Policy(**policy))}


class PlanTests(SynchronousTestCase):
    def test_each_combination_of_changes(self):
        base = {"same": 1, "file": 1, "hand": 1, "both": 1, "alike": 1, "deleted": 1}
        file = {"same": 1, "file": 2, "hand": 1, "both": 2, "alike": 2, "deleted": 1, "new": 1}
        live = {"same": 1, "file": 1, "hand": 3, "both": 3, "alike": 2, "extra": 1}
        assert actions(live, file, base) == {
            ".both": "conflict",
            ".deleted": "keep",
            ".extra": "keep",
            ".file": "change",
            ".hand": "keep",
            ".new": "add",
        }

    def test_without_a_base_only_new_keys_are_written(self):
        live, file = {"a": 1, "b": 1, "old": 1}, {"a": 1, "b": 2, "team": {"c": 1}}
        assert actions(live, file) == {".b": "conflict", ".old": "keep", ".team.c": "add"}
        assert actions(live, file, prune=True)[".old"] == "conflict"

    def test_zero_and_false_differ(self):
        assert actions({"a": 0}, {"a": False}, {"a": 0}) == {".a": "change"}

    def test_lists_and_flags_are_compared_whole(self):
        base = {"flags": {"sale": FLAG}, "hosts": ["a"]}
        file = {"flags": {"sale": {**FLAG, "defaultVariant": "off"}}, "hosts": ["a", "b"]}
        live = {"flags": {"sale": {**FLAG, "state": "DISABLED"}}, "hosts": ["c"]}
        assert actions(live, file, base) == {".flags.sale": "conflict", ".hosts": "conflict"}

    def test_a_held_key_counts_as_changed_whatever_its_value(self):
        for live in (1, 2):
            assert actions({"a": live}, {"a": 2}, {"a": 1}, held=[("a",)]) == {".a": "conflict"}
        assert actions({"a": 1}, {"a": 1}, {"a": 1}, held=[("a",)]) == {".a": "keep"}

    def test_overwrite_covers_conflicts_and_kept_keys_of_its_subtree(self):
        base, file = {"t": {"a": 1, "b": 1}, "c": 1}, {"t": {"a": 2, "b": 1}, "c": 1}
        live = {"t": {"a": 3, "b": 3}, "c": 3}
        assert actions(live, file, base, overwrite=[("t",)]) == {".c": "keep", ".t.a": "change", ".t.b": "change"}

    def test_removals_need_prune(self):
        base = {"a": 1, "b": 1}
        assert actions({"a": 1, "b": 2}, {}, base) == {".a": "keep", ".b": "keep"}
        assert actions({"a": 1, "b": 2}, {}, base, prune=True) == {".a": "remove", ".b": "conflict"}

    def test_a_pruned_group_survives_only_with_keys_that_were_added_by_hand(self):
        base = {"t": {"a": 1, "u": {"b": 1}}}
        assert actions(base, {}, base, prune=True) == {".t": "remove"}
        live = {"t": {"a": 1, "u": {"b": 1}, "mine": 1}}
        assert actions(live, {}, base, prune=True) == {".t.a": "remove", ".t.mine": "keep", ".t.u": "remove"}

    def test_a_group_that_was_replaced_by_hand_is_one_key(self):
        base = {"t": {"a": 1}}
        assert actions({"t": False}, base, base) == {".t": "keep"}
        assert actions({"t": False}, {"t": {"a": 1, "b": 1}}, base) == {".t": "conflict"}

    def test_replacing_a_group_needs_prune(self):
        base = {"t": {"a": 1}}
        assert [actions(base, {"t": None}, base, prune=each)[".t"] for each in (False, True)] == ["conflict", "change"]

    def test_other_subtrees_are_ignored(self):
        live, file = {"shop": {"a": 1}, "pay": 1}, {"shop": {"b": 1}, "pay": 2}
        assert actions(live, file, live, at=("shop",), prune=True) == {".shop.a": "remove", ".shop.b": "add"}


class PropertyTests(SynchronousTestCase):
    @pytest.mark.slow
    @PROPERTY
    @given(documents, documents)
    def test_without_changes_by_hand_the_cluster_becomes_the_file(self, base, file):
        assert is_same(result_of(base, plan(base, file, base, Policy(prune=True))), file)

    @pytest.mark.slow
    @PROPERTY
    @given(documents, documents)
    def test_an_unchanged_file_writes_nothing(self, live, file):
        assert {step.action for step in plan(live, file, file, Policy(prune=True))} <= {Action.KEEP}

    @pytest.mark.slow
    @PROPERTY
    @given(documents, documents, documents)
    def test_a_write_replaces_only_what_the_base_had(self, live, file, base):
        steps = plan(live, file, base, Policy(prune=True))
        result = result_of(live, steps)
        for step in steps:
            assert is_same(value_at(result, step.path), step.file if step.writes else step.live)
            assert step.action is not Action.CHANGE or is_same(step.live, step.base)
        patch = merge_patch_of(live, steps)
        assert patch is None or is_same(patched(live, patch), result)
        assert patch is not None or "None" in repr(file)


class CostTests(SynchronousTestCase):
    def test_the_patch_for_many_keys_of_one_group_costs_no_more_than_a_few_plans(self):
        file = {f"key{number}": number for number in range(20_000)}
        freeze_heap()
        began_s = process_time()
        steps = plan({}, file, {}, Policy())
        planned_s = process_time()
        assert merge_patch_of({}, steps) == file
        assert process_time() - planned_s < 3 * (planned_s - began_s)
