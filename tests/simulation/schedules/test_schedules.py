"""A short campaign, and one seed that detects each injected bug. `make search` runs a long one with fresh seeds."""

import pytest

from tests.simulation.schedules.injected_bugs import BUGS
from tests.simulation.schedules.run import simulate

pytestmark = pytest.mark.slow

SEEDS_MAX = 100
DETECTIONS = {
    "an off cancels nothing": (0, "although a majority had its kill"),
    "a lowering cancels nothing": (0, "briefly_lowered"),
    "a raise is not backdated": (0, "off_and_on ends up as"),
    "a kill loses to three raises": (90, "climbing_and_off ends up as"),
    "a raise overtakes a cancellation": (71, "off ends up as"),
    "a late cancellation keeps a raise": (257, "climbing_and_off ends up as"),
    "a removed step still happens": (0, "cancelled_raise ends up as"),
    "a return to 0% cancels the next raise": (0, "repeating ends up as"),
    "an end loses to an earlier write": (8, "ending_and_on ends up as"),
    "a cancellation loses to a raise": (0, "off_and_on ends up as"),
    "a raise can lower": (7, "raised ends up as"),
    "an override does not hold a raise": (2, "although an override held it"),
    "a raise needs no majority": (0, "without a majority"),
    "a raise trusts one clock": (2, "s early"),
    "an end needs no majority": (0, "without a majority"),
    "an end overrules a later on": (0, "ending_and_on ends up as"),
    "a restore brings back passed steps": (0, "the restore has made untouched"),
    "a restore repeats an end": (0, "the restore has made ending_and_on"),
}


@pytest.mark.parametrize("seed", sorted({seed for seed, _ in DETECTIONS.values()}))
def test_no_timer_overrules_a_person(seed):
    _, violation, step_count, kill_count = simulate(seed)
    assert violation is None, f"python -m tests.simulation.schedules --seeds 1 --first {seed}"
    assert step_count
    assert kill_count


@pytest.mark.parametrize("name", BUGS)
def test_the_checker_detects_an_injected_bug(name):
    first_seed, symptom = DETECTIONS[name]
    seeds = (first_seed, *range(SEEDS_MAX))  # a change of the timing gives a seed other faults
    with BUGS[name]:
        assert any(symptom in str(simulate(seed)[1]) for seed in seeds)
