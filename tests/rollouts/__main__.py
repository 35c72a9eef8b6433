"""Run rollout scenarios concurrently, and print how each has ended."""

import argparse
import shutil
import sys
import tempfile
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests import samples
from tests.lab.network import why_not
from tests.rollouts.combinations import sample
from tests.rollouts.compatibility import COMPATIBILITY
from tests.rollouts.endings import Promoted
from tests.rollouts.histories import HISTORIES
from tests.rollouts.ramps import variants_of
from tests.rollouts.steps import Idle
from tests.rollouts.world import World

TIMELINE_SHOWN_MAX = 60
STARTING = threading.Lock()
"""Starting a world takes most of a scenario's CPU time. Two at once would slow down the programs being judged."""


def play(world):
    """Return the summary of a right ending, or raise an exception."""
    try:
        with STARTING:
            world.start()
        world.run_steps(world.scenario.before)
        return world.roll_out()
    finally:
        world.stop()


def run(scenario):
    """Return what went wrong, or None. Keep the logs of a failure."""
    directory = Path(tempfile.mkdtemp(prefix="rollouts-"))
    with ExitStack() as cleanup:
        world = World(scenario, directory, cleanup)
        try:
            summary = play(world)
        except Exception as error:  # noqa: BLE001  # the other scenarios continue
            reason = error if isinstance(error, AssertionError) else traceback.format_exc()
            failure = f"FAILED {scenario.name}: {reason} (logs in {directory})"
            print("\n".join([failure, *world.timeline[-TIMELINE_SHOWN_MAX:]]), flush=True)
            return failure
    print(f"ok {scenario.name}: {summary}", flush=True)
    shutil.rmtree(directory)
    return None


def estimated_s(scenario):
    idle_s = sum(step.seconds for step in scenario.before if isinstance(step, Idle))
    if isinstance(scenario.ending, Promoted):
        return idle_s + 3 * scenario.every_s
    return idle_s + scenario.ending.within_s


def run_all(scenarios, jobs):
    """Return the failures."""
    concurrent = [scenario for scenario in scenarios if not scenario.is_alone]
    with ThreadPoolExecutor(jobs) as pool:
        results = list(pool.map(run, sorted(concurrent, key=estimated_s, reverse=True)))
    results += [run(scenario) for scenario in scenarios if scenario.is_alone]
    return list(filter(None, results))


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python -m tests.rollouts", description=__doc__)
    parser.add_argument("words", nargs="*", help="run only scenarios with one of these in their name")
    parser.add_argument("--quick", action="store_true", help="run only CI's sample")
    parser.add_argument("--seed", type=int, default=0, help="chooses the random combinations (default: 0)")
    parser.add_argument("--jobs", type=int, default=8, help="scenarios at once (default: 8)")
    return parser.parse_args()


def main():
    arguments = parse_arguments()
    if reason := why_not():
        sys.exit(f"cannot run the rollout suite: {reason}")
    words = arguments.words or [""]
    scenarios = []
    for scenario in (*HISTORIES, *COMPATIBILITY, *sample(arguments.seed)):
        scenarios += variants_of(scenario)
    if arguments.quick:
        scenarios = samples.sample_of(scenarios, samples.ROLLOUTS)
    chosen = [scenario for scenario in scenarios if any(word in scenario.name for word in words)]
    if not chosen:
        sys.exit(f"no scenario matches {' or '.join(words)}")
    for scenario in chosen:
        scenario.application.command()  # builds a provider's driver

    began = time.monotonic()
    failures = run_all(chosen, arguments.jobs)
    print("", *failures, sep="\n")  # again, so that the end of a long log has the reasons
    print(f"finished in {time.monotonic() - began:.0f} s")
    print(f"rollouts: {len(chosen) - len(failures)} passed, {len(failures)} failed")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
