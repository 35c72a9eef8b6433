"""A number from /notify wins by its generation, but never over keys."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.crdt.merging import merge
from onevalue.store.state import State, with_context
from tests.support.store.writes import EMPTY, write

PUSHED = State(Generation(7), 44)
KEYS = {"checkout": False, "limit": 5}
FLEET = write(write(EMPTY, {"checkout": True, "limit": 5}, "fleet"), {"checkout": False}, "fleet")


def settled(one, other):
    """Return the merge, after checking that both sides end with it."""
    merged = merge(one, other)
    for result in (
        merge(other, one),
        merge(one, merged),
        merge(other, merged),
        merge(merged, one),
        merge(merged, other),
    ):
        assert result.digest == merged.digest
    return merged


def busy(state):
    """Return the state after so many writes that its generation exceeds that of any number here."""
    for count in range(20):
        state = write(state, {"count": count}, "fleet")
    return state


class PushedNumberTests(SynchronousTestCase):
    def test_it_does_not_replace_keys(self):
        for pushed in (PUSHED, with_context(PUSHED)):
            merged = settled(FLEET, pushed)
            assert merged.value == KEYS
            assert merged > pushed

    def test_it_does_not_replace_keys_that_came_without_a_context(self):
        assert settled(with_context(FLEET.changed(context=None)), with_context(PUSHED)).value == KEYS

    def test_a_number_that_was_written_over_it_is_a_conflict(self):
        merged = settled(FLEET, write(with_context(PUSHED), 45, "lone", time=9.0))
        assert merged.value == KEYS
        assert [conflict.text for conflict in merged.context.conflicts] == [b"45"]

    def test_keys_that_were_written_over_it_are_merged(self):
        lone = write(with_context(PUSHED), {"banner": "hi"}, "lone", time=9.0)
        assert settled(FLEET, lone).value == {**KEYS, "banner": "hi"}

    def test_the_old_keys_of_a_cluster_at_a_higher_generation_stay(self):
        for value in (45, {"banner": "hi"}):
            merged = settled(busy(FLEET), write(with_context(PUSHED), value, "lone", time=9.0))
            assert merged.value.items() >= KEYS.items()

    def test_a_write_that_another_node_made_meanwhile_stays(self):
        merged = settled(FLEET, write(with_context(PUSHED), 45, "lone", time=9.0))
        assert settled(merged, write(FLEET, {"limit": 6}, "other", time=5.0)).value == {**KEYS, "limit": 6}

    def test_afterwards_a_number_can_still_replace_the_keys_on_purpose(self):
        merged = settled(FLEET, with_context(PUSHED))
        replaced = write(merged, 1, "fleet", time=9.0)
        for earlier in (FLEET, with_context(PUSHED), merged):
            assert settled(replaced, earlier).value == 1

    def test_it_replaces_a_value_without_keys_of_a_lower_generation(self):
        for value in (43, "text", {}, [1]):
            assert merge(write(EMPTY, value, time=9.0), PUSHED) == PUSHED

    def test_it_replaces_an_initial_document(self):
        assert merge(with_context(State(Generation(0), KEYS)), PUSHED) == PUSHED

    def test_a_number_that_has_replaced_the_initial_keys_wins_over_them(self):
        initial = with_context(State(Generation(0), KEYS))
        assert settled(write(initial, 1, "ann", time=9.0), write(initial, {"limit": 6}, "bob", time=5.0)).value == 1
