"""`make deadlines`: check the upper bounds on wall time, which hold only on an idle machine.

The scenarios are the end-to-end tests with the marker `timed`. They check what happens, and record how long it took.
This benchmark runs them one at a time, and fails if a time reaches its bound or was never recorded.
"""

import os
import subprocess
import sys
import tempfile
from enum import Enum
from pathlib import Path

from tools.bench.tables import table

ROOT = Path(__file__).parents[2]
FILE_VARIABLE = "RECORDED_TIMES_FILE"


class Deadline(Enum):
    SWITCH = "a switch reaches every kind of program", 1.0
    SCHEDULED_STEP = "a scheduled step reaches programs, with one node of three dead", 2.0
    ROLLBACK = "a failed stage is rolled back, among 12 nodes", 1.0
    AUDIT = "`audit` lists 1,000 writes, best of 3", 1.0
    IMPORT = "`import` converts 5,000 flags", 10.0
    PAGE = "the page shows 2,000 keys, best of 6", 1.0
    STOP = "a node stops while a peer hangs", 17.0  # leaving takes 7 s; the rest is for the ports and the journal
    PACKET_FLOOD = "a read during a flood of packets", 2.0
    REQUEST_FLOOD_MEDIAN = "/healthz during a flood of requests, median", 0.5
    REQUEST_FLOOD_WORST = "/healthz during a flood of requests, worst", 2.0
    STALL = "a stall by one peer's input, scaled to the reference machine", 0.1
    CHECK_DURING_REPORT = "a check while a report waits for a frozen node, worst", 0.1
    EXIT_BESIDE_FROZEN_NODE = "scripts exit beside a frozen node", 1.6  # a last report gets 1 s; Python needs the rest
    EXIT_IN_OUTAGE = "scripts exit in an outage", 0.9  # none may wait for its last report

    def __init__(self, description: str, bound_s: float) -> None:
        self.description = description
        self.bound_s = bound_s

    def record(self, took_s: float) -> None:
        """Pass a time to the benchmark, if that runs this test."""
        if path := os.environ.get(FILE_VARIABLE):
            with Path(path).open("a", encoding="ascii") as file:
                print(self.name, took_s, file=file)


def worst_times_s(records: Path) -> dict[Deadline, float]:
    worst_s: dict[Deadline, float] = {}
    for line in records.read_text(encoding="ascii").splitlines():
        name, took_s = line.split()
        deadline = Deadline[name]
        worst_s[deadline] = max(float(took_s), worst_s.get(deadline, 0.0))
    return worst_s


def unmet(worst_s: dict[Deadline, float]) -> list[Deadline]:
    return [deadline for deadline in Deadline if deadline not in worst_s or worst_s[deadline] >= deadline.bound_s]


def main() -> None:
    command = [sys.executable, "-m", "pytest", "-m", "timed", "tests/e2e", *sys.argv[1:]]
    with tempfile.NamedTemporaryFile() as records:
        tests = subprocess.run(command, cwd=ROOT, env={**os.environ, FILE_VARIABLE: records.name}, check=False)
        worst_s = worst_times_s(Path(records.name))
    rows = [(deadline.description, worst_s.get(deadline), deadline.bound_s) for deadline in Deadline]
    print(table(("Deadline", "Measured, s", "Bound, s"), rows))
    if failed := unmet(worst_s):
        sys.exit("\n".join(f"too slow, or not measured: {deadline.description}" for deadline in failed))
    sys.exit(tests.returncode)


if __name__ == "__main__":
    main()
