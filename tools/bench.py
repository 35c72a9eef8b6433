"""`make bench`: what a node costs, and how fast it is; prints the tables of docs/benchmarks.md.

Runs real processes on loopback addresses, against nothing but themselves. Ratios are against something measured in the
same run.
"""

import argparse
import os
import platform
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path

import bench_against
import bench_clients
import bench_flood
import bench_key
import bench_large
import bench_nodes
import bench_speed
import bench_watching
import psutil

PAGE = Path(__file__).parents[1] / "docs" / "benchmarks.md"

PARTS: dict[str, Callable[..., Iterator[str]]] = {
    "alone": bench_nodes.alone,
    "together": bench_nodes.together,
    "key": bench_key.table,
    "large": bench_large.table,
    "reads": bench_speed.reads,
    "writes": bench_speed.writes,
    "strict": bench_speed.strict,
    "clients": bench_clients.table,
    "watchers": bench_watching.table,
    "flood": bench_flood.table,
}
"""What is measured, by the option that chooses it. Each yields the lines of its tables."""


def machine() -> str:
    """Return the machine and the date."""
    model = next(
        (line.split(":")[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines() if "model name" in line),
        platform.machine(),
    )
    memory = psutil.virtual_memory().total / 2**30
    return (
        f"{datetime.now(UTC):%Y-%m-%d}, {os.cpu_count()} cores ({model}), {memory:.0f} GiB, {platform.system()}, "
        f"Python {platform.python_version()}"
    )


def lines(parts: list[str], *, quick: bool) -> Iterator[str]:
    """Measure, and yield all that is to be shown."""
    yield f"Machine: {machine()}"
    for name in parts:
        yield ""
        with tempfile.TemporaryDirectory() as folder:
            yield from PARTS[name](Path(folder), quick=quick)


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="fewer samples, which shows whether the tool works")
    parser.add_argument("--page", action="store_true", help="put the tables into docs/benchmarks.md, too")
    parser.add_argument("--against", type=Path, metavar="VENV", help="only compare with the nodes of this environment")
    for name, part in PARTS.items():
        parser.add_argument(f"--{name}", action="store_true", help=part.__doc__)
    options = parser.parse_args()
    if shutil.which("wrk") is None:
        parser.error("the program wrk is missing: install the Debian package of this name")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # what runs then ends too, as after Ctrl-C
    parts = [name for name in PARTS if getattr(options, name)]
    if options.page and (parts or options.quick or options.against):
        parser.error("--page needs all tables, each measured for long enough")
    if options.against:
        shown = bench_against.table(options.against, quick=options.quick)
    else:
        shown = lines(parts or [*PARTS], quick=options.quick)
    printed = []
    for line in shown:
        print(line, flush=True)
        printed.append(line)
    if options.page:
        page = PAGE.read_text()
        start, end = page.index("Machine: "), page.index("\n\nHow to read them:")
        PAGE.write_text(page[:start] + "\n".join(printed) + page[end:])


if __name__ == "__main__":
    main()
