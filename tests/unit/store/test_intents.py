"""A write's intent is inferred from its state, so that receivers of its event can derive the same causal context."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.crdt.local_writes import intent_of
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
