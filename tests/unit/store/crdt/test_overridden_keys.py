"""A write beside the overrides takes a shortcut, which must give the same state as the general rules."""

from random import Random
from unittest import mock

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.document.paths import leaves, patched
from onevalue.document.values import canonical
from onevalue.store.crdt import local_writes
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.state import State
from tests.support.costs import calls
from tests.support.store.writes import EMPTY, received, write

VALUES = (None, None, 0, False, 1, [1], {}, {"a": 1}, {"b": {"c": 2}})


def random_patch(rng):
    patch = {}
    for _ in range(rng.choice((1, 1, 2))):
        item = rng.choice(VALUES)
        for name in rng.choices(("a", "b", "c", "targeting"), k=rng.randint(0, 3)):
            item = {name: item}
        patch[rng.choice("abcd")] = item
    return patch


class ShortcutTests(SynchronousTestCase):
    def test_random_writes_give_the_same_states(self):
        shortcut_count = 0
        for seed in range(60):
            rng = Random(seed)
            base = EMPTY
            for step in range(1, 25):
                patch = random_patch(rng)
                intent = Intent([path for path, _ in leaves(patch)], rng.choice((0, 0, 0, 60.0)))
                draft = State(Generation(step), patched(base.value, patch), "a", float(step))
                with mock.patch.object(local_writes, "_effect_beside_overrides", return_value=None):
                    expected = apply_write(received(base), draft, "a", intent)
                state = apply_write(base, draft, "a", intent)
                assert state.json_with_context == expected.json_with_context
                assert canonical(state.view.permanent) == canonical(expected.view.permanent)
                shortcut_count += state.context.hidden is base.context.hidden
                base = state
        assert shortcut_count > 100

    def test_a_switch_does_not_visit_the_overridden_keys(self):
        def cost(count):
            state = write(EMPTY, {"shop": dict.fromkeys(map(str, range(200)), True)})
            for name in range(count):
                state = write(state, {"shop": {str(name): False}}, for_s=600.0)
            state = write(state, {"shop": {"198": False}})
            assert state.digest
            return calls(lambda: write(state, {"shop": {"199": False}}).digest)

        assert cost(100) < cost(1) + 50
