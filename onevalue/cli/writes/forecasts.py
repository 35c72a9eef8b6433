"""Print what a flag will do by itself, as the node predicts it (features/schedules/described_forecasts.py).

A request that fails raises ClientError or RemoteProtocolError.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, TextIO
from urllib.parse import urlencode

from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.output.omissions import Omission
from onevalue.cli.subcommand import utc
from onevalue.cli.writes.credit import author
from onevalue.cli.writes.ttl import pending_overrides
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.text.escaping import escape_controls
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, is_within, path_text, prefixes, with_keys
from onevalue.document.values import Value, canonical

if TYPE_CHECKING:
    from onevalue.flags.review.change_review import Review

FORECASTS_SHOWN_MAX = 3  # after one write. Each costs a request.


def print_future(nodes: Nodes, flag: Path, err: TextIO, *, has_new_ttl: bool = False) -> None:
    with Omission("show the flag's forecast"):
        err.writelines(f"onevalue: {line}\n" for line in future_lines(nodes, flag, has_new_ttl=has_new_ttl))


def print_overridden_futures(review: Review | None, nodes: Nodes, err: TextIO) -> None:
    """A write may widen a flag that an override keeps off, and so take effect only when that expires."""
    if review is None:
        return
    with Omission("show the flag's forecast"):
        for flag, *_ in _overridden_flags(review, nodes):
            print_future(nodes, flag, err)


def print_planned_futures(review: Review, nodes: Nodes, err: TextIO) -> None:
    """Like `print_overridden_futures`, for a permanent write that is yet to be made."""
    with Omission("show the flag's forecast"):
        for keys in _overridden_flags(review, nodes):
            changes = differences(review.old_document, review.new_document)
            fields = [(path, None if new is ABSENT else new) for path, _, new in changes if is_within(path, keys)]
            if lines := planned_future_lines(nodes, keys[0], with_keys({}, fields), None):
                heading = escape_controls(f"Forecast of {key_name(keys[0])}:")
                err.writelines(f"{line}\n" for line in (heading, *lines))


def _overridden_flags(review: Review, nodes: Nodes) -> list[list[Path]]:
    """Return the first edited flags that have an override, or a parent with one. Each is followed by its parents."""
    if review.is_kill_switch or review.asked_flag is not None:  # `onevalue flag` prints its flag's forecast
        return []
    edited = [effect.new for effect in review.effects if effect.old and effect.new and effect.new.audience]
    if not edited:
        return []
    overridden = {key for override in pending_overrides(nodes) for key in prefixes(tuple(override.get("names", ())))}
    families = ([flag.path, *(parent.path for parent in flag.parent_flags)] for flag in edited)
    return [keys for keys in families if not overridden.isdisjoint(keys)][:FORECASTS_SHOWN_MAX]


def future_lines(nodes: Nodes, flag: Path, *, has_new_ttl: bool = False) -> list[str]:
    """Return a heading and a line for each period, unless programs will keep getting what they get now.

    `has_new_ttl` says that the user has just read a deadline, and expects a flag that is off to come back then.
    """
    comparison = _comparison(nodes, flag)
    if comparison is None:
        return []
    if len(comparison["now"]) == 1:
        if not has_new_ttl or comparison["now"][0].get("on") is not False:
            return []
        return [escape_controls(f"{key_name(flag)} stays off when that TTL expires, because of a permanent change")]
    if "lines" not in comparison:  # a node of 0.15
        return [escape_controls(f"{key_name(flag)} is {_describe(comparison['now'])}")]
    rows = [[_when(line), line["now"]] for line in comparison["lines"]]
    return [escape_controls(f"{key_name(flag)} changes by itself:"), *_table(rows, comparison["constant"])]


def planned_future_lines(nodes: Nodes, flag: Path, patch: Value, for_s: float | None) -> list[str]:
    """Compare the flag's future with and without a write."""
    comparison = _comparison(nodes, flag, patch, for_s)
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
    changes = [f"    {escape_controls(change)}" for change in comparison["audience_changes"]]
    return [*warnings, *changes, *_table([["", "Now", "After", ""], *rows], comparison["constant"])]


def _when(line: Document) -> str:
    return f"until {utc(line['until'])}" if "until" in line else line["label"]


def _table(rows: list[list[str]], constant: str) -> list[str]:
    rows = [[*map(escape_controls, row)] for row in rows]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows]
    if constant:
        lines.append(escape_controls(constant))
    return [f"    {line}" for line in lines]


def _comparison(nodes: Nodes, flag: Path, patch: Value = None, for_s: float | None = None) -> Document | None:
    """Return None if the flag has no overrides or steps."""
    route = "/v1/page/preview"
    question = {"action": "forecast", "path": path_text(flag)}
    if patch is not None:
        route += "?" + urlencode({"author": author(), **({"for": for_s} if for_s else {})})
        question["text"] = canonical(patch).decode()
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
