"""Normalize option values: strip what shells, Docker and systemd leave around them, and parse units.

`docker run --env-file` keeps quotes, Windows files end lines with CR, and `--data-dir=~/x` keeps its `~`. The node and
the command share these rules.
"""

import re
from collections.abc import Mapping
from typing import Final

QUOTES = "\"'`\u201c\u201d\u201e\u2018\u2019"

SECONDS: Final = {
    "ms": 0.001,
    **dict.fromkeys(("s", "sec", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86400),
}
"""The accepted time units, and the length of each in seconds."""

BYTES: Final = {"b": 1, **dict.fromkeys(("k", "kb", "kib"), 1024), **dict.fromkeys(("m", "mb", "mib"), 1024**2)}
"""The accepted size units, as in Docker and nginx."""

_AROUND = re.compile(r"^[\s\ufeff\u200b]+|[\s\ufeff\u200b]+$")
_BETWEEN = re.compile(r"[\s,;]+")
_QUANTITY = re.compile(r"([0-9]+(?:\.[0-9]+)?) ?([a-zA-Z]+)")
_VARIABLE = re.compile(r"\$(?:\{[^}]*\}|[A-Za-z_][A-Za-z0-9_]*)")


def bare(text: str) -> str:
    """Strip whitespace and surrounding quotes. An unmatched quote is kept."""
    text = _AROUND.sub("", text)
    quoted = len(text) > 1 and text[0] in QUOTES and text[-1] in QUOTES
    return _AROUND.sub("", text[1:-1]) if quoted else text


def items(text: str) -> list[str]:
    """Split a list at commas, semicolons or whitespace. The list or its items may be quoted."""
    return [each for part in _BETWEEN.split(bare(text)) if (each := part.strip(QUOTES))]


def in_units(text: str, units: Mapping[str, float]) -> str:
    """Convert a quantity to the base unit: `120` for `2m`. Return other input unchanged."""
    found = _QUANTITY.fullmatch(text)
    factor = units.get(found[2].lower()) if found else None
    return text if found is None or factor is None else f"{float(found[1]) * factor:.12g}"


def variable_in(text: str) -> str | None:
    """Return the first unexpanded `$NAME`; None if there is none."""
    found = _VARIABLE.search(text)
    return None if found is None else found[0]
