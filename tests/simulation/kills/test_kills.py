"""A short campaign of kills. `make simulate` runs a long one with fresh seeds."""

from unittest.mock import AsyncMock, patch

import pytest

from onevalue.cli.apply import command
from onevalue.store.undo.later_writes import LaterWrites
from tests.simulation.kills.run import simulate

SEEDS = range(8)


def first_violation():
    return next(filter(None, (simulate(seed)[1] for seed in SEEDS)), "")


@pytest.mark.parametrize("seed", SEEDS)
def test_a_killed_flag_stays_off(seed):
    _, violation, _, kill_count = simulate(seed)
    assert violation is None
    assert kill_count


def test_the_checker_detects_an_apply_that_only_compares_values():
    with patch.object(command, "killed_launches", return_value=({}, [])):
        assert "is on again" in first_violation()


def test_the_checker_detects_an_undo_that_only_compares_values():
    with patch.object(LaterWrites, "standing_kills", AsyncMock(return_value=[])):
        assert "is on again" in first_violation()
