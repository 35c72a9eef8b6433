"""A short campaign of concurrent writes. `make search` runs a long one with fresh seeds."""

from unittest.mock import patch

import pytest

from onevalue.replication.dissemination import Dissemination
from tests.simulation.delivery import DELIVERY_MAX_S, PAUSE_S, Run, simulate

SEEDS_WITH_VANISHED_TAGS = (111, 202, 214)  # a holder merges the state before it is fetched
SEED_WITH_AN_EVICTED_BASE = 131601718
SEEDS = (*range(10), *SEEDS_WITH_VANISHED_TAGS, SEED_WITH_AN_EVICTED_BASE)


@pytest.mark.parametrize("seed", SEEDS)
def test_concurrent_writes_arrive_without_anti_entropy(seed):
    assert simulate(seed)[1] is None


def test_twenty_writes_that_must_all_be_fetched_arrive_too():
    run = Run(0, size=20)
    run.large_share = 1
    run.start()
    run.wait(PAUSE_S)
    writes = []
    for node in run.cluster.nodes:
        run.write(node, node.name, writes)
    run.wait(DELIVERY_MAX_S)
    assert len(writes) == 20
    run.await_delivery(writes, 3 * DELIVERY_MAX_S)


def test_the_checker_detects_a_dropped_state_that_sorts_lower():
    fetch_context = Dissemination._fetch_context

    def fetch_only_higher_states(self, item, *args, **kwargs):
        return item.state > self._store.current and fetch_context(self, item, *args, **kwargs)

    with patch.object(Dissemination, "_fetch_context", fetch_only_higher_states):
        assert any("lack a write" in str(simulate(seed)[1]) for seed in range(100))
