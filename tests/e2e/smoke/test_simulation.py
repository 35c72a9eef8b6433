"""A few short simulations with faults. tests/simulation has many more."""

import pytest

from tests.simulation.campaign import simulate
from tests.support.simulation.campaign_seeds import SMOKE_SEEDS


@pytest.mark.parametrize("seed", SMOKE_SEEDS)
def test_no_invariant_is_violated(seed):
    verdict = simulate(seed)
    assert verdict.violation is None, f"python -m tests.simulation --seed {seed}"
    assert verdict.settled_s is not None
