"""Time and memory of the simulator, by cluster size."""

import math
import textwrap
from collections.abc import Iterator
from pathlib import Path

from onevalue.simulation.planning import Plan
from tools.simulation_figures.rendering import OURS, curve, number, over_nodes, picture, table, write_picture, yes
from tools.simulation_figures.runs import MIB, Point, Results, Section, median, middles, values, worst

GROWTH = ("wall_s", "cpu_s", "steps", "peak_mib")
GUESS_NODES = 10_000
GROWTH_S = {100: 60.0, 320: 60.0, 1000: 60.0, 3200: 20.0}


def growth_grid() -> Iterator[tuple[Point, int]]:
    for nodes, duration_s in GROWTH_S.items():
        yield Point("crash", nodes, 0.05, duration_s=duration_s), 1


def growth_plan(point: Point) -> Plan:
    return Plan(nodes=point.nodes, loss=point.loss, duration_s=point.duration_s)


def growth_tables(results: Results) -> str:
    head = ["nodes", "virtual s", "real s", "CPU s", "CPU s per virtual s", "steps", "steps per CPU s"]
    head += ["peak memory, MiB"]
    rows = []
    for point in sorted(results, key=lambda point: point.nodes):
        wall_s, cpu_s, steps, peak = (median(values(results, point, name)) or 0.0 for name in GROWTH)
        row = [str(point.nodes), f"{point.duration_s:g}", number(wall_s), number(cpu_s)]
        row += [number(cpu_s / point.duration_s), f"{steps:.0f}", f"{steps / cpu_s:.0f}", f"{peak:.0f}"]
        rows.append(row)
    return f"{table(head, rows)}\n{growth_target(results)}\n{growth_guess(results)}"


def growth_target(results: Results) -> str:
    """Report whether the run with 1000 nodes meets its time and memory target."""
    point = Point("crash", 1000, 0.05, duration_s=60.0)
    if point not in results:
        return "The target was not checked: there is no run with 1000 nodes.\n"
    wall_s, peak = (worst(values(results, point, name)) or math.inf for name in ("wall_s", "peak_mib"))
    holds = wall_s < 300 and peak < 4096
    return (
        f"Target, 1000 nodes for 60 virtual seconds in less than 300 s on one core and 4096 MiB: {yes(holds=holds)} "
        f"({wall_s:.0f} s, {peak:.0f} MiB).\n"
    )


def growth_guess(results: Results) -> str:
    """Extrapolate to GUESS_NODES nodes from the two largest runs: time by a power law, memory quadratically."""
    points = sorted(results, key=lambda point: point.nodes)[-2:]
    if len(points) < 2:
        return ""
    nodes = [point.nodes for point in points]
    costs = [(median(values(results, p, "cpu_s")) or 0.0) / p.duration_s for p in points]
    peaks = [median(values(results, point, "peak_mib")) or 0.0 for point in points]
    slope = math.log(costs[1] / costs[0]) / math.log(nodes[1] / nodes[0])
    cost_s = costs[1] * (GUESS_NODES / nodes[1]) ** slope
    each = (peaks[1] - peaks[0]) / (nodes[1] ** 2 - nodes[0] ** 2)
    memory = peaks[1] + each * (GUESS_NODES**2 - nodes[1] ** 2)
    summary = (
        f"From {nodes[0]} to {nodes[1]} nodes the time of a virtual second grows as N to the {slope:.2f}, and memory "
        f"by {each * MIB:.0f} bytes for each pair of nodes. {GUESS_NODES} nodes would take {cost_s:.0f} s for each "
        f"virtual second and {memory / 1024:.0f} GiB; this is an extrapolation."
    )
    return textwrap.fill(summary, 120) + "\n"


def growth_draw(results: Results, path: Path) -> None:
    figure = picture(9.0, 3.6)
    points = sorted(results, key=lambda point: point.nodes)
    time_axes, memory_axes = figure.subplots(1, 2)
    costs = [(median(values(results, p, "cpu_s")) or 0.0) / p.duration_s for p in points]
    curve(time_axes, points, costs, color=OURS)
    time_axes.set(title="CPU time per virtual second", ylabel="s", yscale="log")
    curve(memory_axes, points, middles(results, points, "peak_mib"), color=OURS)
    memory_axes.set(title="peak resident memory", ylabel="MiB", yscale="log")
    for axes in (time_axes, memory_axes):
        over_nodes(axes, [point.nodes for point in points])
    write_picture(figure, path)


SECTION = Section("growth", growth_grid, growth_plan, GROWTH, growth_tables, growth_draw, alone=True)
