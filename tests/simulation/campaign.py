"""Run the seeds of a campaign on all cores, or replay one seed with the logs of its nodes."""

import gc
import sys
import time
from collections.abc import Mapping, Sequence
from functools import partial
from multiprocessing import get_context
from typing import Any, TextIO

from twisted.logger import formatEvent, globalLogBeginner

from onevalue.simulation.command import quiet
from tests.lab.releases import NO_HISTORY, PREVIOUS, is_importable
from tests.simulation.run import Run, Verdict
from tests.simulation.scenario import draw

FRESH_SEEDS = 10**9
"""A campaign begins at a random seed below this, unless the first is given."""

GC_THRESHOLDS = (200_000, 20, 100)
"""A run creates many objects but little cyclic garbage, so collections are rare."""

PROGRESS_S = 10.0
"""Seconds between two lines of progress."""


def simulate(seed: int, *, rollouts: bool = False) -> Verdict:
    """Return the verdict of one seed, and free its memory. For `rollouts` see `draw`.

    A cluster is one large reference cycle. With GC_THRESHOLDS, Python would collect it only after thousands of runs,
    and the process would grow by about 0.7 MB with each.
    """
    verdict = Run(draw(seed, rollouts=rollouts)).simulate()
    gc.collect()
    return verdict


def campaign(seeds: Sequence[int], jobs: int, out: TextIO, *, rollouts: bool = False) -> list[Verdict]:
    """Run all seeds. Write each violation to `out` as it comes. For `rollouts` see `draw`.

    Returns:
        The verdicts with violations.
    """
    _note_missing_release(seeds, out)
    failed = []
    settled = []
    steps = 0
    began = time.monotonic()
    reported_at = began
    with get_context("spawn").Pool(jobs, prepare) as pool:
        for done, verdict in enumerate(pool.imap_unordered(partial(simulate, rollouts=rollouts), seeds), 1):
            steps += verdict.steps
            if verdict.settled_s is not None:
                settled.append(verdict.settled_s)
            if verdict.violation is not None:
                failed.append(verdict)
                print(f"seed {verdict.scenario.seed}: {verdict.violation}", file=out)
                print(f"  {verdict.scenario}", file=out)
                how = f"--seed {verdict.scenario.seed}"
                if rollouts:
                    how += " --rollouts"
                print(f"  replay: python -m tests.simulation {how}", file=out, flush=True)
            if time.monotonic() - reported_at >= PROGRESS_S or done == len(seeds):
                reported_at = time.monotonic()
                line = f"{done} of {len(seeds)} seeds, {len(failed)} failed, {reported_at - began:.0f} s"
                print(line, file=sys.stderr, flush=True)
    longest = max(settled, default=0.0)
    print(
        f"{len(seeds)} seeds from {seeds[0]}: {len(failed)} failed; {time.monotonic() - began:.0f} s on {jobs} cores,"
        f" {steps} steps; converged at most {longest:.0f} virtual s after the last fault",
        file=out,
        flush=True,
    )
    return failed


def again(seed: int, out: TextIO, *, rollouts: bool = False) -> Verdict:
    """Replay one seed, and print the nodes' logs with virtual times. For `rollouts` see `draw`."""
    _note_missing_release([seed], out)
    run = Run(draw(seed, rollouts=rollouts))

    def write(event: Mapping[str, Any]) -> None:
        source = event.get("log_source")
        name = getattr(source, "local_name", None) or getattr(getattr(source, "replicator", None), "name", "")
        print(f"{run.cluster.clock.now:10.4f} {name:6} {formatEvent(dict(event))}", file=out)

    globalLogBeginner.beginLoggingTo([write], redirectStandardIO=False, discardBuffer=True)
    run.trace = lambda text: print(f"{run.cluster.clock.now:10.4f} {text}", file=out)
    print(run.scenario, file=out)
    verdict = run.simulate()
    print(f"digest {verdict.digest:08x}, {verdict.steps} steps, {verdict.writes} writes", file=out)
    print(verdict.violation or f"no violation; converged {verdict.settled_s:g} s after the last fault", file=out)
    return verdict


def _note_missing_release(seeds: Sequence[int], out: TextIO) -> None:
    if any(draw(seed).old for seed in seeds) and not is_importable(PREVIOUS):
        print(f"note: hosts that should start on the previous release run today's code: {NO_HISTORY}", file=out)


def prepare() -> None:
    """Prepare a worker process: no logging, and infrequent garbage collection."""
    quiet()
    gc.set_threshold(*GC_THRESHOLDS)
    gc.freeze()
