"""What a causal context proves about the writes in its state."""

from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.crdt.causal import WRITERS_MAX, CausalContext
from onevalue.store.crdt.cursor import Cursor, update_for
from onevalue.store.crdt.merging import contains, is_ancestor, is_bare, is_intact, merge
from onevalue.store.crdt.overrides import seems_expired
from onevalue.store.crdt.stamp_table import StampTable
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import with_context
from tests.support.store.writes import EMPTY, write

FIRST = write(EMPTY, {"x": 1})


def pruned_at(time):
    """Return a state of generation 3, whose version vector is pruned up to generation 2."""
    state = write(write(FIRST, {"y": 1}), {"y": 2}, time=time)
    return state.changed(context=replace(state.context, versions_floor=2))


class AncestryTests(SynchronousTestCase):
    def test_a_state_is_bare_until_it_is_written(self):
        assert is_bare(EMPTY)
        assert is_bare(with_context(FIRST.changed(context=None)))
        assert not is_bare(FIRST)

    def test_a_pruned_state_is_the_ancestor_of_its_next_write(self):
        second = write(FIRST, {"x": 2})
        second = second.changed(context=replace(second.context, versions_floor=1))
        assert is_ancestor(second, write(second, {"x": 3}))

    def test_without_contexts_a_later_write_of_another_node_counts_as_overwriting(self):
        written = FIRST.changed(context=None)
        assert is_intact(written, "a", write(FIRST, {"y": 1}, "a"))
        assert not is_intact(written, "a", write(FIRST, {"y": 1}, "b"))

    def test_without_contexts_a_state_contains_itself_and_lower_generations(self):
        second = write(FIRST, {"x": 2}).changed(context=None)
        assert contains(second, FIRST, "a")
        assert contains(second, second, "a")
        assert not contains(FIRST, second, "a")

    def test_a_state_without_a_context_replaces_the_writes_up_to_its_generation(self):
        adopted = with_context(write(write(FIRST, {"x": 2}), {"x": 3}).changed(context=None))
        offline = FIRST
        for key in ("second", "third", "fourth"):
            offline = write(offline, {key: 1}, "b", time=2.0)
        assert merge(write(adopted, {"x": 4}, time=3.0), offline).value == {"x": 4, "fourth": 1}

    def test_tables_differ_in_the_stamps_that_only_one_of_them_has(self):
        stamp = Stamp(1.0, 1, "a")
        assert StampTable({("x",): stamp}).differences(StampTable({("y",): stamp})) == {("x",), ("y",)}

    def test_a_write_of_an_unknown_writer_is_known_once_all_its_candidates_are(self):
        holder = CausalContext(versions={"a": 9, "c": 4})
        stamp = Stamp(1.0, 7, "")
        assert CausalContext(versions={"a": 7, "c": 4}).knows(stamp, holder)
        assert not CausalContext(versions={"a": 6, "c": 4}).knows(stamp, holder)

    def test_every_state_knows_the_stamp_of_a_key_that_was_never_written(self):
        assert EMPTY.context.knows(FIRST.view.stamp(("missing",)), FIRST.context)

    def test_without_contexts_an_equal_state_of_another_node_overwrites_nothing(self):
        assert is_intact(FIRST.changed(context=None), "a", FIRST.changed(origin="b"))

    def test_a_write_counts_only_for_its_own_node(self):
        context = CausalContext(versions={"b~run1": 5})
        assert [host for host in "abc" if context.has_write_of(host, 5)] == ["b"]
        assert not context.has_write_of("b", 6)


class PrunedWriterTests(SynchronousTestCase):
    def test_writes_up_to_the_floor_count_as_seen(self):
        context = CausalContext(versions_floor=5)
        assert [number for number in (4, 5, 6) if context.has_seen(Stamp(1.0, number, "a"))] == [4, 5]

    def test_an_override_seems_expired_only_after_its_deadline(self):
        overridden = write(FIRST, {"x": 2}, "b", time=2.0, for_s=60.0)
        [override] = overridden.context.overrides
        assert seems_expired(override, overridden.view, pruned_at(63.0).view)
        assert not seems_expired(override, overridden.view, pruned_at(61.0).view)

    def test_a_write_that_changes_no_value_still_advances_the_merge(self):
        fleet = pruned_at(2.0)
        merged = merge(fleet, write(FIRST, {"x": 1}, "b", time=3.0))
        assert merged.generation > fleet.generation


class CursorTests(SynchronousTestCase):
    def test_a_member_covers_a_cursor_once_it_has_the_last_write(self):
        second = Cursor.of(write(FIRST, {"x": 2}))
        assert second.is_covered_by(second)
        assert not second.is_covered_by(Cursor.of(FIRST))

    def test_only_a_member_with_other_writers_is_unrelated(self):
        assert Cursor.of(FIRST).is_unrelated(Cursor.of(write(EMPTY, {"x": 1}, "b", time=2.0)))
        assert not Cursor.of(FIRST).is_unrelated(Cursor.of(EMPTY))

    def test_a_member_that_has_pruned_the_common_writers_is_still_related(self):
        pruned = FIRST.changed(context=replace(FIRST.context, versions={"b": 9}, versions_floor=5))
        assert not Cursor.of(FIRST).is_unrelated(Cursor.of(pruned))

    def test_the_changes_of_a_cursor_omit_its_unchanged_fields(self):
        assert Cursor.of(FIRST).changes_to(Cursor.of(write(FIRST, {"x": 2}, time=5.0))) == {"@a": 2, "newest": 5.0}

    def test_a_write_by_a_slow_clock_does_not_lower_the_time_of_the_newest_write(self):
        killed = write(FIRST, {"x": False}, time=500.0)
        assert Cursor.of(killed).newest == 500.0
        assert Cursor.of(write(killed, {"y": 1}, "slow", time=20.0)).newest == 500.0

    def test_a_state_covers_its_predecessor_at_each_pruning(self):
        state = FIRST
        for number in range(WRITERS_MAX + 5):
            earlier = state
            state = write(state, {"x": number}, f"run-{number}")
            assert Cursor.of(earlier).is_covered_by(Cursor.of(state))
        assert state.context.versions_floor > 2
        assert not Cursor.of(write(FIRST, {"y": 1}, "offline")).is_covered_by(Cursor.of(state))

    def test_a_cursor_keeps_a_rollout_that_the_member_has_not_seen(self):
        cursor = replace(Cursor.of(write(FIRST, {"x": 2})), rollout=(2, "a"))
        assert update_for(cursor, FIRST, {}).cursor.rollout == (2, "a")
