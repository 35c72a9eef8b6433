"""`python -m tests.simulation`: run a campaign of many seeds on all cores, or replay one seed. See `campaign`."""

import argparse
import secrets
import sys
from collections.abc import Iterable
from os import cpu_count

from tests.simulation.campaign import FRESH_SEEDS, again, campaign


def main(arguments: Iterable[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument("--seed", type=int, help="replay this seed and show the logs of its nodes")
    parser.add_argument("--seeds", type=int, default=200, help="number of seeds to run (default: 200)")
    parser.add_argument("--first", type=int, help="the first seed (default: random)")
    parser.add_argument(
        "--jobs", type=int, default=cpu_count() or 1, help="number of processes (default: one per core)"
    )
    parser.add_argument("--rollouts", action="store_true", help="include staged rollouts in every seed")
    options = parser.parse_args(None if arguments is None else list(arguments))
    if options.seed is not None:
        return int(again(options.seed, sys.stdout, rollouts=options.rollouts).violation is not None)
    first = secrets.randbelow(FRESH_SEEDS) if options.first is None else options.first
    seeds = range(first, first + options.seeds)
    return int(bool(campaign(seeds, options.jobs, sys.stdout, rollouts=options.rollouts)))


if __name__ == "__main__":
    sys.exit(main())
