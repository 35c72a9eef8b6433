"""The failure drills of docs/internals/testing.md.

Each runs three nodes under continuous reads and writes, and checks the invariants of tests/drills/invariants.py:
convergence, durability of acknowledged writes, monotonic reads and availability. Test names state what each adds.
"""

import os
import shutil
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from tests.drills.catalogue import DRILLS, run
from tests.drills.exercise import QUICK
from tests.lab import network
from tests.lab.nodes import NodeProcess
from tests.support.skips import skip_if_missing

ROOT = Path(__file__).parents[3]
ENDS_WITHIN_S = 30.0
SOAK = (
    sys.executable,
    "-m",
    "tests.drills.soak",
    "--nodes",
    "4",
    "--minutes",
    "0.3",
    "--seed",
    "1",
)


def broken_by(name: str) -> list[str]:
    """Return the drill's violations. Skip if it cannot run here, or fail in CI."""
    [drill] = [each for each in DRILLS if each.name == name]
    skip_if_missing(drill.why_not())
    return run(drill, QUICK, print)


def test_a_killed_node_recovers_all_acknowledged_writes_from_its_disk() -> None:
    assert broken_by("kill") == []


def test_a_stalled_node_catches_up_and_accuses_no_member() -> None:
    assert broken_by("stop") == []


def test_a_node_with_a_full_disk_recovers_when_there_is_space() -> None:
    assert broken_by("full") == []


@pytest.mark.alone  # a test that copies the mounts of this machine would keep the broken disk mounted
def test_a_node_whose_disk_turned_readonly_keeps_what_it_had_acknowledged() -> None:
    assert broken_by("readonly") == []


def test_a_jump_of_the_wall_clock_changes_only_the_time_of_writes() -> None:
    assert broken_by("clock") == []


def test_a_node_whose_port_is_taken_never_joins() -> None:
    assert broken_by("port") == []


def test_after_a_partition_the_later_write_wins() -> None:
    assert broken_by("partition") == []


def test_status_names_the_program_that_a_power_loss_keeps_from_a_kill_switch() -> None:
    assert broken_by("power") == []


def test_acknowledged_writes_survive_a_power_cut_of_all_nodes() -> None:
    assert broken_by("blackout") == []


def test_the_power_cut_exposes_a_journal_that_does_not_sync(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for package in ("onevalue", "twisted"):
        shutil.copytree(ROOT / package, tmp_path / package)
    source = tmp_path / "onevalue/store/journal/sqlite/database.py"
    source.write_text(source.read_text().replace("synchronous=FULL", "synchronous=NORMAL"))
    monkeypatch.setattr(
        "tests.drills.exercise.NodeProcess", partial(NodeProcess, environ={"PYTHONPATH": str(tmp_path)})
    )
    assert any("which is not on its disk" in fault for fault in broken_by("blackout"))


def test_a_node_whose_data_directory_was_removed_acknowledges_nothing() -> None:
    assert broken_by("folder") == []


def test_programs_keep_running_while_a_destroyed_cluster_is_restored() -> None:
    assert broken_by("restore") == []


def test_a_staged_value_that_crashes_its_readers_stays_on_the_canary() -> None:
    assert broken_by("canary") == []


def test_the_audit_files_have_every_acknowledged_write_despite_rotations_and_kills() -> None:
    assert broken_by("audit") == []


def test_an_interrupted_drill_leaves_nothing_behind(tmp_path: Path) -> None:
    environ = {**os.environ, "TMPDIR": str(tmp_path)}
    command = [sys.executable, "-u", "-m", "tests.drills", "--quick", "stop"]
    with subprocess.Popen(command, cwd=ROOT, env=environ, stdout=subprocess.PIPE, text=True) as program:
        assert program.stdout is not None
        for line in program.stdout:
            if "SIGSTOP)" in line and line.startswith("  do"):
                break
        assert processes_of(tmp_path)
        program.send_signal(signal.SIGINT)
        rest = program.stdout.read()
        assert program.wait(ENDS_WITHIN_S) == 130, rest
    assert "nothing is mounted any more" in rest
    assert list(tmp_path.iterdir()) == []
    assert processes_of(tmp_path) == []


def test_a_short_soak_passes_its_checks_and_leaves_only_its_logs(tmp_path: Path) -> None:
    skip_if_missing(network.why_not())
    environ = {**os.environ, "TMPDIR": str(tmp_path)}
    done = subprocess.run(SOAK, cwd=ROOT, env=environ, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "| partitions | 1 |" in done.stdout
    assert "| kills | 0 |" not in done.stdout
    assert "of another node's | 0 |" not in done.stdout
    assert "| programs in Node.js | 2 |" in done.stdout
    assert "| polls of tabs: flags | 0 |" not in done.stdout
    assert "| spread: p99, ms |" in done.stdout
    assert {path.suffix for path in tmp_path.glob("*/*")} == {".log", ".txt"}
    assert processes_of(tmp_path) == []


def processes_of(directory: Path) -> list[str]:
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            text = path.read_bytes().replace(b"\0", b" ").decode(errors="replace")
        except OSError:  # it has ended
            continue
        if str(directory) in text:
            found.append(text)
    return found
