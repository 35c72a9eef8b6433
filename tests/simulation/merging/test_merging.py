"""Merge tests: scripted schedules, random schedules, and injected bugs that must be detected."""

from random import Random
from typing import Any

import pytest

from onevalue.common.types import Generation
from onevalue.replication.delta_bases import KNOWN_MAX
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.rollout_stage import ROLLOUT
from onevalue.store.state import State
from tests.simulation.merging.injected_bugs import BUGS, find
from tests.simulation.merging.nodes import Node
from tests.simulation.merging.schedules import Cluster, simulate

SEEDS = 150


class Script:
    """Three nodes, with helpers to script user actions."""

    def __init__(self, kind: str = "exact", **first: Any) -> None:
        self.cluster = Cluster(Random(0), "ABC", kind, first=first or {"a": 0, "b": 0})

    def node(self, name: str) -> Node:
        return next(node for node in self.cluster.nodes if node.name == name)

    def write(self, at: str, *, broadcast: bool = True, **members: Any) -> None:
        node = self.node(at)
        self.cluster.clock += 0.001
        value = {**node.current.state.whole, **members}
        self.cluster.write(node, {name: item for name, item in value.items() if item is not None})
        self.cluster.do(node, node.end)
        if broadcast:
            self.cluster.send(node)

    def sync(self, one: str, other: str, *, responds: bool = True) -> None:
        self.cluster.exchange(self.node(one), self.node(other), responds=responds)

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
    script = Script(release="v1.4", percent=10)
    script.write("A", release="v1.5")
    script.write("C", percent=20)
    script.write("C", percent=30)
    assert script.end() == {"release": "v1.5", "percent": 30}
    assert script.lost == {}


def test_the_later_change_of_a_key_wins_and_the_conflict_is_reported():
    """Also if the earlier side wrote more often."""
    script = Script(checkout=True)
    script.write("A", checkout=False)
    script.write("A", checkout=True)
    script.write("B", checkout=False)
    assert script.end() == {"checkout": False}
    assert script.lost == {"checkout": b"true"}
    script.write("C", checkout=0)
    assert script.end() == {"checkout": 0}
    assert script.lost == {}, "a later write resolves the conflict"


def test_the_same_value_from_two_people_ends_no_rollout():
    """Two hosts write the same value concurrently, and one of them then starts a rollout."""
    script = Script()
    script.write("A", a=5)
    script.write("B", a=5)
    script.write("A", **{ROLLOUT: {"on": 1}})
    assert ROLLOUT in script.end()


def test_a_flag_merges_by_field():
    flag = {"state": "ENABLED", "variants": {"on": 1, "off": 0}}
    script = Script(flags={"sale": flag})
    script.write("B", flags={"sale": {**flag, "state": "DISABLED"}})
    script.write("A", flags={"sale": {**flag, "description": "Winter sale"}})
    assert script.end()["flags"]["sale"] == {**flag, "state": "DISABLED", "description": "Winter sale"}
    assert script.lost == {}


def test_a_lost_event_freezes_no_node():
    """If the causal context cannot be fetched, the larger state wins as a whole."""
    script = Script("closed")
    script.cluster.rng.random = lambda: 1.0
    script.write("A", a=1)
    script.cluster.events.clear()
    script.write("A", checkout=False)
    while script.cluster.events:
        script.cluster.deliver(0)
    assert script.node("B").current.state.whole == script.node("A").current.state.whole


def test_a_fast_clock_does_not_beat_a_causally_later_write():
    """B has seen A's change and overwrites it. C wrote earlier, concurrently with both."""
    script = Script()
    script.node("A").skew = 0.5
    script.node("C").skew = 0.2
    script.write("A", a=1)
    script.sync("A", "B")
    script.write("B", a=2)
    script.write("C", a=3)
    script.sync("C", "A", responds=False)
    script.sync("B", "C", responds=False)
    assert script.end()["a"] == 2


def test_a_host_that_lost_its_disk_may_use_a_generation_again():
    """Only C saw A's write before the disk was lost."""
    script = Script()
    script.write("A", a=1)
    script.sync("A", "C")
    script.node("A").disk = script.node("B").current
    script.node("A").start()
    script.write("A", b=2)
    assert script.end() == {"a": 1, "b": 2}


def test_adding_a_field_keeps_an_object_that_is_concurrently_emptied():
    script = Script(c={"x": 0})
    script.write("A", c={})
    script.write("B", c={"x": 0, "y": 1})
    assert script.end() == {"c": {"y": 1}}


def test_removing_an_object_wins_over_a_concurrent_change_inside_it():
    script = Script(a=0, c={"x": 0})
    script.write("B", c={"x": 1})
    script.write("A", c=None)
    assert script.end() == {"a": 0}
    assert script.lost == {"c.x": b"1"}


def test_two_writes_between_two_events_keep_their_stamps():
    script = Script(a=0, b=0)
    script.write("A", a=1, broadcast=False)
    script.write("C", a=2, broadcast=False)
    script.write("A", b=1)
    script.cluster.deliver(0)  # at B
    script.sync("C", "B")
    assert script.end() == {"a": 2, "b": 1}


def test_a_key_deleted_on_both_sides_is_not_resurrected():
    """The later tombstone is kept, so that an older value loses against it."""
    script = Script(a=0, b=0)
    script.write("A", a=None)
    script.cluster.clock += 0.1
    script.write("C", a=1, broadcast=False)
    script.write("B", a=None)
    script.sync("A", "B")
    assert script.end() == {"b": 0}


def test_the_value_of_an_older_version_wins_whole_if_it_is_larger():
    """A state without a causal context does not say which writes it includes."""
    script = Script("mixed")
    older = script.node("A")
    script.write("B", b=1)
    script.write("A", a=1)
    script.write("A", a=2)
    assert script.end() == {"a": 2, "b": 0}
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
    script = Script(debug=False)
    first = script.node("A")
    script.cluster.write(first, {"debug": True}, Intent(for_s=60.0))
    script.cluster.do(first, first.end)
    script.sync("A", "B")
    script.sync("A", "C")
    script.write("B", broadcast=False, debug="sql")
    script.cluster.clock += 60
    script.cluster.expire(script.node("C"))
    script.cluster.do(script.node("C"), script.node("C").end)
    assert script.node("C").current.state.value == {"debug": False}
    assert script.end() == {"debug": "sql"}


@pytest.mark.parametrize("first", range(0, SEEDS, 50))
def test_random_schedules_violate_no_invariant(first):
    """Partitions, crashes, lost disks and events, clock skew, old nodes and failed fetches."""
    assert [error for error in map(simulate, range(first, first + 50)) if error] == []


@pytest.mark.parametrize("bug", BUGS)
def test_an_injected_bug_is_found(bug):
    """Otherwise the schedules would prove nothing."""
    assert find(bug, range(BUGS[bug].seed, BUGS[bug].seed + SEEDS)) is not None
