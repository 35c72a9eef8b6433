"""Stored schedules that once found a bug. `python -m tests.simulation.merging --shrink SEED` prints a new one."""

import json
from pathlib import Path
from random import Random

import pytest

from onevalue.document.paths import ABSENT
from onevalue.store.crdt import causal, conflicts, merging, rebasing
from onevalue.store.crdt.registers import json_at, value_at
from tests.simulation.merging import checker, rollouts
from tests.simulation.merging.replay import Replay, replay
from tests.simulation.merging.schedules import KINDS, bounds
from tests.simulation.merging.shrinking import Recorder, record, schedule_text, shrink

SCHEDULES = {path.stem: json.loads(path.read_text()) for path in Path(__file__).with_name("regressions").glob("*.json")}


def never(*_):
    return False


def has_any_value(lost, view):
    return value_at(view.permanent, lost.path) is not ABSENT and lost.text == json_at(view.visible, lost.path)


def share_few_writers_of_any_age(ours, theirs):
    return len(ours.versions.items() & theirs.versions.items()) <= causal.WRITERS_MAX // 2


def is_doubtful_unless_ancestor(side, rest, merged, paths):
    return bool(paths) and conflicts.is_doubtful(side, rest, merged, paths)


# The patches that undo the fix of each shrunken schedule. The schedules named pruning_* are not shrunken, because they
# failed only on drafts of the merge, whose bugs are not known exactly.
BUGS = {
    # The conflict of many removed keys survives another merge with their side.
    "removed_keys": [(conflicts, "_has_object_of", never)],
    # Tombstones below a scalar do not revive its resolved conflict.
    "tombstones_below_scalar": [(conflicts, "_has_object_of", has_any_value)],
    # A write beside a rollout does not end it after pruning.
    "write_beside_rollout": [(rebasing, "_has_carried_over", never)],
    # The writers of overrides do not displace the newest write from a version vector, and so hide its loss.
    "writers_of_overrides": [
        (causal, "_room_for_recent_writers", lambda kept: max(0, causal.WRITERS_MAX - kept)),
        (conflicts, "_have_little_in_common", share_few_writers_of_any_age),
    ],
    # A state that absorbed a lost write without a new generation still causes a warning.
    "ancestor_with_lost_write": [(merging, "is_doubtful", is_doubtful_unless_ancestor)],
    # The checker accepts a conflict for a write in a returned object that is removed again.
    "returned_object": [(checker, "_has_returned", never)],
    # The checker accepts a warning in place of the conflicts above their limit.
    "many_conflicts": [(checker, "CONFLICTS_MAX", None)],
    # The checker accepts a rollout that keeps all fields of an expired flag for its canaries (seed 344484565).
    "rollout_of_expired_flag": [(rollouts, "_carried_fields", lambda *_: set())],
}


@pytest.mark.parametrize("name", sorted(SCHEDULES))
def test_a_stored_schedule_violates_no_invariant(name):
    assert replay(SCHEDULES[name]) is None


@pytest.mark.parametrize("name", BUGS)
def test_a_shrunken_schedule_fails_without_its_fix(name, monkeypatch):
    for target, attribute, instead in BUGS[name]:
        monkeypatch.setattr(target, attribute, instead)
    assert replay(SCHEDULES[name]) is not None


def test_a_rollout_may_keep_only_the_flag_that_has_expired(monkeypatch):
    """The injected bug keeps the other keys of the override too."""
    monkeypatch.setattr(rebasing, "rebased", lambda stage, *_: stage)
    assert "canaries miss a change" in str(replay(SCHEDULES["rollout_of_expired_flag"]))


def test_a_rollout_may_not_change_the_other_fields_of_an_expired_flag(monkeypatch):
    def with_other_default(document, path):
        return json_at(document, path).replace(b'"defaultVariant":"on"', b'"defaultVariant":"off"')

    monkeypatch.setattr(rebasing, "json_at", with_other_default)
    assert "[('c', 'flag', 'defaultVariant')]" in str(replay(SCHEDULES["rollout_of_expired_flag"]))


@pytest.mark.parametrize("kind", sorted(set(KINDS)))
def test_a_replay_reaches_the_recorded_states(kind):
    with bounds(kind):
        recorder = Recorder(Random(kind), "ABC", kind, clocks=False)
        for _ in range(150):
            recorder.step()
        run = Replay(recorder.schedule)
        for step in json.loads(schedule_text(recorder.schedule))["steps"]:
            run.step(**step)
    assert [node.current.state for node in run.cluster.nodes] == [node.current.state for node in recorder.nodes]


def test_shrinking_leaves_only_the_steps_that_a_failure_needs(monkeypatch):
    monkeypatch.setattr(merging, "merge", max)
    schedule = next(schedule for schedule in map(record, range(50)) if replay(schedule))
    steps = shrink(schedule, replay)["steps"]
    assert replay(schedule | {"steps": steps}) is not None
    for index in range(len(steps)):
        assert replay(schedule | {"steps": steps[:index] + steps[index + 1 :]}) is None
