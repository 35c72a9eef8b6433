"""Which writes and merges end a rollout."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.document.values import SMALL_SIZE_MAX
from onevalue.store.crdt.local_writes import SETS_STAGE, apply_write
from onevalue.store.crdt.rebasing import ends_rollout
from onevalue.store.crdt.stamps import TICK_S
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from tests.support.store.writes import EMPTY, write

FIRST = write(EMPTY, {"x": 1})


def rolled_out(base, *hosts):
    whole = staged(base.value, Stage(hosts, {"x": 2}), SMALL_SIZE_MAX)
    return apply_write(base, State(Generation(base.generation + 1), whole), "b", SETS_STAGE)


class EndingTests(SynchronousTestCase):
    def test_a_write_beside_a_rollout_does_not_end_it(self):
        stage = Stage(("a",), {"x": 2, "y": 1}, id="r1")
        old = {"x": 1, "y": 1}
        assert not ends_rollout(stage, old, {"x": 1, "y": 2})
        assert not ends_rollout(stage, old, old, named=[("y",)])

    def test_a_rollback_and_a_promotion_are_backdated_by_fixed_amounts(self):
        # Each receiver derives these stamps itself, so all releases must agree on them.
        stage = Stage(("a",), {"x": 2}, id="r1", start=FIRST.context.latest)
        started = apply_write(FIRST, State(Generation(2), staged(FIRST.value, stage, SMALL_SIZE_MAX)), "a", SETS_STAGE)
        for value, delay_s in ((FIRST.value, TICK_S / 2), (stage.next, TICK_S / 4)):
            ended = apply_write(started, State(Generation(3), value, "a", 9.0), "a", SETS_STAGE)
            assert ended.view.stamp(("x",)).time == FIRST.time + delay_s
