"""`python -m tests.drills.soak`: the command line of the soak drill."""

import argparse
import pprint
import secrets
import shutil
import signal
import sys
import tempfile
from functools import partial
from pathlib import Path

from tests.drills.soak import checker, prediction, report
from tests.drills.soak.evidence import Evidence
from tests.drills.soak.run import soak
from tests.lab import network
from tests.lab.errors import LabError
from tests.lab.network import HOSTS_MAX

NODES_MIN = 4  # two on each side of a partition
NODES_MAX = HOSTS_MAX - 1  # the remote programs have a host too
MINUTES_MIN = 0.25
MINUTES_MAX = 24 * 60
VIOLATIONS_SHOWN_MAX = 30
INTERRUPTED = 130
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

say = partial(print, flush=True)


def main():
    """Return 0 if all checks pass, 1 if one fails or the drill cannot run, and 130 after an interruption."""
    options = _parse_arguments()
    if reason := network.why_not():
        say(f"cannot run the soak drill: {reason}")
        return 1
    for number in STOP_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:  # nohup ignores SIGHUP
            signal.signal(number, _interrupt)
    directory = Path(tempfile.mkdtemp(prefix="onevalue-soak-"))
    say(f"{options.nodes} nodes for {options.minutes:g} minutes, with --seed {options.seed}, in {directory}")
    try:
        violations = _run(options, directory)
    except KeyboardInterrupt:
        _remove_all_but_logs(directory)
        say(f"\ninterrupted; the nodes have stopped, and their logs are in {directory}")
        return INTERRUPTED
    if not violations:
        _remove_all_but_logs(directory)
        say(f"All checks passed. The logs and the evidence are in {directory}")
        return 0
    for violation in violations[:VIOLATIONS_SHOWN_MAX]:
        say(f"FAILED: {violation}")
    (directory / "violations.txt").write_text("\n".join(violations) + "\n", encoding="utf-8")
    say(f"Violations: {len(violations)}. The logs, the data directories and the evidence are in {directory}")
    return 1


def _remove_all_but_logs(directory):
    for path in directory.iterdir():
        if path.is_dir():
            shutil.rmtree(path)


def _run(options, directory):
    duration_s = 60 * options.minutes
    say("simulating the cluster")
    predicted = prediction.predict(options.nodes, duration_s, options.seed)  # first, while the cores are free
    evidence = Evidence(options.nodes)
    try:
        measurements = soak(evidence, duration_s, options.seed, directory, say)
    except LabError as error:
        return [*evidence.failures, f"the drill could not continue: {error}"]
    finally:
        (directory / "evidence.txt").write_text(pprint.pformat(evidence, width=200), encoding="utf-8")
    say(f"\n{report.tables(evidence, measurements, predicted)}\n")
    for line in report.unfinished_releases(evidence):
        say(line)
    return checker.violations(evidence)


def _parse_arguments():
    parser = argparse.ArgumentParser(
        prog="python -m tests.drills.soak",
        description="Run a cluster under steady writes and faults, in network namespaces of its own. Needs root.",
    )
    parser.add_argument("--nodes", type=int, default=30, help="the size of the cluster (default: 30)")
    parser.add_argument("--minutes", type=float, default=30, help="how long writes and faults last (default: 30)")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="for keys and faults")
    options = parser.parse_args()
    if not NODES_MIN <= options.nodes <= NODES_MAX:
        parser.error(f"--nodes must be from {NODES_MIN} to {NODES_MAX}")
    if not MINUTES_MIN <= options.minutes <= MINUTES_MAX:
        parser.error(f"--minutes must be from {MINUTES_MIN} to {MINUTES_MAX}")
    return options


def _interrupt(*_):
    """Start the cleanup, which a second Ctrl-C must not interrupt."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
