"""Which seeds of a short campaign run in CI."""

import pytest


def seeds_by_tier(in_ci, extended):
    """Return the parameters of a test that takes a seed."""
    return [*in_ci, *(pytest.param(seed, marks=pytest.mark.extended) for seed in extended)]
