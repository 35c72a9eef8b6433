"""A write costs what it changes. These tests count Python calls, so the machine's speed does not matter."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.crdt.attribution import changes_of_others
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.overrides import Layers, reverts
from onevalue.store.transition import Transition
from tests.support.costs import calls
from tests.support.store.writes import EMPTY, write


def numbered(count, value):
    return dict.fromkeys(map(str, range(count)), value)


class CostTests(SynchronousTestCase):
    def test_a_write_of_one_key_and_its_merge_do_not_visit_the_other_keys(self):
        def cost(count):
            base = write(write(EMPTY, numbered(count, 0)), numbered(count, 1))
            base = write(base, {"0": 2})  # the first small write finds where each key is in the JSON
            assert (len(base.context.stamps), len(base.digest)) == (count, 16)

            def run():
                one, other = write(base, {"1": 2}, "l"), write(base, {"2": 2}, "r")
                return changes_of_others(base, one), one.digest, merge(base, one), other.digest

            return calls(run)

        assert cost(4000) < cost(1000) + 100  # the number of recent documents to compare with varies a little

    def test_describing_a_large_override_takes_linear_time(self):
        def cost(count):
            base = write(EMPTY, {"ads": {}})
            state = write(base, {"ads": numbered(count, 1)}, for_s=600.0)
            return calls(lambda: Transition(base, state).credits)

        assert cost(400) < 2.2 * cost(200)

    def test_listing_many_overrides_takes_linear_time(self):
        def cost(count):
            state = write(EMPTY, numbered(count, True))
            for name in state.value:
                state = write(state, {name: False}, for_s=600.0)
            return calls(lambda: [*reverts(Layers.of(state), lambda timer: timer.until)])

        assert cost(20) < 2.2 * cost(10)
