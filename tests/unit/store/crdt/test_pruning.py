"""The exact points at which pruning changes a merge, or makes it doubtful."""

from dataclasses import replace
from itertools import count as ticks

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.scheduling.work_budget import OverBudgetError, WorkBudget
from onevalue.common.types import Generation
from onevalue.store.crdt.causal import TOMBSTONES_MAX, WRITERS_MAX, CausalContext
from onevalue.store.crdt.conflicts import is_doubtful
from onevalue.store.crdt.merging import is_ancestor, is_bare, merge
from onevalue.store.crdt.stamp_table import StampTable
from onevalue.store.crdt.stamps import Conflict, Override, Stamp
from onevalue.store.crdt.view import View
from onevalue.store.state import State, with_context
from tests.support.store.writes import EMPTY, received, write

FIRST = write(EMPTY, {"x": 1})


def tombstones(count, generation):
    return {(f"k{number}",): Stamp(2.0, generation, "b") for number in range(count)}


class TombstoneTests(SynchronousTestCase):
    def test_a_missing_key_counts_as_removed_up_to_the_horizon(self):
        removed = write(FIRST, {"x": None})
        offline = write(FIRST, {"y": 1}, "b")
        for horizon, stays in ((0.5, True), (FIRST.time, False), (1.5, False)):
            pruned = removed.changed(context=replace(removed.context, stamps=StampTable(), horizon=horizon))
            assert ("x" in merge(pruned, offline).value) == stays

    def test_only_many_concurrent_removals_make_a_new_key_doubtful(self):
        many = TOMBSTONES_MAX // 4 + 1
        for count in (1, many - 1, many):
            stamps = StampTable().stamped(tombstones(count, 2), {})
            theirs = View.of(CausalContext(stamps=stamps, horizon=0.5), {})
            assert is_doubtful(FIRST.view, theirs, FIRST.view, [("x",), *stamps]) == (count == many)

    def test_removing_a_key_again_prunes_the_previous_removal(self):
        earlier = CausalContext(stamps=StampTable().stamped(tombstones(TOMBSTONES_MAX + 5, 2), {}))
        later = CausalContext(stamps=earlier.stamps.stamped(tombstones(1, 3), {}))
        assert len(later.bounded(earlier).stamps) == TOMBSTONES_MAX + 1

    def test_a_dry_run_can_stop_while_it_prunes(self):
        many = 4 * TOMBSTONES_MAX
        stamps = StampTable().stamped(tombstones(many, 2), {}).stamped(tombstones(1, 3), {})
        budget = WorkBudget(ticks().__next__, many)  # each check takes a second
        with pytest.raises(OverBudgetError), budget.enforced():
            CausalContext(stamps=stamps).bounded()


class WriterTests(SynchronousTestCase):
    def test_a_twin_of_a_pruned_writer_is_doubtful_unless_most_writers_are_shared(self):
        twins = frozenset([Conflict(("x",), None, Stamp(1.0, 1, "a"))])
        for count, expected in ((WRITERS_MAX // 2, True), (WRITERS_MAX // 2 + 1, False)):
            shared = {f"n{number}": 9 for number in range(count)}
            ours = View.of(CausalContext(shared, twins=twins), {})
            theirs = View.of(CausalContext(shared, versions_floor=5), {})
            assert is_doubtful(ours, theirs, theirs, ()) == expected

    def test_writers_of_overrides_do_not_displace_the_newest_write(self):
        versions = {f"n{number}": 1 for number in range(WRITERS_MAX)}
        overrides = frozenset(Override(("x",), b"1", Stamp(1.0, 1, writer), 61.0, 60.0) for writer in versions)
        context = CausalContext(versions | {"newest": 2}, overrides=overrides)
        assert context.bounded().lists("newest", 2)

    def test_a_write_at_the_floor_proves_no_ancestry(self):
        state = State(Generation(900), {"x": 1}, context=CausalContext({"a": 900}, versions_floor=900))
        assert not is_ancestor(received(state), write(state, {"x": 2}))

    def test_an_adopted_state_does_not_count_as_pruned(self):
        adopted = with_context(State(Generation(900), {"x": 1}))
        ahead = received(write(write(adopted, {"y": 1}), {"y": 2}))
        same_value = received(write(adopted, {"x": 1}, "b"))
        assert merge(ahead, same_value).generation == ahead.generation

    def test_a_state_whose_writers_are_all_pruned_is_not_bare(self):
        assert not is_bare(FIRST.changed(context=replace(FIRST.context, versions={}, versions_floor=1)))
