"""Temporary overrides: the option `--for`, and the messages about TTLs."""

import argparse
from collections.abc import Sequence

from onevalue.cli.subcommand import cell, json_text, seconds, utc, within
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.protocol.limits import FOR_MAX_S, FOR_MIN_S
from onevalue.common.text.durations import span, time_left

KEYS_NAMED_MAX = 3

_CHANGES = {
    "started": "TTL set for {}",
    "extended": "TTL extended for {}",
    "shortened": "TTL shortened for {}",
    "made_permanent": "override of {} made permanent",
    "ended": "override of {} ended",
}


def add_for_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--for",
        dest="for_s",
        type=within(seconds, FOR_MIN_S, FOR_MAX_S),
        metavar="TIME",
        help="revert the change after this time (90s, 10m, 1h, 3d); a shorter time leaves a longer override in place",
    )


def pending_overrides(nodes: Nodes) -> Sequence[Document]:
    return document_of(nodes.read("/v1/status")).get("temporary") or ()


def override_lines(temporary: Sequence[Document], now: float) -> list[str]:
    lines = []
    for override in temporary:
        until, author, origin = (override.get(name) for name in ("until", "author", "origin"))
        if isinstance(until, int | float):
            outcome = f"reverts to {cell(json_text(override['back']))}" if "back" in override else "is removed"
            when = f"at {utc(until)} (in {time_left(until - now)})" if until > now else "now"
            line = f"{cell(override.get('path'))} {outcome} {when}, set by {cell(author or origin)}"
            lines.append(line + _what_is_beneath(override))
    return lines


def _what_is_beneath(override: Document) -> str:
    beneath = override.get("beneath")
    if not beneath:
        return ""
    author, until = cell(beneath["author"]), utc(beneath["until"])
    if beneath["until"] > override["until"]:
        return f". Then the override of {author} holds until {until}"
    return f". It covers the override of {author}, which expires at {until}"


def timer_lines(timers: Sequence[Document]) -> list[str]:
    """Describe the field `timers` of a write or an undo, with one line for all keys that share an outcome."""
    outcomes: dict[tuple[str, str], list[str]] = {}
    for timer in timers:
        deadline = ""
        if "until" in timer:
            deadline = f": expires at {utc(timer['until'])} (in {span(timer.get('for_s'))}){_what_is_beneath(timer)}"
        if replaced := timer.get("replaces"):
            deadline += f". That drops the deadline {utc(replaced['until'])}, set by {cell(replaced['author'])}"
        template = _CHANGES.get(str(timer.get("change")), "TTL changed for {}")
        outcomes.setdefault((template, deadline), []).append(cell(timer.get("path")))
    lines = []
    for (template, deadline), paths in outcomes.items():
        more = " and other keys" if len(paths) > KEYS_NAMED_MAX else ""
        lines.append(template.format(", ".join(paths[:KEYS_NAMED_MAX]) + more) + deadline)
    return lines
