"""A short campaign of strict clusters. `make simulate` runs a long one with fresh seeds."""

import pytest

from tests.simulation.strict import simulate
from tests.simulation.tiers import seeds_by_tier


@pytest.mark.parametrize("seed", seeds_by_tier(in_ci=range(2), extended=range(2, 4)))
def test_voters_violate_no_invariant(seed: int) -> None:
    _, violation, ended, _ = simulate(seed)
    assert (violation, ended > 50) == (None, True), f"python -m tests.simulation.strict --seeds 1 --first {seed}"
