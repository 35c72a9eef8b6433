"""Format results as Markdown tables."""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from tests.lab.releases import PREVIOUS, VERSIONS

PREVIOUS_RELEASE = f"OneValue {VERSIONS[PREVIOUS].removesuffix('.0')}"
"""The heading of a column that is printed, but is not part of the manual."""

TARGET = "Target"
"""The last heading of a table for developers. Such a table is printed, but is not part of the manual."""


class Ratio(NamedTuple):
    """A figure, what it is compared with, and the highest acceptable quotient."""

    label: str
    figure: float
    base: float
    target: float


def median_ratio(label: str, rounds: Sequence[Sequence[float]], target: float) -> Ratio:
    """Compare within each round, so that a machine that slows down affects both figures. Return the median round."""
    figure, base = sorted(rounds, key=lambda pair: pair[0] / pair[1])[len(rounds) // 2]
    return Ratio(label, figure, base, target)


def ratio_table(heading: str, ratios: Iterable[Ratio]) -> str:
    rows = []
    for label, figure, base, target in ratios:
        verdict = "met" if figure / base <= target else "missed"
        rows.append((label, figure, base, f"{figure / base:#.3g}", f"{target:g}, {verdict}"))
    return table((heading, "Figure", "Compared with", "Ratio", TARGET), rows)


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table. A cell of None, a figure that was not measured, stays empty. An empty column is left out."""
    columns = []
    for heading, *cells in zip(header, *rows, strict=True):
        is_unmeasured = cells and all(value is None for value in cells)
        if not is_unmeasured:
            columns.append((heading, *cells))
    headings, *lines = zip(*columns, strict=True)
    return "\n".join([_row(headings), "|" + "---|" * len(headings), *map(_row, lines)])


def with_tables(page: str, tables: str) -> str:
    """Return a page in which each of these tables replaces the one with the same first heading, if any."""
    for new in re.findall(r"(?m)(?:^\|.*\n)+", tables + "\n"):
        if new.splitlines()[0].endswith(f"| {TARGET} |"):
            continue
        heading = new[: new.index(" |") + 2]
        old = re.findall(rf"(?m)(?<=\n\n){re.escape(heading)}.*\n(?:\|.*\n)+", page)
        if len(old) > 1:
            raise RuntimeError(f"docs/reference/benchmarks.md has several tables that start with {heading}")
        if old:
            page = page.replace(old[0], _without_previous_release(new))
    return page


def headings_in(text: str) -> set[str]:
    """Return the first heading of each table."""
    return set(re.findall(r"(?m)^\| (.+?) \|.*\n\|---", text))


def _without_previous_release(text: str) -> str:
    rows = [line.split("|") for line in text.splitlines(keepends=True)]
    headings = [heading.strip() for heading in rows[0]]
    if PREVIOUS_RELEASE in headings:
        for row in rows:
            del row[headings.index(PREVIOUS_RELEASE)]
    return "".join("|".join(row) for row in rows)


def _row(cells: Sequence[object]) -> str:
    return f"| {' | '.join(map(cell, cells))} |"


def cell(value: object) -> str:
    """Format a cell. Floats are rounded to three significant digits: runs differ by more than that."""
    if not isinstance(value, float):
        return "" if value is None else str(value)
    return f"{float(f'{value:.3g}'):,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
