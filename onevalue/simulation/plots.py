"""The plot for `onevalue simulate --plot`. It needs matplotlib (the extra `plot`)."""

from collections.abc import Sequence
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure

from onevalue.simulation.planning import SimulationResult

mpl.use("agg")

SIZE_INCH = (8.0, 8.0)


def draw(outcome: SimulationResult, path: Path) -> None:
    """Write the plot to `path`. Raise OSError or ValueError if that fails."""
    plan = outcome.plan
    figure = Figure(figsize=SIZE_INCH, layout="constrained")
    spread, detect, sent = figure.subplots(3, 1)
    figure.suptitle(f"{plan.nodes} nodes, {plan.latency}, {100 * plan.loss:g}% loss, seed {plan.seed}")
    _draw_cdf(spread, outcome.got_at, plan.nodes - 1, 1000.0)
    spread.set(title="write propagation", xlabel="ms after the acknowledgement", ylabel="fraction of nodes in sync")
    _draw_cdf(detect, outcome.detected, plan.nodes - 1, 1.0)
    detect.set(title="failure detection", xlabel="s after the crash", ylabel="fraction of nodes that detected it")
    sent.plot(range(1, len(outcome.traffic) + 1), outcome.traffic, drawstyle="steps-pre")
    sent.set(title="traffic", xlabel="virtual s", ylabel="bytes per second per node", ylim=(0, None))
    figure.savefig(path, dpi=100)


def _draw_cdf(axes: mpl.axes.Axes, times: Sequence[float], others: int, unit: float) -> None:
    """Plot the cumulative fraction of the other nodes that have been reached, against time."""
    ordered = [unit * time for time in sorted(times)]
    if ordered and others:
        axes.step([0.0, *ordered], [index / others for index in range(len(ordered) + 1)], where="post")
    axes.set_ylim(0, 1.05)
    axes.grid(visible=True, alpha=0.3)
