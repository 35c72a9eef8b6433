"""`make search`: look for bugs with new seeds, for a given time. Each search gets an equal share of that time.

A search repeats short rounds, and finishes the last one. It stops at a finding, and prints the command that repeats it.
"""

import argparse
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from tests.drills.soak.__main__ import MINUTES_MIN, NODES_MIN
from tests.fuzz.targets import NAMES

ROOT = Path(__file__).parents[1]
PYTHON = ".venv/bin/python"
SEED_MAX = 10**9
SOAK_NODES_MAX = 30  # as many as two cores can run

CAMPAIGNS = (
    "tests.simulation --seeds 6",
    "tests.simulation.merging --seeds 100",
    "tests.simulation.delivery --seeds 10 --jobs 2",
    "tests.simulation.kills --seeds 10 --jobs 2",
    "tests.simulation.once --seeds 10 --jobs 2 --rounds 1",
    "tests.simulation.schedules --seeds 10 --jobs 2",
    "tests.simulation.strict --seeds 10 --jobs 2",
    "tests.simulation.tokens --seeds 10 --jobs 2",
    "tests.simulation.undo --seeds 10 --jobs 2",
)

type Round = Callable[[int, float], str]
"""Takes a seed and the seconds that remain, and returns a shell command."""


def seeded_tests(seed: int, _left_s: float) -> str:
    marks = "mark.seeded|seeds import .*given"
    listing = ["git", "grep", "-lE", marks, "--", "tests/*/test_*.py", ":!*/test_seeds.py"]
    file = random.choice(subprocess.check_output(listing, cwd=ROOT, text=True).splitlines())
    return f"SEED={seed} PYTHONHASHSEED={seed} {PYTHON} -m pytest -m seeded {file}"


def simulations(seed: int, _left_s: float) -> str:
    return f"{PYTHON} -m {random.choice(CAMPAIGNS)} --first {seed}"


def rollouts(seed: int, left_s: float) -> str:
    return f"{PYTHON} -m tests.rollouts --seed {seed} --minutes {max(0.1, left_s / 60):.2f}"


def fuzzing(_seed: int, left_s: float) -> str:
    """The log has the command that replays a failing input."""
    return f"{PYTHON} -m tests.fuzz --seconds {max(1, round(left_s / len(NAMES)))}"


def soak(seed: int, left_s: float) -> str:
    """A large cluster takes minutes to start and to settle, so a short soak gets a small one."""
    minutes = max(MINUTES_MIN, left_s / 60)
    nodes = min(SOAK_NODES_MAX, max(NODES_MIN, round(minutes)))
    return f"{PYTHON} -m tests.drills.soak --seed {seed} --nodes {nodes} --minutes {minutes:.2f}"


SEARCHES = {"tests": seeded_tests, "simulations": simulations, "rollouts": rollouts, "fuzzing": fuzzing, "soak": soak}


def search(name: str, next_round: Round, duration_s: float, logs: Path) -> bool:
    """Run at least one round. Return whether all have passed."""
    logs.mkdir(parents=True, exist_ok=True)
    environ = {**os.environ, "CI": "true"}  # so that a missing program fails a test instead of skipping it
    ends_s = time.monotonic() + duration_s
    while True:
        seed = random.randrange(SEED_MAX)
        command = next_round(seed, ends_s - time.monotonic())
        log = logs / f"{name}-{seed}.log"
        print(command, flush=True)
        with log.open("wb") as output:
            status = subprocess.call(command, shell=True, cwd=ROOT, env=environ, stdout=output, stderr=output)
        if status:
            print(f"FAILED, see {log}", flush=True)
            return False
        log.unlink()
        if time.monotonic() >= ends_s:
            return True


def main() -> None:
    parser = argparse.ArgumentParser(prog="make search", description=__doc__)
    parser.add_argument("searches", nargs="*", choices=SEARCHES, help="run only these searches")
    parser.add_argument("--minutes", type=float, required=True, help="for all searches together")
    options = parser.parse_args()
    names = options.searches or list(SEARCHES)
    share_s = 60 * options.minutes / len(names)
    failed = [name for name in names if not search(name, SEARCHES[name], share_s, ROOT / "build/search")]
    if failed:
        sys.exit(f"These searches have failed: {', '.join(failed)}. Fix each bug, and add its seed to a test.")
    print("Nothing found.")


if __name__ == "__main__":
    main()
