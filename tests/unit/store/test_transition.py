"""The record of a change is shared by everything that describes it, and lives no longer than they do."""

import weakref

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.journal.records import OwnWrite
from onevalue.store.store import Source, Store
from onevalue.store.transition import shared_transition
from tests.support.store.writes import EMPTY, write


class SharedTransitionTests(SynchronousTestCase):
    def test_the_audit_log_and_the_observers_of_a_write_share_one_comparison(self):
        store, changes = Store(write(EMPTY, {"a": 1, "b": 1})), []
        store.observe(changes.append)
        own = OwnWrite(store.current, write(store.current, {"a": 2}))
        store.merge(own.state, Source.SET)
        assert own.transition.differences == [(("a",), 1, 2)]
        assert changes[0].transition.differences is own.transition.differences

    def test_equal_states_with_different_contexts_have_their_own_records(self):
        base = write(EMPTY, {"a": 1})
        permanent, temporary = (shared_transition(base, write(base, {"a": 2}, for_s=ttl)) for ttl in (0.0, 60.0))
        assert permanent.new == temporary.new
        assert (len(permanent.timers), len(temporary.timers)) == (0, 1)

    def test_a_record_does_not_keep_old_states_alive(self):
        old = write(EMPTY, {"a": 1})
        new, reference = write(old, {"a": 2}), weakref.ref(old)
        assert shared_transition(old, new).listed is new
        del old
        assert reference() is None
