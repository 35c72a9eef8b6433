"""A short campaign of temporary overrides. `python -m tests.simulation.temporary` runs a long one."""

from unittest.mock import patch

import pytest

from onevalue.features.overrides.service import Expirer
from onevalue.store.countdown import Countdown
from tests.simulation.temporary import simulate


@pytest.mark.parametrize("seed", [0, 4])  # 4 has crashes and power failures
def test_each_override_expires(seed):
    _, violation, made, _ = simulate(seed)
    assert (violation, made > 20) == (None, True), f"python -m tests.simulation.temporary --seeds 1 --first {seed}"


def test_the_checker_detects_a_host_that_forgets_overrides():
    """Otherwise the campaign would prove nothing."""
    with patch.object(Expirer, "_tick", lambda _: None):
        assert simulate(0)[1] is not None


def test_the_checker_detects_expiry_by_wall_clock():
    """The injected bug expires overrides early on hosts whose clock is ahead."""
    track = Countdown._track

    def by_wall_clock(self):
        track(self)
        self._due = {timer: self._seconds() + timer.until - self._wall_clock() for timer in self._due}

    with patch.object(Countdown, "_track", by_wall_clock):
        assert "early" in simulate(0)[1]
