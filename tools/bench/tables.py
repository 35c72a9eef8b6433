"""Format results as Markdown tables."""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple


class Ratio(NamedTuple):
    """A figure, what it is compared with, and the highest acceptable quotient."""

    label: str
    figure: float
    base: float
    target: float


def ratio_table(heading: str, ratios: Iterable[Ratio]) -> str:
    rows = []
    for label, figure, base, target in ratios:
        verdict = "met" if figure / base <= target else "missed"
        rows.append((label, figure, base, f"{figure / base:#.3g}", f"{target:g}, {verdict}"))
    return table((heading, "Figure", "Compared with", "Ratio", "Target"), rows)


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table. A cell of None, a figure that was not measured, stays empty."""
    return "\n".join([_row(header), "|" + "---|" * len(header), *map(_row, rows)])


def with_tables(page: str, tables: str) -> str:
    """Return a page in which each of these tables replaces the one with the same first heading."""
    for new in re.findall(r"(?m)(?:^\|.*\n)+", tables + "\n"):
        heading = new[: new.index(" |") + 2]
        old = re.findall(rf"(?m)(?<=\n\n){re.escape(heading)}.*\n(?:\|.*\n)+", page)
        if len(old) != 1:
            raise RuntimeError(f"docs/reference/benchmarks.md needs exactly one table that starts with {heading}")
        page = page.replace(old[0], new)
    return page


def _row(cells: Sequence[object]) -> str:
    return f"| {' | '.join(map(cell, cells))} |"


def cell(value: object) -> str:
    """Format a cell. Floats are rounded to three significant digits: runs differ by more than that."""
    if not isinstance(value, float):
        return "" if value is None else str(value)
    return f"{float(f'{value:.3g}'):,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
