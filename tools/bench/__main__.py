"""Run the benchmarks, and write their tables into docs/reference/benchmarks.md. Options select single tables."""

import argparse
import os
import platform
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from tools.bench import (
    capacity,
    checks,
    flag_delivery,
    footprint,
    latency,
    overhead,
    page,
    peers,
    receipts,
    sync_peer,
    throughput,
)
from tools.bench.tables import with_tables

PAGE = Path(__file__).parents[2] / "docs/reference/benchmarks.md"

BENCHMARKS: dict[str, Callable[..., str]] = {
    "reads": throughput.reads,
    "flags": throughput.flags,
    "checks": checks.checks,
    "writes": throughput.writes,
    "cost": throughput.cost,
    "key": latency.key,
    "capacity": capacity.capacity,
    "page": page.page,
    "delivery": latency.delivery,
    "programs": flag_delivery.programs,
    "fanout": flag_delivery.fanout,
    "receipts": receipts.receipts,
    "overhead": overhead.overhead,
    "flagd": sync_peer.flagd,
    "idle": sync_peer.idle,
    "footprint": footprint.footprint,
}
"""By option name. Each takes a scratch directory and `quick`, and returns a Markdown table."""


def machine() -> str:
    """Describe the hardware and the software versions."""
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    hardware = f"{os.cpu_count()} cores ({model[1] if model else platform.machine()})"
    memory = f"{os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE') / 2**30:.0f} GiB"
    software = [platform.system(), f"Python {platform.python_version()}", *peers.versions()]
    return ", ".join([f"{datetime.now(UTC):%Y-%m-%d}", hardware, memory, *software])


def main() -> None:
    """Run the selected benchmarks."""
    parser = argparse.ArgumentParser(prog="python -m tools.bench", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="take few samples, and leave the page as it is")
    for name, benchmark in BENCHMARKS.items():
        parser.add_argument(f"--{name}", action="store_true", help=benchmark.__doc__)
    options = parser.parse_args()
    if shutil.which("wrk") is None:
        parser.error("wrk is not installed: install the Debian package wrk")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # unwind, so that child processes are stopped
    print(line := f"Machine: {machine()}.", flush=True)
    chosen = [name for name in BENCHMARKS if getattr(options, name)]
    for name in chosen or BENCHMARKS:
        with tempfile.TemporaryDirectory() as directory:
            tables = BENCHMARKS[name](Path(directory), quick=options.quick)
        print(f"\n{tables}", flush=True)
        text = with_tables(PAGE.read_text(encoding="utf-8"), tables)
        if not options.quick:
            PAGE.write_text(text if chosen else re.sub("(?m)^Machine: .*", line, text), encoding="utf-8")


if __name__ == "__main__":
    main()
