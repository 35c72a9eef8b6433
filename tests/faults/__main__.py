"""Run the table of faults against all kinds of readers."""

import argparse
import shutil
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path

from tests import samples
from tests.conformance.programs import TAB, command_of
from tests.faults.deployment import Deployment
from tests.faults.node_faults import NODE_FAULTS
from tests.faults.runner import run
from tests.faults.table import FAULTS, READERS
from tests.lab.network import why_not

COSTLY_READERS = ("java", "openfeature")


def passes(fault, readers, is_quick):
    """Run a fault, and print its result. Keep its logs if it fails."""
    directory = Path(tempfile.mkdtemp(prefix="faults-"))
    try:
        with ExitStack() as cleanup:
            mismatches, delivery_s = run(
                fault, Deployment(directory, cleanup, fault.first_node), readers, is_quick=is_quick
            )
    except Exception:  # noqa: BLE001  # the other faults continue
        mismatches = traceback.format_exc().splitlines()
    if mismatches:
        print("\n  ".join([f"FAILED {fault.name} (logs in {directory})", *mismatches]), flush=True)
        return False
    cells = ", ".join(f"{reader} {fault.outcome_of(reader).word}" for reader in readers)
    if delivery_s is not None:
        cells += f"; delivered after {delivery_s:.2f} s"
    print(f"ok {fault.name}: {cells}", flush=True)
    shutil.rmtree(directory)
    return True


def groups_of(faults, readers):
    """Yield each fault with the readers that share a deployment."""
    for fault in faults:
        if fault.runs_apart:
            yield from ((fault, [reader]) for reader in readers)
        elif fault.has_all_urls:
            yield fault, [reader for reader in readers if reader != TAB]
        else:
            yield fault, readers


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.faults", description=__doc__)
    parser.add_argument("words", nargs="*", default=[""], help="run only faults with one of these in their name")
    parser.add_argument("--quick", action="store_true", help="run CI's sample, and end each at its expected outcome")
    parser.add_argument("--jobs", type=int, default=5, help="faults at once (default: 5)")
    arguments = parser.parse_args()
    if reason := why_not():
        sys.exit(f"cannot run the faults: {reason}")
    faults = [*FAULTS, *NODE_FAULTS]
    readers = READERS
    if arguments.quick:
        faults = samples.sample_of(faults, samples.FAULTS)
        readers = [reader for reader in READERS if reader not in COSTLY_READERS]
    faults = [fault for fault in faults if any(word in fault.name for word in arguments.words)]
    if not faults:
        sys.exit(f"no fault matches {' or '.join(arguments.words)}")

    with ThreadPoolExecutor(arguments.jobs) as pool:
        list(pool.map(command_of, readers))  # builds the drivers
        began_s = time.monotonic()
        runs = []
        for fault, group in groups_of(faults, readers):
            if fault.switch and len(runs) % arguments.jobs == 0:
                wait(runs)  # timed rows start together, so that no deployment starts during a measurement
            runs.append(pool.submit(passes, fault, group, arguments.quick))
    results = [each.result() for each in runs]
    print(f"\nfinished in {time.monotonic() - began_s:.0f} s")
    print(f"faults: {results.count(True)} passed, {results.count(False)} failed")
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
