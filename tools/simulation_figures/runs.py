"""Simulate each point of a grid with several seeds, one process per run, and store the results as JSON.

This module is independent of the sections and of rendering.
"""

import io
import json
import math
import os
import platform
import resource
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

from onevalue.simulation.command import timed
from onevalue.simulation.network import LATENCIES
from onevalue.simulation.planning import Plan, SimulationResult, reached

LARGE = 3200
"""Clusters of at least this size are simulated one at a time, because memory grows quadratically."""

LAN_LATENCY = LATENCIES["lan"]
HOP_MS = 1000 * LAN_LATENCY.slow_s
"""The 99th percentile of the one-way latency between nodes."""

MIB = 2**20


class Point(NamedTuple):
    """One combination of parameters.

    Attributes:
        kind: the variant, as named by the section.
        lifeguard: whether Lifeguard is fully enabled; otherwise the settings are BARE.
        nodes: the cluster size.
        loss: the fraction of packets dropped.
        stall_s: the longest stall of a node; 0 for none.
        duration_s: in virtual time.
    """

    kind: str
    nodes: int
    loss: float = 0.0
    lifeguard: bool = True
    stall_s: float = 0.0
    duration_s: float = 60.0


Runs = dict[str, float | None]
"""The measurements of one run, by name. None means not observed."""

Results = dict[Point, dict[int, Runs]]
"""Measurements by point and seed."""


@dataclass(frozen=True)
class Section:
    """One section of build/simulation.md.

    Attributes:
        title: shown in progress lines.
        grid: returns the points, each with its number of seeds.
        plan: returns the plan for a point.
        figures: the names of the measurements to keep.
        tables: renders Markdown.
        draw: renders the plot.
        alone: its runs are timed, so they must not run in parallel.
    """

    title: str
    grid: Callable[[], Iterable[tuple[Point, int]]]
    plan: Callable[[Point], Plan]
    figures: Sequence[str]
    tables: Callable[[Results], str]
    draw: Callable[[Results, Path], None]
    alone: bool = False


class Task(NamedTuple):
    """The input of one worker process."""

    point: Point
    plan: Plan
    figures: tuple[str, ...]


def measure(task: Task) -> tuple[Point, int, Runs]:
    """Run one simulation. Called in a fresh process."""
    outcome = timed(task.plan, io.StringIO())
    figures = figures_of(outcome)
    return task.point, task.plan.seed, {name: figures[name] for name in task.figures}


def figures_of(outcome: SimulationResult) -> Runs:
    """Return every measurement that a section may keep. Times are in seconds unless the name ends in _ms."""
    others = outcome.plan.nodes - 1

    def spread_ms(share: float) -> float | None:
        at = reached(outcome.got_at, others, share)
        return None if at is None else round(1000 * at, 4)

    return {
        "p50_ms": spread_ms(0.50),
        "p99_ms": spread_ms(0.99),
        "last_ms": spread_ms(1.0),
        "first_s": _rounded(min(outcome.detected, default=None)),
        "last_s": _rounded(reached(outcome.detected, others, 1.0)),
        "false": outcome.false_failures,
        "false_healthy": outcome.false_failures_healthy,
        "packets": _rounded(outcome.packets / outcome.traffic_s),
        "bytes": round(outcome.bytes / outcome.traffic_s, 1),
        "wall_s": round(outcome.wall_s, 2),
        "cpu_s": round(time.process_time(), 2),
        "steps": outcome.steps,
        "peak_mib": round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / MIB),
    }


def _rounded(number: float | None) -> float | None:
    return None if number is None else round(number, 3)


def run(
    section: Section, points: Iterable[tuple[Point, int]], jobs: int, results: Results, duration_max_s: float = math.inf
) -> Iterator[None]:
    """Run the points that `results` lacks, small clusters first; add each result before it is yielded."""
    tasks = []
    for point, seeds in points:
        plan = section.plan(point)
        short = replace(plan, duration_s=min(plan.duration_s, duration_max_s))
        wanted = [seed for seed in range(1, seeds + 1) if seed not in results.get(point, {})]
        tasks += [Task(point, replace(short, seed=seed), tuple(section.figures)) for seed in wanted]
    tasks.sort(key=lambda task: (task.point.nodes, task.plan.seed))
    began = time.monotonic()
    done = 0
    for large in (False, True):
        share = [task for task in tasks if (task.point.nodes >= LARGE) is large]
        workers = 1 if large or section.alone else jobs
        with get_context("spawn").Pool(workers, maxtasksperchild=1) as pool:
            for point, seed, figures in pool.imap_unordered(measure, share):
                results.setdefault(point, {})[seed] = figures
                done += 1
                progress = f"{section.title}: {done} of {len(tasks)} runs in {time.monotonic() - began:.0f} s; {point}"
                print(progress, file=sys.stderr, flush=True)
                yield


def save(path: Path, section: Section, results: Results) -> None:
    lines = []
    for point, by_seed in sorted(results.items()):
        seeds = sorted(by_seed)
        runs = {name: [by_seed[seed][name] for seed in seeds] for name in section.figures}
        medians = {name: median(samples) for name, samples in runs.items()}
        lines.append(json.dumps({**point._asdict(), "seeds": seeds, "medians": medians, "runs": runs}))
    head = json.dumps({"section": section.title, "machine": machine(), "latency": "lan", "hop_ms": round(HOP_MS, 4)})
    text = head[:-1] + ', "points": [\n' + ",\n".join(lines) + "\n]}\n"
    path.write_text(text.replace('": ', '":').replace(', "', ',"'))


def load(path: Path, section: Section) -> Results:
    results: Results = {}
    for entry in json.loads(path.read_text())["points"]:
        point = Point(**{name: entry[name] for name in Point._fields})
        results[point] = {
            seed: {name: entry["runs"][name][i] for name in section.figures} for i, seed in enumerate(entry["seeds"])
        }
    return results


def machine() -> str:
    model = next(
        (line.split(":")[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines() if "model name" in line),
        platform.machine(),
    )
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    return (
        f"{datetime.now(UTC):%Y-%m-%d}, {os.cpu_count()} cores ({model}), {memory:.0f} GiB, {platform.system()}, "
        f"Python {platform.python_version()}"
    )


def median(numbers: Sequence[float | None]) -> float | None:
    """Return the median, counting unobserved values as infinite."""
    middle = statistics.median_high([math.inf if number is None else number for number in numbers])
    return None if math.isinf(middle) else middle


def worst(numbers: Sequence[float | None]) -> float | None:
    """Return the maximum, or None if any value was not observed."""
    known = [number for number in numbers if number is not None]
    return max(known) if len(known) == len(numbers) else None


def values(results: Results, point: Point, name: str) -> list[float | None]:
    return [figures[name] for figures in results.get(point, {}).values()]


def middles(results: Results, points: Sequence[Point], name: str) -> list[float | None]:
    return [median(values(results, point, name)) if point in results else None for point in points]


def worsts(results: Results, points: Sequence[Point], name: str) -> list[float | None]:
    return [worst(values(results, point, name)) if point in results else None for point in points]


def seeds_of(results: Results, points: Iterable[Point]) -> str:
    """Format the number of seeds of these points, such as "3" or "3 to 10"."""
    counts = sorted({len(results[point]) for point in points if point in results})
    if not counts:
        return "none"
    least, most = counts[0], counts[-1]
    return str(least) if least == most else f"{least} to {most}"
