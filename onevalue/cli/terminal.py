"""Output for people at a terminal: colours, and JSON with line breaks. Pipes and files get neither.

For example: `out.write(styled("healthy", Style.GOOD, out))`.
"""

import json
import os
from enum import StrEnum
from typing import TextIO

from onevalue.cli.subcommand import json_text
from onevalue.common.escaping import escape_controls


class Style(StrEnum):
    """Looks of a text, as parameters of the escape sequence SGR (ECMA-48)."""

    FAINT = "2"
    BAD = "31"
    GOOD = "32"
    WARNING = "33"


def styled(text: str, style: Style, out: TextIO) -> str:
    """Return the text in this style, if `out` is a terminal that has colours and nobody has set NO_COLOR."""
    plain = not out.isatty() or os.environ.get("NO_COLOR") or os.environ.get("TERM", "dumb") == "dumb"
    return text if plain else f"\x1b[{style}m{text}\x1b[0m"


def json_for(value: object, out: TextIO) -> str:
    """Return the line for a JSON value; on a terminal, lines with indentation."""
    text = json_text(value)
    if out.isatty() and isinstance(value, dict | list):
        text = indented(value)
    return text + "\n"


def indented(value: object, *, sort: bool = False) -> str:
    """Return a JSON value with line breaks. Control and direction characters stand as escapes."""
    lines = json.dumps(value, ensure_ascii=False, indent=2, sort_keys=sort).split("\n")
    return "\n".join(map(escape_controls, lines))


def write_json(value: object, out: TextIO) -> None:
    """Write a JSON value: indented on a terminal, otherwise on one line."""
    out.write(json_for(value, out))


_UNITS = (("days", 86400, 2 * 86400), ("h", 3600, 2 * 3600), ("min", 60, 120), ("s", 1, 0))
"""Name, length in seconds, and the shortest time that is given in this unit."""


def span(seconds: object) -> str:
    """Return a time as people say it: "5 min", "3 days"; a dash if it is no number."""
    if not isinstance(seconds, int | float):
        return "-"
    return next((f"{int(seconds / length)} {unit}" for unit, length, least in _UNITS if seconds >= least), "0 s")


def ago(seconds: float) -> str:
    """Return "5 min ago"; "in the future" if two clocks differ that much."""
    return f"{span(seconds)} ago" if seconds > -1 else "in the future"
