"""A write's intent is inferred from its state, so that receivers of its event can derive the same causal context."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.crdt.local_writes import Intent, apply_write, intent_of
from onevalue.store.state import State
from tests.support.store.writes import EMPTY, write

FIRST = write(EMPTY, {"x": 1, "y": 1})


class IntentTests(SynchronousTestCase):
    def test_it_names_only_the_keys_that_kept_their_value(self):
        written = write(FIRST, {"x": 1, "group": {"new": 2}}, time=2.0)
        assert intent_of(FIRST, written, "a").named == [("x",)]

    def test_it_has_no_ttl_of_an_earlier_write(self):
        overridden = write(FIRST, {"x": 2}, time=2.0, for_s=60.0)
        assert intent_of(FIRST, overridden, "a").for_s == 60.0
        assert not intent_of(overridden, write(overridden, {"y": 2}, time=3.0), "a").for_s

    def test_it_names_no_key_of_a_write_in_between(self):
        between = write(FIRST, {"x": 1}, "b", time=2.0)
        assert not intent_of(FIRST, write(between, {"y": 2}, time=3.0), "a").named

    def test_it_names_no_other_leaf_of_a_changed_targeting_rule(self):
        base = write(EMPTY, {"flags": {"nav": {"targeting": {"a": 1, "b": 1}}}})
        written = write(base, {"flags": {"nav": {"targeting": {"b": 2}}}}, time=2.0)
        assert not intent_of(base, written, "a").named

    def test_it_marks_the_document_as_large_permanently(self):
        large = apply_write(FIRST, State(Generation(2), {"x": 2}), "a", Intent(is_large=True))
        assert intent_of(FIRST, large, "a").is_large
        assert write(large, {"x": 3}).context.is_large
