"""The `onevalue simulate` command: options, progress, and results as a table, JSON or a plot."""

import argparse
import gc
import json
import math
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import TextIO

from twisted.logger import globalLogBeginner

from onevalue.cli.subcommand import Subcommand
from onevalue.document.values import VALUE_SIZE_DEFAULT
from onevalue.node.options.config import PROFILES
from onevalue.simulation.cluster import Settings
from onevalue.simulation.key_change import WRITES, compare
from onevalue.simulation.network import LATENCIES
from onevalue.simulation.planning import CRASH_AT, WRITE_AT, Plan, SimulationResult, simulate

NODES_MAX = 10_000

BYTES_PER_PAIR = (
    750  # the memory that one node needs per known member, across all its tables (docs/internals/testing.md)
)
BYTES_BASELINE = 100_000_000  # the memory that a simulation needs apart from the nodes' member tables
PROGRESS_S = 0.5  # real seconds between progress reports


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.description = """\
Simulate a cluster by running the real node code in virtual time. One node writes after 1/6 of the duration, and one \
host crashes after 1/2. The same seed gives the same run.

  onevalue simulate --nodes 200 --loss 0.02 --latency wan

With --json, `spread_s` has the seconds until half of the other nodes have the write (`p50`), 99% of them (`p99`), and \
all (`last`). `detect_s` has the seconds until the `first` and the `last` node know of the crash. `false_failures` \
counts how often a running node was declared failed. `packets_per_node_s` and `bytes_per_node_s` are what a node sends \
each second. `virtual_s` is the simulated time, and `wall_s` the real time. `nodes`, `loss` and `seed` repeat the \
options. A figure that was not observed is null.

With --document, the figures are instead the median seconds until the last node has a tiny value (`tiny_s`), or one \
key (`key_s`) of a document with `document_bytes` bytes."""
    parser.add_argument("--nodes", type=_nodes, default=100, help=f"number of nodes, from 1 to {NODES_MAX} (100)")
    parser.add_argument("--loss", type=_share, default=0.0, help="packet loss rate, at least 0 and below 1 (0)")
    parser.add_argument(
        "--latency", choices=sorted(LATENCIES), default="lan", help="network latency, and the gossip profile (lan)"
    )
    parser.add_argument("--seed", type=int, default=1, help="random seed (1)")
    parser.add_argument("--duration", type=_seconds, default=60.0, help="duration in virtual seconds (60)")
    parser.add_argument(
        "--cold", action="store_true", help="start with empty member lists; all nodes join the first three"
    )
    parser.add_argument(
        "--document",
        type=_size,
        metavar="BYTES",
        help="instead, compare how quickly a tiny value and one key of a document of this size reach all nodes",
    )
    parser.add_argument("--json", action="store_true", help="print one line of JSON instead of a table")
    parser.add_argument("--plot", type=Path, metavar="FILE.png", help="also write a plot (needs onevalue[plot])")


def run(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    if options.document and (options.cold or options.plot):
        err.write("onevalue: --document cannot be combined with --cold or --plot\n")
        return 2
    if options.plot is not None:
        try:
            from onevalue.simulation.plots import draw  # noqa: PLC0415  # matplotlib is optional, and slow to import
        except ImportError:
            err.write("onevalue: --plot needs matplotlib: pip install 'onevalue[plot]'\n")
            return 2
    needed = BYTES_PER_PAIR * options.nodes**2 + BYTES_BASELINE
    present = memory_bytes()
    if needed > present:
        err.write(f"onevalue: {options.nodes} nodes need {needed / 1e9:.0f} GB of memory, and this machine has")
        err.write(f" {present / 1e9:.0f}: use fewer --nodes\n")
        return 2
    plan = Plan(
        nodes=options.nodes,
        loss=options.loss,
        latency=options.latency,
        seed=options.seed,
        duration_s=options.duration,
        cold=options.cold,
        settings=Settings(with_journal=False, swim=PROFILES[options.latency]),
    )
    if options.document:
        out.write(_comparison(plan, options.document, err, as_json=options.json))
        return 0
    outcome = timed(plan, err)
    out.write(json.dumps(outcome.to_json()) + "\n" if options.json else table(outcome))
    out.flush()
    if options.plot is not None:
        try:
            draw(outcome, options.plot)
        except (OSError, ValueError) as error:
            err.write(f"onevalue: cannot write the plot: {error}\n")
            return 1
    return 0


def timed(plan: Plan, err: TextIO) -> SimulationResult:
    began = time.monotonic()
    with _running(err, f" of {plan.duration_s:g}") as progress:
        outcome = simulate(plan, progress)
    outcome.wall_s = time.monotonic() - began
    return outcome


def _comparison(plan: Plan, size: int, err: TextIO, *, as_json: bool) -> str:
    """Run the `--document` scenario (a tiny value versus one key of a large document), and return its output."""
    with _running(err) as progress:
        found = compare(plan, size, progress)
    if as_json:
        return json.dumps({"nodes": plan.nodes, "loss": plan.loss, "seed": plan.seed, **asdict(found)}) + "\n"
    return _aligned(
        [
            ("cluster", f"{plan.nodes} nodes, {plan.latency}, {100 * plan.loss:g}% loss, seed {plan.seed}"),
            ("time to the last node", f"median of {WRITES} writes"),
            ("  a tiny value", _time(found.tiny_s)),
            (f"  one key of {found.document_bytes} bytes", _time(found.key_s)),
            ("  ratio", f"{found.key_s / found.tiny_s:.2f}" if found.key_s and found.tiny_s else "-"),
        ]
    )


@contextmanager
def _running(err: TextIO, of_total: str = "") -> Iterator[Callable[[float], None]]:
    """Silence the nodes' logs, and yield a function that reports progress to `err`."""
    quiet()
    began = reported = time.monotonic()

    def progress(virtual_s: float) -> None:
        nonlocal reported
        now = time.monotonic()
        if now - reported >= PROGRESS_S:
            reported = now
            err.write(f"\rsimulated {virtual_s:.0f}{of_total} s in {now - began:.0f} s ")
            err.flush()

    gc.disable()  # nothing is garbage until the end, and scanning millions of objects is slow
    try:
        yield progress
    finally:
        gc.enable()
    if reported > began:
        err.write("\r" + " " * 60 + "\r")
        err.flush()


def memory_bytes() -> int:
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def quiet() -> None:
    """Discard the logs of all nodes."""
    globalLogBeginner.beginLoggingTo([], redirectStandardIO=False, discardBuffer=True)


def table(outcome: SimulationResult) -> str:
    plan = outcome.plan
    figures = outcome.to_json()
    spread = figures["spread_s"]
    detect = figures["detect_s"]
    assert isinstance(spread, dict)
    assert isinstance(detect, dict)
    known = "nobody known at the start" if plan.cold else "all known at the start"
    packets, size = _number(figures["packets_per_node_s"]), _number(figures["bytes_per_node_s"])
    rows = [
        ("cluster", f"{plan.nodes} nodes, {plan.latency}, {100 * plan.loss:g}% loss, {known}, seed {plan.seed}"),
        ("simulated", f"{plan.duration_s:g} s, in {outcome.wall_s:.1f} s"),
        (f"write at {WRITE_AT * plan.duration_s:g} s", "acknowledged" if outcome.written_at is not None else "refused"),
        ("  half of the others have it after", _time(spread["p50"])),
        ("  99% of them", _time(spread["p99"])),
        ("  the last", _time(spread["last"])),
        (f"crash at {CRASH_AT * plan.duration_s:g} s", "of a host" if outcome.crashed_at is not None else "none"),
        ("  the first knows it after", _time(detect["first"])),
        ("  the last", _time(detect["last"])),
        ("running nodes called failed", str(figures["false_failures"])),
        ("sent by a node", f"{packets} packets and {size} bytes a second"),
    ]
    return _aligned(rows)


def _aligned(rows: list[tuple[str, str]]) -> str:
    width = max(len(name) for name, _ in rows) + 2
    return "".join(f"{name:{width}}{value}\n" for name, value in rows)


def _time(seconds: object) -> str:
    if not isinstance(seconds, float):
        return "not observed"
    return f"{1000 * seconds:.2f} ms" if seconds < 1 else f"{seconds:.2f} s"


def _number(number: object) -> str:
    return f"{number:.1f}" if isinstance(number, float) else "-"


def _nodes(text: str) -> int:
    number = int(text)
    if not 1 <= number <= NODES_MAX:
        raise argparse.ArgumentTypeError(f"must be from 1 to {NODES_MAX}, not {text}")
    return number


def _size(text: str) -> int:
    number = int(text)
    if not 1 <= number <= VALUE_SIZE_DEFAULT:
        raise argparse.ArgumentTypeError(f"must be from 1 to {VALUE_SIZE_DEFAULT} bytes, not {text}")
    return number


def _share(text: str) -> float:
    number = float(text)
    if not 0 <= number < 1:
        raise argparse.ArgumentTypeError(f"must be at least 0 and below 1, not {text}")
    return number


def _seconds(text: str) -> float:
    number = float(text)
    if not 0 < number < math.inf:
        raise argparse.ArgumentTypeError(f"must be more than 0 seconds, not {text}")
    return number


SIMULATE = Subcommand(add_options, run)
