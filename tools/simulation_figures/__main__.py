"""`make figures`: measure replication, failure detection, false positives, traffic and scaling.

Runs each simulation in its own process. Results go to build/simulation/NAME.json, plots next to them, and tables into
build/simulation.md.

The experiments assume established clusters, a quiet LAN and no CPU time. A write needs one hop up to 101 nodes, and two
beyond. Detecting a crash takes mostly the suspicion timeout. An idle node sends one probe and one ack per second at any
size.
"""

import argparse
import json
import math
import os
import re
import sys
import tempfile
from pathlib import Path

from tools.simulation_figures import detect, growth, spread, stalls, traffic
from tools.simulation_figures.runs import Point, Section, load, run, save, seeds_of

ROOT = Path(__file__).resolve().parents[2]
DIRECTORY = ROOT / "build" / "simulation"
PAGE = ROOT / "build" / "simulation.md"

SECTIONS = {module.SECTION.title: module.SECTION for module in (spread, detect, stalls, traffic, growth)}

QUICK_NODES_MAX = 32
QUICK_S = 20.0
QUICK_EVERY = 4
"""Limits of --quick, which is only a smoke test: cluster size, duration, and one in this many points."""


def update_page(page: Path, name: str, text: str) -> None:
    """Replace the figures of a section in the page, or add them at its end.

    They begin with the line "Machine: ..." above the picture of the section, and end before "What it shows".
    """
    old = page.read_text() if page.exists() else ""
    figures = rf"^Machine: .*\n\n!\[.*\]\(simulation/{name}\.png\)\n(?:(?!What it shows|Machine: ).*\n)*"
    new, found = re.subn(figures, lambda _: f"{text.strip()}\n\n", old, flags=re.MULTILINE)
    page.write_text(new if found else f"{old}{text.strip()}\n\n")


def render(name: str, section: Section, directory: Path, page: Path) -> None:
    path = directory / f"{name}.json"
    results = load(path, section)
    section.draw(results, directory / f"{name}.png")
    ran = f"Machine: {json.loads(path.read_text())['machine']}. Seeds: {seeds_of(results, results)} for each point.\n"
    update_page(page, name, f"{ran}\n![{section.title}](simulation/{name}.png)\n\n{section.tables(results)}")


def points_of(section: Section, options: argparse.Namespace) -> list[tuple[Point, int]]:
    """Return the points of a section that the options select, each with its number of seeds."""
    points = [(point, min(seeds, options.seeds)) for point, seeds in section.grid()]
    if options.quick:
        small = [(point, 1) for point, _ in points if point.nodes <= QUICK_NODES_MAX]
        return small[::QUICK_EVERY] or [(points[0][0], 1)]
    return [
        (point, seeds) for point, seeds in points if point.nodes <= options.nodes_max and point.loss <= options.loss_max
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sections", nargs="*", metavar="section", help=f"any of {', '.join(SECTIONS)} (default: all)")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="parallel processes (default: all cores)")
    parser.add_argument("--seeds", type=int, default=sys.maxsize, help="maximum number of seeds per point")
    parser.add_argument("--nodes-max", type=int, default=sys.maxsize, help="skip larger clusters")
    parser.add_argument("--loss-max", type=float, default=1.0, help="skip points with higher packet loss")
    parser.add_argument(
        "--page", type=Path, default=PAGE, metavar="FILE", help="page to update (default: build/simulation.md)"
    )
    parser.add_argument("--keep", action="store_true", help="run only what is missing from the JSON")
    parser.add_argument("--draw", action="store_true", help="redraw from the JSON without running anything")
    parser.add_argument(
        "--quick", action="store_true", help="smoke test: one seed, few points, short runs, nothing saved"
    )
    options = parser.parse_args()
    unknown = set(options.sections) - set(SECTIONS)
    if unknown:
        parser.error(f"no such section: {', '.join(sorted(unknown))}")
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch) if options.quick else DIRECTORY
        page = directory / "page.md" if options.quick else options.page
        directory.mkdir(parents=True, exist_ok=True)
        for name in options.sections or SECTIONS:
            section, path = SECTIONS[name], directory / f"{name}.json"
            results = load(path, section) if (options.keep or options.draw) and path.exists() else {}
            if not options.draw:
                longest_s = QUICK_S if options.quick else math.inf
                for _ in run(section, points_of(section, options), options.jobs, results, longest_s):
                    save(path, section, results)
            render(name, section, directory, page)
        if options.quick:
            print(page.read_text())


if __name__ == "__main__":
    main()
