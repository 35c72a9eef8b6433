"""The command line for operators: list the drills, run the named ones, and report each result."""

import argparse
import signal
import time
from collections.abc import Sequence

from tests.drills.catalogue import DRILLS, Drill, run
from tests.drills.exercise import DESK, QUICK, Pace

ABOUT = """
Failure drills. Each starts three nodes on this machine, writes and reads continuously, injects a fault, and reports
whether the guarantees held. Your own nodes and data are not touched.
"""
NOTE = """
No drill tests what a power loss does to a disk: after kill -9, data in the page cache survives.
"""
INTERRUPTED = 130


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the drills. Return 0 if all pass, 1 if one fails or none could run, and 2 for a usage error."""
    names = [drill.name for drill in DRILLS]
    parser = argparse.ArgumentParser(prog="python -m tests.drills", description=ABOUT)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(names)}; or all")
    parser.add_argument("--quick", action="store_true", help="shorter faults and faster failure detection")
    options = parser.parse_args(arguments)
    unknown = [name for name in options.names if name not in {*names, "all"}]
    if unknown:
        parser.error(f"no such drill: {', '.join(unknown)}. There are {', '.join(names)}; or all")
    if not options.names:
        _list()
        return 0
    chosen = [drill for drill in DRILLS if drill.name in options.names or "all" in options.names]
    before = [(number, signal.signal(number, _interrupt)) for number in (signal.SIGINT, signal.SIGTERM)]
    try:
        return _run_all(chosen, QUICK if options.quick else DESK)
    except KeyboardInterrupt:
        print("\ninterrupted; the nodes have stopped, and nothing is mounted any more")
        return INTERRUPTED
    finally:
        for number, handler in before:
            signal.signal(number, handler)


def _interrupt(*_: object) -> None:
    """Clean up, ignoring a second Ctrl-C."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def _list() -> None:
    print(ABOUT)
    for drill in DRILLS:
        reason = drill.why_not()
        print(f"  {drill.name:11}{drill.title}{f' (not here: {reason})' if reason else ''}")
    print(NOTE)
    print("python -m tests.drills NAME..., or all")


def _run_all(drills: Sequence[Drill], pace: Pace) -> int:
    verdicts: dict[str, str] = {}
    for drill in drills:
        print(f"{drill.name}: {drill.title}", flush=True)
        reason = drill.why_not()
        begun = time.monotonic()
        if reason is not None:
            verdict = f"skipped: {reason}"
        else:
            broken = run(drill, pace, lambda line: print(line, flush=True))
            verdict = "DOES NOT HOLD" if broken else "holds"
        verdicts[drill.name] = verdict
        print(f"{drill.name}: {verdict} ({time.monotonic() - begun:.0f} s)\n", flush=True)
    for name, verdict in verdicts.items():
        print(f"  {name:11}{verdict}")
    if "holds" not in verdicts.values():
        print("\nNothing was shown to hold.")
        return 1
    return 1 if "DOES NOT HOLD" in verdicts.values() else 0
