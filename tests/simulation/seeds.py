"""The shared command line (`--seeds`, `--first`, `--jobs`) of campaigns whose runs return counters."""

import argparse
import secrets
import time
from collections.abc import Callable
from multiprocessing import get_context

from tests.simulation.campaign import FRESH_SEEDS, prepare


def parser_for(module: str, description: str | None, seeds: int) -> argparse.ArgumentParser:
    """Return the parser of `python -m tests.simulation.MODULE`, which runs `seeds` seeds by default."""
    parser = argparse.ArgumentParser(prog=f"python -m tests.simulation.{module}", description=description)
    parser.add_argument("--seeds", type=int, default=seeds, help=f"number of seeds to run (default: {seeds})")
    parser.add_argument("--first", type=int, help="the first seed (default: random)")
    parser.add_argument("--jobs", type=int, default=1, help="number of processes (default: 1)")
    return parser


def violation_of(simulate: Callable[[], None]) -> str | None:
    """Run a simulation that asserts its invariants. Return the message of the one that fails, if any."""
    try:
        simulate()
    except AssertionError as error:
        return str(error)
    return None


def run_seeds(
    options: argparse.Namespace, simulate: Callable[[int], tuple[int, str | None, int, int]], summary: str
) -> int:
    """Run all seeds. Return 1 if there was a violation.

    Args:
        options: what the parser has read.
        simulate: returns the seed, its violation, and two numbers.
        summary: says what the sums of these numbers are: "{} operations, {} open".
    """
    first = secrets.randbelow(FRESH_SEEDS) if options.first is None else options.first
    failed = one = other = 0
    began = time.monotonic()
    with get_context("spawn").Pool(options.jobs, prepare) as pool:
        for seed, violation, *counts in pool.imap_unordered(simulate, range(first, first + options.seeds)):
            one = one + counts[0]
            other = other + counts[1]
            if violation is not None:
                failed += 1
                print(f"seed {seed}: {violation}", flush=True)
    took = time.monotonic() - began
    print(f"{options.seeds} seeds from {first}: {failed} failed; {summary.format(one, other)}; {took:.0f} s")
    return int(failed > 0)
