"""Run scenarios concurrently, and print the table of results."""

import argparse
import shlex
import shutil
import sys
import tempfile
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import islice
from pathlib import Path

from tests.conformance.audit import Audit
from tests.conformance.count_steps import AllCounted, LetMembersShare
from tests.conformance.programs import PROGRAMS, PROVIDERS, command_of, version_of
from tests.conformance.scenarios import SCENARIOS
from tests.conformance.steps import Idle, Write
from tests.conformance.world import COUNT, World
from tests.lab.network import why_not

TITLES = {
    "watch": "`watch()`",
    "twisted": "Twisted",
    "exec": "`watch --exec`",
    "openfeature": "`Provider`",
    "typescript": "`OneValueProvider`",
    "python": "Python",
    "node": "Node.js",
    "go": "Go",
    "java": "Java",
    COUNT: "`status`",
}
SAMPLES_SHOWN_MAX = 3
HEAVY_JOBS_MAX = 2  # one for each core
STARTING = threading.Semaphore(2)
"""Starting a world takes most of a scenario's CPU time. The rest is mostly waiting."""


def run(scenario, programs):
    """Return the finished world. Keep its logs if anything went wrong."""
    programs = [name for name in programs if name in scenario.programs]
    directory = Path(tempfile.mkdtemp(prefix="conformance-"))
    with ExitStack() as cleanup:
        world = World(directory, cleanup, programs, is_secured=scenario.is_secured)
        try:
            with STARTING:
                world.start(scenario.balancer, scenario.older_release, scenario.client_release)
            if scenario.is_audited:
                run_audited(scenario, world)
            else:
                run_steps(scenario.steps, world)
        except Exception:  # noqa: BLE001  # the other scenarios continue
            traceback.print_exc()
            for name in columns_of(scenario, world):
                world.problems[name].append("the scenario did not finish")
    if problems := problems_of(scenario, world):
        print(*problems, sep="\n", flush=True)
    else:
        print(f"ok {scenario.name}", flush=True)
        shutil.rmtree(directory)
    return world


def problems_of(scenario, world):
    """Return the lines that say what went wrong; none if the scenario passed."""
    problems = [f"  {name}: {problem}" for name in columns_of(scenario, world) for problem in world.problems[name]]
    if not problems:
        return []
    return [f"FAILED {scenario.name} (logs in {world.directory})", *problems]


def run_steps(steps, world):
    for step in steps:
        step.run(world)


def run_audited(scenario, world):
    """Run the steps, and check what `status` says meanwhile and afterwards."""
    run_steps((AllCounted(), LetMembersShare()), world)
    audit = Audit(world)
    try:
        for step in (*scenario.steps, scenario.final_count):
            step.run(world)
            if isinstance(step, Write):
                audit.sample_now()
    finally:
        audit.stop()
    assert audit.samples, "no member responded to the audit"
    world.problems[COUNT] += islice(audit.false_claims(), SAMPLES_SHOWN_MAX)
    if scenario.row != "failure":
        world.problems[COUNT] += islice(audit.false_alarms(), SAMPLES_SHOWN_MAX)


def columns_of(scenario, world):
    return [*world.program_names, COUNT] if scenario.is_audited else world.program_names


def cell(scenario, world, program):
    if program not in columns_of(scenario, world):
        return ""
    if world.problems[program]:
        return "FAILED"
    if program in scenario.goes_back:
        return "goes back"
    if program not in world.seconds:
        return "yes"
    seconds = world.seconds[program]
    return f"{seconds:.1f}" if seconds < 10 else f"{seconds:.0f}"


def print_table(worlds, programs):
    titles = [f"{TITLES[name]} {version_of(name)}" if name in PROVIDERS else TITLES[name] for name in programs]
    print(f"\n| Scenario | {' | '.join(titles)} |")
    print("|---" * (1 + len(programs)) + "|")
    for scenario, world in worlds:
        print(f"| {scenario.name} | {' | '.join(cell(scenario, world, name) for name in programs)} |")


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python -m tests.conformance", description=__doc__)
    parser.add_argument("words", nargs="*", help="run only scenarios with one of these in their name or row")
    parser.add_argument("--programs", type=lambda text: text.split(","), default=PROGRAMS, help=",".join(PROGRAMS))
    parser.add_argument("--jobs", type=int, default=10, help="scenarios at once (default: 10)")
    parser.add_argument("--build", action="store_true", help="only build the drivers, and print their commands")
    arguments = parser.parse_args()
    if unknown := set(arguments.programs) - set(PROGRAMS):
        parser.error(f"unknown programs: {', '.join(sorted(unknown))}")
    return arguments


def idle_s(scenario):
    return sum(step.seconds for step in scenario.steps if isinstance(step, Idle))


def step_count(scenario):
    return len(scenario.steps)


def run_together(scenarios, programs, jobs):
    with ThreadPoolExecutor(jobs) as pool:
        running = {scenario.name: pool.submit(run, scenario, programs) for scenario in scenarios}
    return {name: future.result() for name, future in running.items()}


def run_all(scenarios, arguments):
    """Return each scenario with its finished world. The longest start first."""
    light = sorted((scenario for scenario in scenarios if not scenario.is_heavy), key=idle_s, reverse=True)
    heavy = sorted((scenario for scenario in scenarios if scenario.is_heavy), key=step_count, reverse=True)
    worlds = run_together(light, arguments.programs, arguments.jobs)
    worlds |= run_together(heavy, arguments.programs, min(arguments.jobs, HEAVY_JOBS_MAX))
    return [(scenario, worlds[scenario.name]) for scenario in scenarios]


def main():
    arguments = parse_arguments()
    programs = arguments.programs
    with ThreadPoolExecutor() as pool:
        commands = list(pool.map(command_of, programs))
    if arguments.build:
        print(*map(shlex.join, commands), sep="\n")
        return 0
    if reason := why_not():
        sys.exit(f"cannot run the conformance suite: {reason}")
    words = arguments.words or [""]
    chosen = [scenario for scenario in SCENARIOS if any(word in f"{scenario.row} {scenario.name}" for word in words)]
    chosen = [scenario for scenario in chosen if set(programs) & set(scenario.programs)]
    if not chosen:
        sys.exit(f"no scenario matches {' or '.join(words)}")

    began = time.monotonic()
    worlds = run_all(chosen, arguments)
    print_table(worlds, [*programs, COUNT])
    for scenario, world in worlds:
        for line in problems_of(scenario, world):  # again, so that the end of a long log has the reasons
            print(line)
    passes = [not world.problems[name] for scenario, world in worlds for name in columns_of(scenario, world)]
    print(f"\nfinished in {time.monotonic() - began:.0f} s")
    print(f"conformance: {passes.count(True)} passed, {passes.count(False)} failed")
    return int(not all(passes))


if __name__ == "__main__":
    sys.exit(main())
