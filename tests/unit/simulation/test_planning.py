"""What a simulation measures after a cold start, and with stalling nodes."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.simulation.planning import Plan, simulate


@pytest.mark.slow
class PlanTests(SynchronousTestCase):
    def test_after_a_cold_start_a_write_reaches_all_other_nodes(self):
        result = simulate(Plan(nodes=4, cold=True, crash=False))
        assert len(result.got_at) == 3
        assert result.false_failures == 0

    def test_long_stalls_are_false_failures_of_unhealthy_nodes(self):
        result = simulate(Plan(nodes=4, stalling=0.25, stall_s=60, duration_s=180, crash=False, write=False))
        assert result.false_failures > 0
        assert result.false_failures_healthy == 0
        assert result.detected == []
