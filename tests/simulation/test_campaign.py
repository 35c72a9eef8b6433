"""A short campaign with fixed seeds. `make search` runs a long one with fresh seeds."""

import io
import os
import re
import subprocess
import sys
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.replication.anti_entropy import patch_responses
from onevalue.simulation.cluster import Cluster, Settings
from onevalue.simulation.network import LATENCIES, Link
from tests.lab.releases import NO_HISTORY, PREVIOUS, is_importable
from tests.simulation.__main__ import main
from tests.simulation.campaign import campaign, simulate
from tests.simulation.run import Run
from tests.simulation.scenario import FAULTS, draw
from tests.simulation.upgrade import is_old
from tests.support.simulation.campaign_seeds import SEEDS, SMOKE_SEEDS


@pytest.mark.parametrize("seed", [seed for seed in SEEDS if seed not in SMOKE_SEEDS])
def test_no_invariant_is_violated(seed: int) -> None:
    verdict = simulate(seed)
    assert verdict.violation is None, f"python -m tests.simulation --seed {seed}"
    assert verdict.settled_s is not None


@pytest.mark.parametrize(("seed", "is_finished"), [(93, True), (295, False)])
def test_a_rolling_upgrade_loses_nothing(seed: int, *, is_finished: bool) -> None:
    if not is_importable(PREVIOUS):
        pytest.skip(NO_HISTORY)
    run = Run(draw(seed))
    assert run.simulate().violation is None, f"python -m tests.simulation --seed {seed}"
    assert run.cluster.old_generation > 0
    assert any(map(is_old, run.cluster.nodes)) != is_finished


def test_a_campaign_hands_writes_off() -> None:
    run = Run(draw(167))
    assert run.simulate().violation is None
    assert run.handing_clients.news > 0


def test_a_campaign_merges_by_differences() -> None:
    with patch.object(patch_responses, "updated_table", wraps=patch_responses.updated_table) as applied:
        assert Run(draw(44)).simulate().violation is None
    assert applied.call_count > 10


def test_first_writes_after_a_restart_merge_by_key() -> None:
    """A new cluster restarts before its first write, so that its nodes know each other's names but not their tags."""
    cluster = Cluster(0, 2, Link(LATENCIES["lan"]), Settings())
    addresses = [host.address for host in cluster.hosts]
    for host in cluster.hosts:
        cluster.start(host, addresses)
    cluster.clock.run_until(60.0)
    for host in cluster.hosts:
        cluster.crash(host)
    for host in cluster.hosts:  # each writes while the other is down
        writer = cluster.start(host, addresses).parts.writer
        cluster.clock.run_until(cluster.clock.now + 60.0)
        written = writer.write({"fleet": {"switches": {host.name: 1}}})
        cluster.clock.run_until(cluster.clock.now + 1.0)
        assert SynchronousTestCase().successResultOf(written).generation == 1
        cluster.crash(host)
    for host in cluster.hosts:
        cluster.start(host, addresses)
    cluster.clock.run_until(cluster.clock.now + 60.0)
    expected = {"fleet": {"switches": {host.name: 1 for host in cluster.hosts}}}
    assert [node.current.value for node in cluster.nodes] == [expected, expected]


def test_the_seeds_have_all_kinds_of_faults_and_none() -> None:
    scenarios = [draw(seed) for seed in range(200)]
    assert sorted({kind for scenario in scenarios for kind in scenario.faults}) == sorted(FAULTS)
    assert any(scenario.fault_free for scenario in scenarios)
    assert {scenario.profile for scenario in scenarios} == {"lan", "local", "wan"}
    assert {scenario.encrypted for scenario in scenarios} == {scenario.heads for scenario in scenarios} == {True, False}
    assert 30 < sum(scenario.rollouts for scenario in scenarios) < 70
    assert 30 < sum(scenario.old > 0 for scenario in scenarios) < 70
    assert (min(scenario.nodes for scenario in scenarios), max(scenario.nodes for scenario in scenarios)) == (5, 30)


def test_a_seed_is_deterministic_across_processes() -> None:
    """The processes have different string hashes."""
    seen = []
    for hash_seed in ("1", "2"):
        command = [sys.executable, "-m", "tests.simulation", "--seed", "13"]
        done = subprocess.run(
            command, env={**os.environ, "PYTHONHASHSEED": hash_seed}, capture_output=True, text=True, check=True
        )
        seen.append(done.stdout)
    assert seen[0] == seen[1]
    assert re.search(r"^digest [0-9a-f]{8}, \d+ steps, \d+ writes$", seen[0], re.MULTILINE)
    assert "fault: " in seen[0]
    assert " rolls out " in seen[0]
    assert " n00000 " in seen[0]


def test_a_campaign_reports_what_failed_and_how_to_reproduce_it(capsys: pytest.CaptureFixture[str]) -> None:
    out = io.StringIO()
    assert campaign((8, 18), 2, out) == []
    assert out.getvalue().startswith("2 seeds from 8: 0 failed; ")
    assert "2 of 2 seeds, 0 failed, " in capsys.readouterr().err
    assert main(["--seeds", "1", "--first", "8", "--jobs", "1"]) == 0
