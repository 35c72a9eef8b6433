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
    """Return a line about the flag's future, unless programs will keep getting what they get now."""
    comparison = _comparison(nodes, flag, None)
    if comparison is None or len(comparison["now"]) == 1:
        return []
    return [escape_controls(f"{key_name(flag)} is {_describe(comparison['now'])}")]


def planned_future_lines(nodes: Nodes, flag: Path, write: Write) -> list[str]:
    """Compare the flag's future with and without a write."""
    comparison = _comparison(nodes, flag, write)
    if comparison is None:
        return []
    lines = [f"Now:    {_describe(comparison['now'])}", f"After:  {_describe(comparison['after'])}"]
    for loss in comparison["lost"]:
        when = f" {utc(loss['at'])}" if "at" in loss else ""
        lines.append(f"onevalue: {loss['text']}{when}")
    return [*map(escape_controls, lines)]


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
