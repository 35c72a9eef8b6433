"""Tests of `onevalue simulate`."""

import io
import json
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli import main as cli
from onevalue.simulation import command
from onevalue.simulation.command import NODES_MAX
from onevalue.simulation.network import LATENCIES
from onevalue.simulation.planning import Plan, SimulationResult, reached, simulate
from tests.support.golden import check_wording

KEYS = [
    *("nodes", "loss", "seed", "virtual_s", "wall_s", "spread_s", "detect_s", "false_failures"),
    *("bytes_per_node_s", "packets_per_node_s"),
]


def run(*arguments: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    with patch.object(sys, "stdout", out), patch.object(sys, "stderr", err), patch.object(command, "quiet"):
        try:
            status = cli.main(["simulate", *arguments])
        except SystemExit as usage:
            status = int(usage.code or 0)
    return status, out.getvalue(), err.getvalue()


def figures(*arguments: str) -> dict[str, object]:
    status, out, _ = run("--json", *arguments)
    assert (status, out.count("\n"), out[-1]) == (0, 1, "\n")
    found: dict[str, object] = json.loads(out)
    assert list(found) == KEYS
    wall_s = found.pop("wall_s")
    assert isinstance(wall_s, float)
    assert wall_s > 0
    return found


@pytest.mark.slow
class JsonTests(SynchronousTestCase):
    def test_it_measures_a_write_and_a_crash(self) -> None:
        found = figures("--nodes", "8", "--duration", "40")
        replicator, detect = found["spread_s"], found["detect_s"]
        assert isinstance(replicator, dict)
        assert isinstance(detect, dict)
        assert 0 < replicator["p50"] <= replicator["p99"] == replicator["last"] < 5 * LATENCIES["lan"].slow_s
        assert 3 < detect["first"] <= detect["last"] < 15
        assert (found["nodes"], found["loss"], found["seed"], found["virtual_s"]) == (8, 0.0, 1, 40.0)
        assert found["false_failures"] == 0
        packets, size = found["packets_per_node_s"], found["bytes_per_node_s"]
        assert isinstance(packets, float)
        assert isinstance(size, float)
        assert 1 < packets < 5
        assert 100 < size < 1500

    def test_runs_are_deterministic(self) -> None:
        first = figures("--nodes", "5", "--loss", "0.2", "--seed", "7", "--duration", "20")
        assert figures("--nodes", "5", "--loss", "0.2", "--seed", "7", "--duration", "20") == first
        assert figures("--nodes", "5", "--loss", "0.2", "--seed", "8", "--duration", "20") != first

    def test_unobserved_figures_are_null(self) -> None:
        alone = figures("--nodes", "1", "--duration", "5")
        nothing = {"p50": None, "p99": None, "last": None}
        assert (alone["spread_s"], alone["detect_s"]) == (nothing, {"first": None, "last": None})
        assert figures("--nodes", "3", "--duration", "4")["detect_s"] == {"first": None, "last": None}

    @pytest.mark.slow
    def test_a_cold_cluster_converges(self) -> None:
        for latency in ("lan", "wan"):
            replicator = figures("--nodes", "6", "--cold", "--latency", latency, "--duration", "60")["spread_s"]
            assert isinstance(replicator, dict)
            assert replicator["last"] is not None


@pytest.mark.slow
class TerminalTests(SynchronousTestCase):
    def test_the_table_has_the_same_figures(self) -> None:
        status, out, _ = run("--nodes", "8", "--duration", "40")
        assert status == 0
        assert out.startswith("cluster ")
        assert "8 nodes, lan, 0% loss, all known at the start, seed 1" in out
        for word in ("99% of them", "the last", "running nodes called failed", "packets and", "bytes a second"):
            assert word in out
        assert "not observed" not in out
        assert "not observed" in run("--nodes", "1", "--duration", "1")[1]

    def test_progress_goes_to_standard_error(self) -> None:
        with patch.object(command, "PROGRESS_S", 0.0):
            _, out, err = run("--nodes", "4", "--duration", "6", "--json")
        assert "simulated 3 of 6 s" in err
        assert "simulated" not in out

    def test_invalid_options_are_usage_errors(self) -> None:
        wrong: Sequence[tuple[str, str]] = [
            ("--nodes", "0"),
            ("--nodes", str(NODES_MAX + 1)),
            ("--nodes", "x"),
            ("--loss", "1"),
            ("--loss", "-0.1"),
            ("--loss", "nan"),
            ("--duration", "0"),
            ("--duration", "inf"),
            ("--latency", "moon"),
            ("--document", "0"),
            ("--document", "2000000"),
        ]
        for option, value in wrong:
            status, out, err = run(option, value)
            assert (status, out) == (2, ""), (option, value)
            assert option in err

    def test_a_run_that_exceeds_memory_is_refused(self) -> None:
        with patch.object(command, "memory_bytes", lambda: 16_000_000_000):
            status, out, err = run("--nodes", "10000")
        assert (status, out) == (2, "")
        assert err == "onevalue: 10000 nodes need 75 GB of memory, and this machine has 16: use fewer --nodes\n"
        assert command.memory_bytes() > 100_000_000

    def test_the_plot_is_written(self) -> None:
        with TemporaryDirectory() as directory:
            path = Path(directory) / "picture.png"
            assert run("--nodes", "4", "--duration", "12", "--plot", str(path))[0] == 0
            assert path.read_bytes().startswith(b"\x89PNG")
            status, _, err = run("--nodes", "2", "--duration", "1", "--plot", str(Path(directory) / "none" / "p.png"))
            assert status == 1
            assert "p.png" in err
            check_wording(err, directory)
        with patch.dict(sys.modules, {"onevalue.simulation.plots": None}):
            status, out, err = run("--nodes", "2", "--plot", "p.png")
        assert (status, out) == (2, "")
        assert "onevalue[plot]" in err

    def test_help(self) -> None:
        assert "--loss" in run("--help")[1]


class DocumentTests(SynchronousTestCase):
    def test_table(self) -> None:
        status, out, _ = run("--nodes", "4", "--document", "2000")
        assert (status, out.count(" ms\n"), "ratio" in out) == (0, 2, True)
        assert run("--document", "2000", "--cold")[0] == 2

    @pytest.mark.slow
    def test_one_key_of_55_kb_spreads_like_a_tiny_value(self) -> None:
        """On 20 WAN nodes it takes at most 1.5 times as long."""
        self.check_spread(20)

    @pytest.mark.slow
    def test_one_key_of_55_kb_spreads_like_a_tiny_value_on_200_nodes(self) -> None:
        """Fetching the document would take 7 times as long."""
        self.check_spread(200)

    def check_spread(self, nodes: int) -> None:
        found = json.loads(run("--nodes", str(nodes), "--latency", "wan", "--document", "55000", "--json")[1])
        assert 54_500 < found["document_bytes"] <= 55_000
        assert 0 < found["key_s"] <= 1.5 * found["tiny_s"]


@pytest.mark.slow
class PlanTests(SynchronousTestCase):
    def test_quantiles(self) -> None:
        times = [0.3, 0.1, 0.2, 0.4]
        assert [reached(times, 4, share) for share in (0.5, 0.75, 0.99, 1.0)] == [0.2, 0.3, 0.4, 0.4]
        assert reached(times, 5, 1.0) is None
        assert reached([], 0, 1.0) is None

    def test_plain_gossip_takes_some_intervals(self) -> None:
        outcome = simulate(Plan(nodes=20, duration_s=18, plain=True, crash=False))
        last = reached(outcome.got_at, 19, 1.0)
        assert last is not None
        assert 0.2 < last < 3.0

    @pytest.mark.slow
    def test_a_killed_process_is_detected_sooner_than_a_dead_host(self) -> None:
        """Notice refused connections, which a dead host does not send."""

        def median(*, power: bool) -> float:
            runs = [simulate(Plan(nodes=8, duration_s=30, seed=seed, power=power)) for seed in range(1, 4)]
            return sorted(min(each.detected) for each in runs)[1]

        assert median(power=False) + 1 < median(power=True)

    @pytest.mark.slow
    def test_stalled_nodes_are_declared_failed(self) -> None:
        outcome = simulate(Plan(nodes=10, duration_s=120, crash=False, stalling=0.2, stall_s=40))
        assert 0 < outcome.false_failures < 10

    def test_traffic_counts_only_running_nodes(self) -> None:
        outcome = simulate(Plan(nodes=5, duration_s=40))
        assert len(outcome.traffic) == 40
        assert min(outcome.traffic[10:]) > 50
        assert outcome.traffic_s == 19 * 5 + 21 * 4  # it dies at the end of the 20th

    def test_background_writes_are_made(self) -> None:
        idle = SimulationResult.to_json(simulate(Plan(nodes=5, duration_s=20, crash=False)))
        busy = SimulationResult.to_json(simulate(Plan(nodes=5, duration_s=20, crash=False, writes_per_s=2.0)))
        assert isinstance(idle["packets_per_node_s"], float)
        assert isinstance(busy["packets_per_node_s"], float)
        assert busy["packets_per_node_s"] > idle["packets_per_node_s"] + 1
