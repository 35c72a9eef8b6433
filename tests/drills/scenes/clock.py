"""The wall clock of a running node jumps forward and back by hours (libfaketime)."""

import time
from pathlib import Path

from tests.drills.exercise import Exercise
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until

JUMPS_H = (6, -6, 0)
TOLERANCE_S = 120.0
LIBRARIES = ("lib*/faketime/libfaketimeMT.so.1", "lib/*/faketime/libfaketimeMT.so.1")


def library() -> Path | None:
    return next((path for pattern in LIBRARIES for path in sorted(Path("/usr").glob(pattern))), None)


def clock_skip_reason() -> str | None:
    return None if library() else "libfaketime is missing (Debian's package libfaketime)"


def faked_clock(offset: str = "") -> dict[str, str]:
    """Return the environment of a process whose wall clock is wrong by `offset`, such as "+2h"."""
    return {
        "LD_PRELOAD": str(library()),
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",  # no system sets that one back
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # with it Python's threads spin, and hardly anything else runs
        **({"FAKETIME": offset} if offset else {}),
    }


def clock(exercise: Exercise) -> None:
    """Membership, writes and their order are unaffected. Each write records its host's wall time."""
    report = exercise.report
    nodes = exercise.new_nodes()
    one, two, _ = nodes
    offset = exercise.directory / "offset"
    _set(offset, 0)
    one.environ = {**faked_clock(), "FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_NO_CACHE": "1"}
    exercise.open(nodes)
    report.done("clients write continuously through n1 and n2")
    exercise.write_through(one, two)
    exercise.work()
    for hours in JUMPS_H:
        report.done(f"the clock of n1 is set to {f'{abs(hours)} h ' if hours else ''}{_word(hours)}")
        _set(offset, hours * 3600)
        exercise.work()
        ahead_s = _written_ahead_s(one)
        report.seen(
            "n1, `time` of a write", f"{round(ahead_s / 3600, 2) + 0.0:+.2f} h from the true time"
        )  # + 0.0: no -0.00
        report.require(abs(ahead_s - hours * 3600) < TOLERANCE_S, f"`time` of a write at n1 is {ahead_s:.0f} s ahead")
    exercise.all_alive()
    report.seen("all, /v1/members", "all alive")
    wrong = exercise.failed_lines()
    report.require(not wrong, f"a node was declared failed: {wrong}")
    exercise.verify()


def _set(offset: Path, seconds: int) -> None:
    new = offset.with_suffix(".new")
    new.write_text(f"{seconds:+d}\n")
    new.rename(offset)


def _word(hours: int) -> str:
    return "fast" if hours > 0 else "slow" if hours < 0 else "the right time"


def _written_ahead_s(node: NodeProcess) -> float:
    """Return how many seconds the timestamp of a write through this node is ahead of our clock."""
    times: list[float] = []

    def written() -> bool:
        response = node.request("PUT", "/v1/value", 1)
        if response.status == 200:
            times.append(float(response.json()["time"]))
        return bool(times)

    until(written, 10.0, f"{node.name} takes a write")
    return times[-1] - time.time()
