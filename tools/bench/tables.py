"""Format results as Markdown tables."""

import re
from collections.abc import Iterable, Sequence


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
        heading = new[: new.index(" |") + 2]
        old = re.findall(rf"(?m)(?<=\n\n){re.escape(heading)}.*\n(?:\|.*\n)+", page)
        if len(old) > 1:
            raise RuntimeError(f"docs/reference/benchmarks.md has several tables that start with {heading}")
        if old:
            page = page.replace(old[0], new)
    return page


def headings_in(text: str) -> set[str]:
    """Return the first heading of each table. Numbers become N, because a quick run has smaller workloads."""
    headings = re.findall(r"(?m)^\| (.+?) \|.*\n\|---", text)
    return {re.sub(r"\b\d+\b", "N", heading) for heading in headings}


def _row(cells: Sequence[object]) -> str:
    return f"| {' | '.join(map(cell, cells))} |"


def cell(value: object) -> str:
    """Format a cell. Floats are rounded to three significant digits: runs differ by more than that."""
    if not isinstance(value, float):
        return "" if value is None else str(value)
    return f"{float(f'{value:.3g}'):,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
