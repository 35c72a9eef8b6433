"""Print what a flag will do by itself, as the node predicts it (features/schedules/described_forecasts.py).

A request that fails raises ClientError or RemoteProtocolError.
"""

from collections.abc import Sequence
from urllib.parse import urlencode

from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.subcommand import utc
from onevalue.cli.writes.credit import author
from onevalue.cli.writes.writing import Write
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.text.escaping import escape_controls
from onevalue.document.paths import Path, path_text
from onevalue.document.values import canonical


def future_lines(nodes: Nodes, flag: Path) -> list[str]:
    """Return a heading and a line for each period, unless programs will keep getting what they get now."""
    comparison = _comparison(nodes, flag, None)
    if comparison is None or len(comparison["now"]) == 1:
        return []
    if "lines" not in comparison:  # a node of 0.15
        return [escape_controls(f"{key_name(flag)} is {_describe(comparison['now'])}")]
    rows = [[_when(line), line["now"]] for line in comparison["lines"]]
    return [escape_controls(f"{key_name(flag)} changes by itself:"), *_table(rows, comparison["constant"])]


def planned_future_lines(nodes: Nodes, flag: Path, write: Write) -> list[str]:
    """Compare the flag's future with and without a write."""
    comparison = _comparison(nodes, flag, write)
    if comparison is None:
        return []
    warnings = []
    for loss in comparison["lost"]:
        when = f" {utc(loss['at'])}" if "at" in loss else ""
        warnings.append(escape_controls(f"onevalue: {loss['text']}{when}"))
    if "lines" not in comparison:  # a node of 0.15
        sentences = [f"Now:    {_describe(comparison['now'])}", f"After:  {_describe(comparison['after'])}"]
        return [*warnings, *map(escape_controls, sentences)]
    if not comparison["is_altered"]:
        return warnings
    rows = [[_when(line), line["now"], line["after"], "<" if line["differs"] else ""] for line in comparison["lines"]]
    return [*warnings, *_table([["", "Now", "After", ""], *rows], comparison["constant"])]


def _when(line: Document) -> str:
    return f"until {utc(line['until'])}" if "until" in line else line["label"]


def _table(rows: list[list[str]], constant: str) -> list[str]:
    rows = [[*map(escape_controls, row)] for row in rows]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows]
    if constant:
        lines.append(escape_controls(constant))
    return [f"    {line}" for line in lines]


def _comparison(nodes: Nodes, flag: Path, write: Write | None) -> Document | None:
    """Return None if the flag has no overrides or steps."""
    route = "/v1/page/preview"
    question = {"action": "forecast", "path": path_text(flag)}
    if write is not None:
        route += "?" + urlencode({"author": author(), **({"for": write.for_s} if write.for_s else {})})
        question["text"] = canonical(write.sent).decode()
    comparisons: list[Document] = document_of(nodes.ask(route, question))["forecasts"]
    return next((comparison for comparison in comparisons if comparison["path"] == path_text(flag)), None)


def _describe(periods: Sequence[Document]) -> str:
    """`off until 2027-01-12T09:00:00Z (set by bob), then on for everyone`."""
    phrases = []
    for period in periods:
        until = f" until {utc(period['until'])}" if "until" in period else ""
        authors = f" (set by {', '.join(period['by'])})" if period.get("by") else ""
        phrases.append(period["text"] + until + authors)
    return ", then ".join(phrases)
