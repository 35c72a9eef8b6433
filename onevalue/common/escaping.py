"""Show text that other people wrote, without letting it steer a terminal, forge a line of a log, or turn its direction.

All letters and signs of all languages stay, also joined emoji and spaces that do not break. Only control characters,
and those that change the direction of the text around them, become codes, as in JSON.
"""

import json
import re

_CODED = re.compile("[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def escape_controls(text: str) -> str:
    """Return the text with codes in place of control and direction characters. In JSON, it stays the same value."""
    return _CODED.sub(lambda found: json.dumps(found[0])[1:-1], text)


def blanked(text: str) -> str:
    """Return the text with a blank in place of each such character, so that it keeps its length."""
    return _CODED.sub(" ", text)


def ellipsized(text: str, length_max: int) -> str:
    """Return at most `length_max` characters, which end in dots if the string was longer."""
    return text if len(text) <= length_max else f"{text[: length_max - 3]}..."
