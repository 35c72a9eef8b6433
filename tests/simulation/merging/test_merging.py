"""Merge tests: regression schedules, random schedules, and injected bugs that must be detected."""

from random import Random
from typing import Any

import pytest

from onevalue.common.types import Generation
from onevalue.replication.delta_bases import KNOWN_MAX
from onevalue.store.crdt import merging
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.stage import ROLLOUT
from onevalue.store.state import State
from tests.simulation.merging.injected_bugs import BUGS, find
from tests.simulation.merging.model import BrokenError
from tests.simulation.merging.nodes import Node
from tests.simulation.merging.schedules import Cluster, play

SEEDS = 150


class Story:
    """Three nodes, with helpers to script user actions."""

    def __init__(self, kind: str = "exact", **first: Any) -> None:
        self.cluster = Cluster(Random(0), "ABC", kind, first=first or {"a": 0, "b": 0})

    def node(self, name: str) -> Node:
        return next(node for node in self.cluster.nodes if node.name == name)

    def write(self, at: str, *, broadcast: bool = True, **members: Any) -> None:
        node = self.node(at)
        self.cluster.clock += 0.001
        value = {**node.current.state.whole, **members}
        self.cluster.write(node, {name: each for name, each in value.items() if each is not None})
        self.cluster.do(node, node.end)
        if broadcast:
            self.cluster.send(node)

    def meet(self, one: str, other: str, *, answered: bool = True) -> None:
        self.cluster.exchange(self.node(one), self.node(other), answered=answered)

    def end(self) -> Any:
        self.cluster.settle()
        return self.cluster.nodes[0].current.state.whole

    @property
    def lost(self) -> dict[str, bytes | None]:
        context = self.cluster.nodes[0].current.state.context
        assert context is not None
        return {".".join(lost.path): lost.text for lost in context.conflicts}


def test_a_hotfix_survives_more_changes_on_the_other_side():
    """Ann writes once and Bob twice, on opposite sides of a partition. All changes survive."""
    story = Story(release="v1.4", percent=10)
    story.write("A", release="v1.5")
    story.write("C", percent=20)
    story.write("C", percent=30)
    assert story.end() == {"release": "v1.5", "percent": 30}
    assert story.lost == {}


def test_the_later_change_of_a_key_wins_and_the_conflict_is_reported():
    """Also if the earlier side wrote more often."""
    story = Story(checkout=True)
    story.write("A", checkout=False)
    story.write("A", checkout=True)
    story.write("B", checkout=False)
    assert story.end() == {"checkout": False}
    assert story.lost == {"checkout": b"true"}
    story.write("C", checkout=0)
    assert story.end() == {"checkout": 0}
    assert story.lost == {}, "a later write resolves the conflict"


def test_an_ended_rollout_is_not_revived():
    """One side ends a rollout while the other advances it by two stages."""
    story = Story()
    story.write("A", **{ROLLOUT: {"on": 1}})
    story.meet("A", "B")
    story.write("A", **{ROLLOUT: None})
    story.write("B", **{ROLLOUT: {"on": 2}})
    story.write("B", **{ROLLOUT: {"on": 3}})
    assert ROLLOUT not in story.end()


def test_the_checker_detects_a_revived_rollout(monkeypatch):
    """Random schedules almost never reach this injected bug."""
    monkeypatch.setattr(merging, "_has_ended_stage", lambda *_: False)
    story = Story()
    story.write("A", **{ROLLOUT: {"on": 1}})
    story.meet("A", "B")
    story.write("B", **{ROLLOUT: {"on": 2}})
    story.write("B", **{ROLLOUT: {"on": 3}})
    story.write("A", **{ROLLOUT: None})
    with pytest.raises(BrokenError, match="an ended rollout has reappeared"):
        story.end()


def test_the_same_value_from_two_people_ends_no_rollout():
    """Two hosts write the same value concurrently, and one of them then starts a rollout."""
    story = Story()
    story.write("A", a=5)
    story.write("B", a=5)
    story.write("A", **{ROLLOUT: {"on": 1}})
    assert ROLLOUT in story.end()


def test_a_flag_merges_by_field():
    flag = {"state": "ENABLED", "variants": {"on": 1, "off": 0}}
    story = Story(flags={"sale": flag})
    story.write("B", flags={"sale": {**flag, "state": "DISABLED"}})
    story.write("A", flags={"sale": {**flag, "description": "Winter sale"}})
    assert story.end()["flags"]["sale"] == {**flag, "state": "DISABLED", "description": "Winter sale"}
    assert story.lost == {}


def test_a_lost_event_freezes_no_node():
    """If the causal context cannot be fetched, the larger state wins as a whole."""
    story = Story("closed")
    story.cluster.rng.random = lambda: 1.0
    story.write("A", a=1)
    story.cluster.events.clear()
    story.write("A", checkout=False)
    while story.cluster.events:
        story.cluster.deliver(0)
    assert story.node("B").current.state.whole == story.node("A").current.state.whole


def test_a_fast_clock_does_not_beat_a_causally_later_write():
    """B has seen A's change and overwrites it. C wrote earlier, concurrently with both."""
    story = Story()
    story.node("A").skew, story.node("C").skew = 0.5, 0.2
    story.write("A", a=1)
    story.meet("A", "B")
    story.write("B", a=2)
    story.write("C", a=3)
    story.meet("C", "A", answered=False)
    story.meet("B", "C", answered=False)
    assert story.end()["a"] == 2


def test_a_host_that_lost_its_disk_may_use_a_generation_again():
    """Only C saw A's write before the disk was lost."""
    story = Story()
    story.write("A", a=1)
    story.meet("A", "C")
    story.node("A").disk = story.node("B").current
    story.node("A").start()
    story.write("A", b=2)
    assert story.end() == {"a": 1, "b": 2}


def test_adding_a_field_keeps_an_object_that_is_concurrently_emptied():
    story = Story(c={"x": 0})
    story.write("A", c={})
    story.write("B", c={"x": 0, "y": 1})
    assert story.end() == {"c": {"y": 1}}


def test_removing_an_object_wins_over_a_concurrent_change_inside_it():
    story = Story(a=0, c={"x": 0})
    story.write("B", c={"x": 1})
    story.write("A", c=None)
    assert story.end() == {"a": 0}
    assert story.lost == {"c.x": b"1"}


def test_two_writes_between_two_events_keep_their_stamps():
    story = Story(a=0, b=0)
    story.write("A", a=1, broadcast=False)
    story.write("C", a=2, broadcast=False)
    story.write("A", b=1)
    story.cluster.deliver(0)  # at B
    story.meet("C", "B")
    assert story.end() == {"a": 2, "b": 1}


def test_a_key_deleted_on_both_sides_is_not_resurrected():
    """The later tombstone is kept, so that an older value loses against it."""
    story = Story(a=0, b=0)
    story.write("A", a=None)
    story.cluster.clock += 0.1
    story.write("C", a=1, broadcast=False)
    story.write("B", a=None)
    story.meet("A", "B")
    assert story.end() == {"b": 0}


def test_the_value_of_an_older_version_wins_whole_if_it_is_larger():
    """A state without a causal context does not say which writes it includes."""
    story = Story("mixed")
    older = story.node("A")
    story.write("B", b=1)
    story.write("A", a=1)
    story.write("A", a=2)
    assert story.end() == {"a": 2, "b": 0}
    assert older.old


def test_many_events_do_not_evict_their_base():
    """All hosts concurrently write one key each. Their events share a delta base, and all changes survive."""
    count = 2 * KNOWN_MAX
    names = "".join(chr(ord("A") + number) for number in range(count))
    cluster = Cluster(Random(1), names, first={"a": 0})
    first = State(Generation(0), {"a": 0})
    assert {node.current.state for node in cluster.nodes} <= {first, State(Generation(7), {"a": 0})}
    for node in cluster.nodes:
        cluster.write(node, {"a": 0, node.name: 1})
        cluster.do(node, node.end)
    for node in cluster.nodes:
        cluster.send(node)
    cluster.rng.shuffle(cluster.events)
    asked = 0
    while cluster.events:
        _, receiver, event = cluster.events.pop()
        asked += cluster.do(receiver, receiver.receive, event)
    assert asked == 0, "nobody has to ask"
    assert {len(node.current.state.whole) for node in cluster.nodes} == {count + 1}


def test_a_write_concurrent_with_an_expiry_wins():
    """Regardless of clock skew and of how late the two nodes sync."""
    story = Story(debug=False)
    first = story.node("A")
    story.cluster.write(first, {"debug": True}, Intent(for_s=60.0))
    story.cluster.do(first, first.end)
    story.meet("A", "B")
    story.meet("A", "C")
    story.write("B", broadcast=False, debug="sql")
    story.cluster.clock += 60
    story.cluster.expire(story.node("C"))
    story.cluster.do(story.node("C"), story.node("C").end)
    assert story.node("C").current.state.value == {"debug": False}
    assert story.end() == {"debug": "sql"}


@pytest.mark.parametrize("first", range(0, SEEDS, 50))
def test_random_schedules_violate_no_invariant(first):
    """Partitions, crashes, lost disks and events, clock skew, old nodes and failed fetches."""
    assert [error for error in map(play, range(first, first + 50)) if error] == []


@pytest.mark.parametrize("bug", BUGS)
def test_an_injected_bug_is_found(bug):
    """Otherwise the schedules would prove nothing."""
    assert find(bug, range(BUGS[bug].seed, BUGS[bug].seed + SEEDS)) is not None


def test_the_conflict_of_many_removed_keys_survives_another_merge_with_their_side():
    assert play(526783493) is None


@pytest.mark.parametrize("seed", [173, 350, 527, 669, 1542, 2562, 3309, 3654, 3707, 3782, 162675781])
def test_pruning_hides_no_loss_and_revives_no_conflict(seed):
    """A pruned tombstone of an initial value, and states that absorbed a lost write without a new generation."""
    assert play(seed) is None


def test_a_write_beside_a_rollout_does_not_end_it_after_pruning():
    assert play(526790484) is None


def test_a_write_in_a_returned_object_is_a_conflict_if_the_object_is_removed_again():
    assert play(526784603) is None


def test_conflicts_above_their_limit_become_a_warning():
    assert play(526787629) is None


def test_tombstones_below_a_scalar_do_not_revive_its_resolved_conflict():
    assert play(785716474) is None
