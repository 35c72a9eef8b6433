"""Bugs injected into the node, each with a seed that detects it."""

from itertools import starmap
from types import SimpleNamespace

import pytest

from onevalue.store.store import Source, Store
from tests.simulation import injected_bugs as injected
from tests.simulation.rollout_checker import RolloutChecker
from tests.simulation.run import Run
from tests.simulation.scenario import Scenario, draw
from tests.support.simulation.campaign_seeds import SEEDS
from tests.support.store.writes import EMPTY, write

KNOWN = {
    "compares only generations": 9004,
    "a relative bound inside merge": 9004,
    "does not refute": 1,
    "refutes with the same incarnation": 20,
    "acknowledges before the commit": 2,
    "confirms before it is on the disk": 7002,
    "writes without learning": 9127,
    "does not journal what it learns": 8,
    "suspicions never end": 8,
    "joins once, and never reconnects": 8,
    "no anti-entropy": 47,
    "forgets that packets are sealed": 10,
    "a leave and a join intent of one time": 50,
    "lives by the wall clock": 1851,
    "a return is tried once": 38,
    "silence means yes": 105,
    "a stage without the hosts of the one before": 135,
    "a return ends any rollout": 38,
    "canaries miss other writes": 135,
    "an ended rollout returns": 135,
    "programs never hear of the end": 135,
    "the larger value wins whole": 1,
    "a higher generation proves a write": 1,
    "takes a value whole during a partition": 25,
}
SIMULATED = [draw(seed) for seed in SEEDS]
"""Scenarios that test_campaign.py runs, without any bug."""
SCENARIOS = [
    scenario for scenario in dict.fromkeys(starmap(injected.scenario_of, KNOWN.items())) if scenario not in SIMULATED
]


@pytest.mark.parametrize(("bug", "seed"), KNOWN.items())
def test_an_injected_bug_causes_a_violation(bug: str, seed: int) -> None:
    assert injected.simulate(bug, seed).violation is not None


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: str(scenario.seed))
def test_without_the_bug_there_is_no_violation(scenario: Scenario) -> None:
    assert Run(scenario).simulate().violation is None


@pytest.mark.parametrize(
    ("bug", "guarantee"),
    [("a higher generation proves a write", "read your writes"), ("the larger value wins whole", "monotonic reads")],
)
def test_each_session_guarantee_is_checked(bug: str, guarantee: str) -> None:
    assert guarantee in injected.simulate(bug, KNOWN[bug]).violation


def test_each_bug_has_its_seed() -> None:
    assert sorted(KNOWN) == sorted(injected.BUGS)


def test_a_kill_switch_merged_with_a_concurrent_write_is_not_a_violation() -> None:
    """The switch arrives while a node commits a write of the same generation, so that write only appears merged."""
    store = Store(EMPTY, "b")
    node = SimpleNamespace(name="b", parts=SimpleNamespace(store=store))
    violations = []
    checker = RolloutChecker(SimpleNamespace(hosts=[node], nodes=[node]), (), violations.append)
    checker.starting(node)
    switch = write(EMPTY, {"off": 1, "other": 1}, "a", time=1.0)
    store.merge(switch, Source.EVENT)
    store.merge(write(EMPTY, {"off": 2}, "b", time=2.0), Source.SET)
    assert store.current.is_merged
    assert checker.holds(switch) is None
    assert violations == []
