"""The list of drills, their requirements, and how to run one."""

import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.drills.exercise import Exercise, Pace
from tests.drills.report import Report
from tests.drills.scenes.audit import audit
from tests.drills.scenes.blackout import blackout
from tests.drills.scenes.canary import canary
from tests.drills.scenes.clock import clock, clock_skip_reason
from tests.drills.scenes.crash import crash
from tests.drills.scenes.folder import folder
from tests.drills.scenes.full import full
from tests.drills.scenes.partition import partition
from tests.drills.scenes.ports import ports
from tests.drills.scenes.power import power
from tests.drills.scenes.readonly import readonly
from tests.drills.scenes.restore import restore
from tests.drills.scenes.stop import stop
from tests.lab import disks, network
from tests.lab.errors import LabError

LOG_SHOWN = 15
"""The number of log lines shown per node when a check fails."""


def _nothing() -> str | None:
    return None


@dataclass(frozen=True, slots=True)
class Drill:
    """One drill.

    Attributes:
        name: its name on the command line.
        title: a one-line description.
        scene: the function that performs it.
        why_not: returns why it cannot run on this machine, or None.
    """

    name: str
    title: str
    scene: Callable[[Exercise], None]
    why_not: Callable[[], str | None] = _nothing


DRILLS = (
    Drill("kill", "a node is killed (kill -9) during writes, then restarted", crash),
    Drill("stop", "a node stalls (SIGSTOP)", stop),
    Drill("full", "a node's disk fills up, then space is freed", full, disks.small_disk_skip_reason),
    Drill("readonly", "a node's disk becomes read-only, then is repaired", readonly, disks.failing_disk_skip_reason),
    Drill("clock", "a node's clock jumps forward and back by hours", clock, clock_skip_reason),
    Drill("port", "a node starts while its port is in use", ports),
    Drill("partition", "the network is partitioned, then heals", partition, network.why_not),
    Drill("power", "a member loses power during a kill switch", power, network.why_not),
    Drill("blackout", "all nodes lose power, and all unsynced data", blackout, disks.failing_disk_skip_reason),
    Drill("folder", "a running node's data directory is removed", folder),
    Drill("restore", "every disk of a secured cluster is lost, then a backup is restored", restore),
    Drill("canary", "a staged value crashes its readers", canary),
    Drill("audit", "a node's audit file is rotated, and the node is killed, during writes", audit),
)


def run(drill: Drill, pace: Pace, emit: Callable[[str], None]) -> list[str]:
    """Run the drill on its own cluster, clean up, and return the violations."""
    with tempfile.TemporaryDirectory(prefix="onevalue-drill-") as place:
        report = Report(emit, Path(place))
        exercise = Exercise(Path(place), report, pace)
        try:
            with exercise:
                drill.scene(exercise)
        except LabError as error:
            report.fault(str(error))
        if report.faults:
            for node in exercise.nodes:
                emit(f"  --- last log lines of {node.name}\n" + "\n".join(node.lines(all_runs=True)[-LOG_SHOWN:]))
        return report.faults
