"""Test which rollouts survive a merge."""

from dataclasses import replace
from functools import reduce
from itertools import permutations
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.document.paths import leaves, patched
from onevalue.document.values import SMALL_SIZE_MAX, VALUE_SIZE_MAX
from onevalue.store.crdt.local_writes import SETS_STAGE, Intent, after_expiry, apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.rebasing import carry_over
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State, context_of

OLD: dict[str, Any] = {"release": 1, "checkout": True}


class MergeTests(SynchronousTestCase):
    """Each write is later than the one before. `self.rolling` has the rollout of release 2 on the host a."""

    def setUp(self) -> None:
        self.now = 1000.0
        self.before = self.write(State(Generation(0), {}), "a", OLD, Intent())
        self.rolling = self.start(self.before, "a", {"release": 2})

    def write(self, base: State, host: str, whole: Any, intent: Intent = SETS_STAGE) -> State:
        self.now += 1
        draft = State(Generation(base.generation + 1), whole, host, self.now)
        return apply_write(base, carry_over(base, draft, intent, VALUE_SIZE_MAX, lambda _: True)[0], host, intent)

    def set(self, base: State, host: str, patch: dict[str, Any], for_s: float = 0.0) -> State:
        return self.write(base, host, patched(base.value, patch), Intent([path for path, _ in leaves(patch)], for_s))

    def start(self, base: State, host: str, patch: dict[str, Any]) -> State:
        new: Any = patched(base.value, patch)
        stage = Stage((host,), new, f"of-{host}", Stamp(self.now + 1, base.generation + 1, host))
        return self.write(base, host, staged(base.value, stage))

    def add(self, base: State, host: str) -> State:
        assert base.stage is not None
        return self.write(base, host, staged(base.value, replace(base.stage, on=(*base.stage.on, host))))

    def merged(self, one: State, other: State) -> State:
        result = merge(one, other)
        for each in (merge(other, one), merge(result, one), merge(other, result)):
            assert (each.tag, each.digest) == (result.tag, result.digest)
        return result

    def test_a_rollout_survives_changes_to_other_keys_whether_or_not_their_writer_knew_of_it(self) -> None:
        for base in (self.before, self.rolling):
            for for_s in (0.0, 60.0):
                result = self.merged(self.add(self.rolling, "c"), self.set(base, "b", {"checkout": False}, for_s))
                assert (result.value, result.on("c").value) == (
                    {"release": 1, "checkout": False},
                    {"release": 2, "checkout": False},
                )

    def test_concurrent_stages_add_up(self) -> None:
        stage = self.merged(self.add(self.rolling, "c"), self.add(self.rolling, "b")).stage
        assert stage is not None
        assert stage.on == ("a", "b", "c")

    def test_a_concurrent_write_of_an_owned_key_ends_it(self) -> None:
        for release, for_s in ((3, 0.0), (1, 0.0), (3, 60.0), (1, 60.0)):
            written = self.set(self.before, "b", {"release": release}, for_s)
            assert self.merged(self.add(self.rolling, "c"), written).whole == written.value

    def test_it_ends_even_after_many_other_writes(self) -> None:
        written = self.set(self.before, "b", {"release": 3})
        written = self.set(written, "b", {f"k{number}": 1 for number in range(600)})
        result = self.merged(self.rolling, written)
        assert result.whole == written.value

    def test_a_concurrent_expiry_of_an_owned_key_does_not_end_it(self) -> None:
        overridden = self.set(self.before, "b", {"release": 9}, 60.0)
        [timer] = context_of(overridden).timers
        expired = self.write(overridden, "b", after_expiry(overridden, timer), Intent(expires=timer))
        result = self.merged(self.start(overridden, "a", {"release": 2}), expired)
        assert (result.value, result.newest) == (OLD, {**OLD, "release": 2})

    def test_a_rollback_beats_later_stages_and_keeps_concurrent_changes(self) -> None:
        back = self.write(self.rolling, "b", OLD)
        ahead = self.set(self.add(self.rolling, "c"), "a", {"checkout": False})
        assert self.merged(back, ahead).whole == {"release": 1, "checkout": False}

    def test_a_promotion_keeps_concurrent_changes_and_loses_to_earlier_ones_of_its_keys(self) -> None:
        for patch in ({"checkout": False}, {"release": 3}, {"release": 1}):
            for for_s in (0.0, 60.0):
                written = self.set(self.rolling, "b", patch, for_s)
                result = self.merged(written, self.write(self.rolling, "a", self.rolling.newest))
                assert result.whole == {**OLD, "release": 2, **patch}
                assert bool(context_of(result).timers) == bool(for_s)

    def test_of_two_rollouts_the_later_survives(self) -> None:
        later = self.start(self.before, "b", {"checkout": False})
        assert self.merged(self.add(self.rolling, "c"), later).whole == later.whole

    def test_an_ended_rollout_returns_in_no_merge_order(self) -> None:
        """One order ends the later rollout first, so that the earlier one never meets it."""
        later = self.start(self.before, "b", {"checkout": False})
        states = (self.rolling, later, self.set(self.before, "c", {"checkout": 0}))
        results = [reduce(merge, order) for order in permutations(states)]
        assert {each.stage is None for each in results} == {True, False}
        for ended in (each for each in results if each.stage is None):
            for other in results:
                assert self.merged(ended, self.set(other, "a", {"n": 1})).stage is None

    def test_a_rollout_that_no_longer_fits_ends(self) -> None:
        written = self.set(self.before, "b", {"large": "x" * (SMALL_SIZE_MAX // 2)})
        assert self.merged(self.rolling, written).whole == written.value

    def test_a_promotion_loses_to_a_concurrent_write_from_before_any_stage(self) -> None:
        written = self.set(self.before, "b", {"release": 3})
        rolling = self.add(self.start(self.set(self.before, "a", {"checkout": False}), "a", {"release": 2}), "c")
        promoted = self.write(rolling, "a", rolling.newest)
        result = self.merged(written, promoted)
        assert result.whole == {"release": 3, "checkout": False}
        assert [(each.path, each.text, each.stamp.wall_time) for each in context_of(result).conflicts] == [
            (("release",), b"2", promoted.time)
        ]

    def test_each_key_of_a_promotion_yields_by_itself(self) -> None:
        written = self.set(self.before, "b", {"release": 3})
        rolling = self.start(self.set(self.before, "a", {"checkout": 0}), "a", {"release": 2, "checkout": 1})
        assert self.merged(written, self.write(rolling, "a", rolling.newest)).whole == {"release": 3, "checkout": 1}

    def test_a_rollback_beats_a_concurrent_promotion_which_becomes_a_conflict(self) -> None:
        back = self.write(self.rolling, "b", OLD)
        result = self.merged(back, self.write(self.rolling, "a", self.rolling.newest))
        assert (result.whole, [each.text for each in context_of(result).conflicts]) == (OLD, [b"2"])

    def test_a_rollback_does_not_undo_a_concurrent_write(self) -> None:
        written = self.set(self.before, "c", {"release": 3})
        assert self.merged(written, self.write(self.rolling, "b", OLD)).whole == written.value
