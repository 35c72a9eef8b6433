"""Clusters that mix today's merge with the real code of release 0.3, and upgrade or roll back at random."""

import json
from random import Random

import pytest

from onevalue.document.paths import patched
from onevalue.store.crdt.causal import RULES
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.registers import leaves, value_at
from onevalue.store.state import context_of, state_from_json, with_context
from tests.lab.releases import commit_of, module_of
from tests.support.store.writes import EMPTY, write

FLAG = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}


def old(name):
    return module_of(commit_of("0.3"), f"store.{name}")


def is_old(state):
    return not hasattr(state, "view")


def to_old(state, rules=RULES):
    return state if is_old(state) else old("state").state_from_json(json.loads(state.json_for(rules)))


def to_new(state):
    return state_from_json(json.loads(state.json_with_context)) if is_old(state) else state


def write_at(base, patch, host, time, for_s=0.0):
    if not is_old(base):
        return write(base, patch, host, time, for_s)
    writes = old("crdt.local_writes")
    state = old("state").State(base.generation + 1, patched(base.value, patch), host, time, host)
    return writes.apply_write(
        base, state, host, writes.Intent([path for path, _ in leaves(patch)], for_s, deepens=True)
    )


def take(current, state):
    return old("crdt.merging").merge(current, to_old(state, 0)) if is_old(current) else merge(current, to_new(state))


def settled(states):
    for _ in range(4):
        for one in range(len(states)):
            for other in range(len(states)):
                states[one] = take(states[one], states[other])
    assert len({state.tag for state in states}) == 1
    assert len({state.digest for state in states if not is_old(state)}) <= 1
    return with_context(to_new(states[0]))


@pytest.mark.parametrize("first", [0, 20])
def test_writes_of_different_keys_all_survive(first):
    """Each host writes, removes and overrides only its own keys and its own flag."""
    for seed in range(first, first + 20):
        rng = Random(seed)
        expected = {}
        start = write_at(to_old(EMPTY), {f"h{at}": {"flag": FLAG} for at in range(3)}, "first", 1.0)
        states = [start] * 3
        starts = [0] * 3
        for step in range(60):
            at, other = rng.sample(range(3), 2)
            if (kind := rng.random()) < 0.45:
                path = f"h{at}", *rng.choice([("a",), ("b",), ("flag", "state"), ("flag", "note"), ("ttl",)])
                value, for_s = (step, 3600.0) if "ttl" in path else (rng.choice([step, step, None]), 0.0)
                patch = {path[0]: {path[1]: value if len(path) == 2 else {path[2]: value}}}
                states[at] = write_at(states[at], patch, f"h{at}~{starts[at]}", 2.0 + step, for_s)
                expected[path] = value
            elif kind < 0.9:
                states[at] = take(states[at], states[other])
            else:
                states[at] = with_context(to_new(states[at])) if is_old(states[at]) else to_old(states[at])
                starts[at] += 1
        final = settled(states)
        found = {path: value_at(final.value, path) for path in expected}
        assert {path: value if isinstance(value, int) else None for path, value in found.items()} == expected, seed
        assert {override.path for override in context_of(final).overrides} == {
            path for path in expected if "ttl" in path
        }, seed


def test_a_switch_that_an_old_merge_has_dropped_is_restored():
    """The old release keeps 512 stamps, so it forgets who turned the switch off."""
    base = write(EMPTY, {"checkout": True, "ads": {}})
    ours = write(write(base, {"checkout": False}, "new", 2.0), {"ads": dict.fromkeys(map(str, range(600)), 1)}, "new")
    theirs = to_old(base)
    for number in range(3):
        theirs = write_at(theirs, {"ads": {f"{number}-{key}": 1 for key in range(300)}}, "old", 3.0 + number)
    dropped = take(theirs, ours)
    assert dropped.value["checkout"] is True
    final = settled([dropped, take(ours, theirs)])
    assert (final.value["checkout"], len(final.value["ads"])) == (False, 1500)


def test_the_ttls_of_release_0_2_become_overrides_of_single_keys():
    state = module_of(commit_of("0.2"), "store.state")
    merging = module_of(commit_of("0.2"), "store.merging")
    first = merging.built(
        merging.rooted(state.State(0, {})), state.State(1, {"log": {"level": {"app": 0, "db": 0}}}, "a", 1.0), "a"
    )
    second = merging.built(first, state.State(2, {"log": {"level": {"app": 1, "db": 0}}}, "a", 2.0), "a", for_s=60.0)
    upgraded = with_context(state_from_json(json.loads(second.json_with_past)))
    assert write(upgraded, {"log": {"level": {"db": 2}}}).view.permanent == {"log": {"level": {"app": 0, "db": 2}}}
