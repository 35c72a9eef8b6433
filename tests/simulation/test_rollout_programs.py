"""The rates at which programs misjudge a rollout, on generated histories (docs/rollouts.md has those of more seeds)."""

from collections import Counter

import pytest

from tests.simulation.rollout_programs import BAD_VALUES, GOOD_VALUES, HARMED, PASSED, UNPROVEN, outcome

SEEDS = range(12)


def results(histories):
    return Counter(outcome(history, seed)[0] for history in histories for seed in SEEDS)


@pytest.mark.long
def test_ordinary_operation_rarely_stops_a_good_value():
    counts = results(GOOD_VALUES)
    assert counts[HARMED] == 0
    assert counts[UNPROVEN] <= 0.05 * counts.total()


def test_a_value_that_crashes_or_freezes_programs_rarely_passes():
    counts = results(BAD_VALUES)
    assert counts[PASSED] <= 0.06 * counts.total()
    assert counts[HARMED] >= 0.5 * counts.total()
