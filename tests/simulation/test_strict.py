"""A short campaign of strict clusters. `make search` runs a long one with fresh seeds."""

import pytest

from tests.simulation.strict import simulate


@pytest.mark.parametrize("seed", range(4))
def test_voters_violate_no_invariant(seed: int) -> None:
    _, violation, ended, _ = simulate(seed)
    assert (violation, ended > 50) == (None, True), f"python -m tests.simulation.strict --seeds 1 --first {seed}"
