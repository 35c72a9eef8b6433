"""A short campaign, and one seed that detects each injected bug. `make search` runs a long one with fresh seeds."""

import pytest

from tests.simulation.schedules.injected_bugs import BUGS
from tests.simulation.schedules.run import simulate

pytestmark = pytest.mark.slow

SEEDS_MAX = 100
DETECTIONS = {
    "scheduling moves a like step": (0, "booked has lost a later step"),
    "a removed step still happens": (2, "cancelled_raise has the wrong percentage"),
    "a kill removes raises": (0, "off has missed its later sale"),
    "a raise happens while its flag is off": (0, "although a majority had its kill"),
    "a raise outwaits a kill": (0, "waits while the flag is off"),
    "a minority drops a raise": (0, "dropped without a majority"),
    "a dropped raise is not listed": (0, "does not list its dropped raise"),
    "a dropped raise stays listed": (0, "still lists a dropped raise"),
    "a lowering removes nothing": (0, "lowered has the wrong percentage"),
    "a lowering removes later sales": (0, "lowered has missed its later sale"),
    "0% at 0% removes nothing": (0, "kept_at_zero has the wrong percentage"),
    "a lowering with a TTL removes raises": (0, "the wrong steps in briefly_lowered"),
    "a raise is not backdated": (11, "lowered has the wrong percentage"),
    "an override does not hold a raise": (0, "although an override held it"),
    "a raise can lower": (0, "raised has the wrong percentage"),
    "an override shortens another": (0, "has ended early"),
    "a renewal keeps the old layer": (0, "a renewal has added a layer to leased"),
    "an override changes a format": (0, "switch_made_object_and_off is off"),
    "a raise needs no majority": (0, "carried out without a majority"),
    "a raise trusts one clock": (6, "carried out early"),
    "an end needs no majority": (0, "ending was carried out without a majority"),
    "an end loses to an earlier write": (1, "ending_and_on is on"),
    "an end overrules a later on": (7, "ending_and_on is off"),
    "a restore brings back passed steps": (0, "the restore has changed untouched"),
    "a restore repeats an end": (2, "the restore has changed ending_and_on"),
}


@pytest.mark.parametrize("seed", sorted({seed for seed, _ in DETECTIONS.values()}))
def test_schedules_and_overrides_follow_their_rules(seed):
    _, violation, step_count, drop_count = simulate(seed)
    assert violation is None, f"python -m tests.simulation.schedules --seeds 1 --first {seed}"
    assert step_count
    assert drop_count


@pytest.mark.parametrize("name", BUGS)
def test_the_checker_detects_an_injected_bug(name):
    first_seed, symptom = DETECTIONS[name]
    seeds = (first_seed, *range(SEEDS_MAX))  # a change of the timing gives a seed other faults
    with BUGS[name]:
        assert any(symptom in str(simulate(seed)[1]) for seed in seeds)
