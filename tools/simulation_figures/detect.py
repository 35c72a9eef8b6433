"""Failure detection time: from a crash until the first and the last of the other nodes declare the member failed."""

from collections.abc import Iterator
from pathlib import Path

from onevalue.simulation.planning import Plan
from tools.simulation_figures.lifeguard import MODES, settings
from tools.simulation_figures.rendering import OTHER, OURS, curve, number, over_nodes, picture, table, write_picture
from tools.simulation_figures.runs import Point, Results, Section, median, values, worst

REAL_SERF_S = {8: 6.0, 16: 7.1, 32: 9.1}
"""Measured with real Serf agents on one machine: seconds from kill -9 until all others detected it, by cluster size."""

DETECT_NODES = {3: 15, 8: 15, 16: 15, 32: 15, 100: 5, 320: 3}
DETECT_LOSSES = (0.05, 0.1, 0.2, 0.3)
DETECT_LOSSES_AT = 32
KINDS = {"killed": "The process is killed, its host refuses", "gone": "The host is gone"}


def detect_grid() -> Iterator[tuple[Point, int]]:
    for kind in KINDS:
        for lifeguard in MODES:
            for nodes, seeds in DETECT_NODES.items():
                yield Point(kind, nodes, 0.0, lifeguard), seeds
            for loss in DETECT_LOSSES:
                yield Point(kind, DETECT_LOSSES_AT, loss, lifeguard), DETECT_NODES[DETECT_LOSSES_AT]


def detect_plan(point: Point) -> Plan:
    return Plan(
        nodes=point.nodes,
        loss=point.loss,
        duration_s=point.duration_s,
        settings=settings(lifeguard=point.lifeguard),
        power=point.kind == "gone",
        write=False,
    )


def detect_tables(results: Results) -> str:
    """Return the time until the last node knows, by size and by loss."""
    rows = []
    by_size = [(nodes, 0.0) for nodes in DETECT_NODES]
    by_loss = [(DETECT_LOSSES_AT, loss) for loss in DETECT_LOSSES]
    for nodes, loss in by_size + by_loss:
        cells = [detect_cell(results, Point(kind, nodes, loss, True)) for kind in KINDS]
        rows.append([str(nodes), f"{100 * loss:g}%", *cells, number(None if loss else REAL_SERF_S.get(nodes), 2)])
    head = ["nodes", "loss", "process killed", "host gone", "real Serf"]
    return f"Seconds until the last node knows, median/worst:\n\n{table(head, rows)}"


def detect_cell(results: Results, point: Point) -> str:
    """Return the median and the worst time of a point, or a dash."""
    times = values(results, point, "last_s") if point in results else []
    return f"{number(median(times))}/{number(worst(times))}" if times else "-"


def detect_draw(results: Results, path: Path) -> None:
    figure = picture(9.0, 4.2)
    over_size, over_loss = figure.subplots(1, 2, sharey=True)
    for kind, description in KINDS.items():
        for lifeguard in MODES:
            color = OURS if kind == "killed" else OTHER
            style = "-" if lifeguard else "--"
            label = f"{description}{'' if lifeguard else ', without Lifeguard'}"
            points = [Point(kind, nodes, 0.0, lifeguard) for nodes in DETECT_NODES]
            lasts = [median(values(results, p, "last_s")) if p in results else None for p in points]
            curve(over_size, points, lasts, color=color, linestyle=style, label=label)
            for loss in (0.0, *DETECT_LOSSES):
                last = values(results, Point(kind, DETECT_LOSSES_AT, loss, lifeguard), "last_s")
                dots = [time_s for time_s in last if time_s is not None]
                mark = "o" if lifeguard else "x"
                shift = (0.4 if lifeguard else 1.2) * (-1 if kind == "killed" else 1)
                over_loss.plot([100 * loss + shift] * len(dots), dots, mark, color=color, ms=3, alpha=0.6)
    over_size.plot(list(REAL_SERF_S), list(REAL_SERF_S.values()), "k^", label="real Serf, process killed")
    over_nodes(over_size, DETECT_NODES)
    over_size.set(title="no loss, median", ylabel="s until the last node detects the crash", ylim=(0, None))
    over_size.legend(fontsize="x-small")
    over_loss.set(title=f"{DETECT_LOSSES_AT} nodes, each seed (x: without Lifeguard)", xlabel="loss, %")
    over_loss.grid(visible=True, alpha=0.3)
    write_picture(figure, path)


SECTION = Section("detect", detect_grid, detect_plan, ("first_s", "last_s"), detect_tables, detect_draw)
