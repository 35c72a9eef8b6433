"""Test what each host reads during a rollout."""

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import TooLargeError
from onevalue.common.types import Generation
from onevalue.document.values import VALUE_DEPTH_MAX, WHOLE_SIZE_MAX, Value
from onevalue.programs.reports.records import Report, fails_on, report_from_json
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import ROLLOUT, Stage, UnfitRolloutError, plain, stage_of, staged
from onevalue.store.state import State
from onevalue.store.store import Source, Store
from onevalue.store.transition import Transition
from tests.support.seeds import given
from tests.support.strategies import PROPERTY, strings, values

OLD: Value = {"release": "v1.2", "checkout": True}
STAGE = Stage(("web-1", "web-9"), {"release": "v1.3", "checkout": True}, "r1", Stamp(12.5, 6, "n1", "ann"))


def state(value: Value, generation: int = 5) -> State:
    return State(Generation(generation), value, "n1", 12.5, "ann", "INC-412")


class VisibilityTests(SynchronousTestCase):
    def test_only_hosts_in_the_stage_read_the_new_value(self) -> None:
        found = state(staged(OLD, STAGE))
        assert found.on("web-1").value == STAGE.next
        assert found.on("web-2").value == OLD
        assert found.on("").value == OLD
        assert found.stage == STAGE

    def test_without_a_rollout_each_host_reads_the_state_itself(self) -> None:
        examples: list[Value] = [OLD, 42, None, [ROLLOUT], ROLLOUT]
        for value in examples:
            found = state(value)
            assert found.on("web-1") is found
            assert (stage_of(value), plain(value)) == (None, value)

    def test_a_staged_view_keeps_its_metadata_and_has_a_synthetic_tag(self) -> None:
        found = state(staged(OLD, STAGE))
        for host in ("web-1", "web-2"):
            seen = found.on(host)
            assert seen.facts() == found.facts()
            assert seen.tag not in {found.tag, state(OLD, 4).tag}

    def test_a_change_beside_the_rollout_ends_it(self) -> None:
        """A node of an older release keeps `$rollout` in a PATCH, but the change must apply to all hosts."""
        value = staged(OLD, STAGE)
        assert isinstance(value, dict)
        found = state({**value, "checkout": False})
        assert found.stage is None
        assert found.on("web-1").value == {"release": "v1.2", "checkout": False}

    def test_a_malformed_reserved_key_is_not_a_rollout(self) -> None:
        whole: list[Value] = [7, {}, {"on": "web-1", "next": {}, "from": ""}, {"on": ["web-1"], "next": 7, "from": "x"}]
        for invalid in whole:
            found = state({"release": "v1.2", ROLLOUT: invalid})
            assert found.on("web-1").value == {"release": "v1.2"}


class StepTests(SynchronousTestCase):
    def test_each_rollout_step_is_described(self) -> None:
        first, second, new = staged(OLD, Stage(("web-1",), STAGE.next)), staged(OLD, STAGE), dict(STAGE.next)
        steps: list[tuple[Value, Value, str]] = [
            (OLD, first, "on 1 host"),
            (first, second, "on 2 hosts"),
            (second, new, "on all hosts"),
            (second, OLD, "taken back"),
            (second, 7, "taken back"),
            (OLD, new, ""),
        ]
        for old, written, step in steps:
            assert Transition(state(old), state(written)).step == step

    def test_the_newest_value_is_that_of_the_stage(self) -> None:
        examples: list[tuple[Value, Value]] = [(staged(OLD, STAGE), dict(STAGE.next)), (OLD, OLD), (7, 7)]
        for value, expected in examples:
            assert state(value).newest == expected


class StagedTests(SynchronousTestCase):
    @pytest.mark.slow
    @PROPERTY
    @given(st.dictionaries(strings | st.sampled_from(["$", "$rollouts", "$s", "!"]), values, max_size=4))
    def test_within_a_generation_the_state_without_the_rollout_wins(self, old: dict[str, Value]) -> None:
        """So a rollback never loses against a concurrent stage."""
        try:
            value = staged(old, STAGE)
        except UnfitRolloutError:
            return
        assert state(value) < state(old)
        assert plain(value) == old

    def test_values_that_cannot_be_rolled_out_are_rejected(self) -> None:
        deep: Value = 1
        for _ in range(VALUE_DEPTH_MAX - 2):
            deep = [deep]
        unfit: list[tuple[Value, Stage]] = [
            (42, STAGE),
            ({"$rollout!": 1}, STAGE),
            (OLD, Stage(("n1",), {ROLLOUT: {}})),
            (OLD, Stage(("n1",), {"a": deep})),
        ]
        for old, stage in unfit:
            with pytest.raises(UnfitRolloutError):
                staged(old, stage)
        with pytest.raises(TooLargeError):
            staged({"a": "x" * (WHOLE_SIZE_MAX // 2)}, Stage(("n1",), {"a": "y" * (WHOLE_SIZE_MAX // 2)}))


class StoreTests(SynchronousTestCase):
    def test_programs_read_the_value_for_this_host(self) -> None:
        store = Store(state(OLD), "web-9")
        assert store.here is store.current
        store.merge(state(staged(OLD, STAGE), 6), Source.EVENT)
        assert (store.here.value, store.current.generation) == (STAGE.next, 6)
        store.merge(state(OLD, 7), Source.EVENT)
        assert store.here is store.current


class ReportTests(SynchronousTestCase):
    def test_only_a_failure_with_the_current_value_counts(self) -> None:
        found = state(staged(OLD, STAGE))
        new, old = STAGE.next_tag, state(OLD).value_tag
        for host, etag, fails in (("web-1", new, True), ("web-1", old, False), ("web-2", old, True)):
            assert fails_on(found, host, Report(etag, ok=False)) is fails, (host, etag)
            assert not fails_on(found, host, Report(etag, ok=True))
        assert not fails_on(found, "web-1", None)

    def test_report_round_trip(self) -> None:
        report = Report("0" * 16, ok=False, reason="it has no database")
        assert report_from_json(report.to_json()) == report
        for malformed in (None, 7, {}, {"etag": 7, "ok": True, "reason": ""}, {"etag": "x", "ok": 1, "reason": ""}):
            assert report_from_json(malformed) is None
