"""Print, for each history and number of replicas, the percentage of rollouts that end wrongly."""

import argparse

from tests.simulation.judge.bad_values import HARMFUL
from tests.simulation.judge.events import HARMLESS, busy_fleet, probes
from tests.simulation.judge.rates import wrong_percent
from tests.simulation.judge.world import SIZES


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first_seed", type=int)
    parser.add_argument("count", type=int, help="seeds per cell; the costliest cells get a fifth")
    parser.add_argument("histories", nargs="*")
    parser.add_argument("--check", action="store_true", help="the rollouts have a check that always passes")
    options = parser.parse_args()
    print(f"{'replicas':30}", *(f"{size:5}" for size in SIZES))
    for history in (*HARMLESS, *HARMFUL):
        if options.histories and history.__name__ not in options.histories:
            continue
        cells = []
        for size in SIZES:
            is_costly = size == max(SIZES) or history in {busy_fleet, probes}
            count = max(1, options.count // 5) if is_costly else options.count
            seeds = range(options.first_seed, options.first_seed + count)
            cells.append(f"{wrong_percent(history, size, seeds, has_checks=options.check):5.0f}")
        print(f"{history.__name__:30}", *cells, flush=True)


if __name__ == "__main__":
    main()
