"""Play the scenes, and compare the results with their targets."""

import statistics
import sys
from collections.abc import Collection
from contextlib import ExitStack
from math import ceil
from pathlib import Path
from typing import NamedTuple

from tools.bench.day.company import ADMIN, FLAG_COUNT, Company
from tools.bench.day.costs import COSTS, write_cpu_ms
from tools.bench.day.scenes import QUIET, SCENES, Scene
from tools.bench.day.switches import Switch
from tools.bench.tables import Ratio, ratio_table, table

SWITCH_RATIO_MAX = 4
WORST_SWITCH_RATIO_MAX = 8
STALL_RATIOS_MAX = {"merges": ("in merges", 3), "rollout": ("in a rollout", 5)}
HEADER = ("A switch during", "Median, ms", "95th percentile, ms", "Worst, ms", "Longest stall, CPU ms")


class Timings(NamedTuple):
    median_ms: float
    p95_ms: float
    worst_ms: float
    stall_ms: float


def day(directory: Path, *, quick: bool, scenes: Collection[str] = tuple(SCENES)) -> str:
    """A kill switch among 5,000 flags, beside browsers, writers, rollouts, backups and more."""
    rounds = 2 if quick else 5
    timings: dict[str, Timings] = {}
    costs: list[Ratio] = []
    with ExitStack() as stack:
        company = Company(stack, directory / "company")
        company.create_flags(FLAG_COUNT, batch_size=25 if quick else 1)
        switch = Switch(stack, company)
        company.command(0, ADMIN, "status", "--check")
        write_ms = write_cpu_ms(company, rounds)
        for name, scene in SCENES.items():
            if name != QUIET and name not in scenes:
                continue
            timings[name] = _play(company, switch, scene, 10 if quick else 40)
            print(f"{name}: {timings[name].p95_ms:.0f} ms", file=sys.stderr, flush=True)
            if name in COSTS:
                costs.append(COSTS[name](company, rounds))
    rows = [(SCENES[name].label, *figures) for name, figures in timings.items()]
    return table(HEADER, rows) + "\n\n" + ratio_table("The day's targets", [*_ratios(timings, write_ms), *costs])


def _play(company: Company, switch: Switch, scene: Scene, count_min: int) -> Timings:
    times_ms: list[float] = []
    company.take_longest_stall_s()
    with scene.play(company) as has_run:
        while len(times_ms) < count_min or not has_run.is_set():
            times_ms.append(1000 * switch.throw())
    p95_ms = sorted(times_ms)[ceil(0.95 * len(times_ms)) - 1]
    return Timings(statistics.median(times_ms), p95_ms, max(times_ms), 1000 * company.take_longest_stall_s())


def _ratios(timings: dict[str, Timings], write_ms: float) -> list[Ratio]:
    quiet_ms = timings[QUIET].median_ms
    p95_ms = max(figures.p95_ms for figures in timings.values())
    worst_ms = max(figures.worst_ms for figures in timings.values())
    ratios = [
        Ratio("the highest 95th percentile of a switch, to the quiet median, ms", p95_ms, quiet_ms, SWITCH_RATIO_MAX),
        Ratio("the worst switch in any scene, to the quiet median, ms", worst_ms, quiet_ms, WORST_SWITCH_RATIO_MAX),
    ]
    for name, (where, target) in STALL_RATIOS_MAX.items():
        if name in timings:
            ratios.append(
                Ratio(f"the longest stall {where}, to a write, CPU ms", timings[name].stall_ms, write_ms, target)
            )
    return ratios
