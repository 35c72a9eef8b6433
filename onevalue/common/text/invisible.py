"""Characters that nobody sees, which come along when text is copied from a chat or a wiki.

Persian, the Indic scripts and emoji need joiners and selectors. So those count only where they have no effect: at the
start, or after a Latin character.
"""

import json
import re
import unicodedata

_INVISIBLE = re.compile(
    r"""
    [\u00ad\u034f\u061c\u115f\u1160\u200b\u200e\u200f\u202a-\u202e\u2060-\u206f\u3164\ufeff\uffa0]
    | (?<![^\x00-\x7f\xc0-\u024f])                       # at the start, or after a Latin character:
      [\u200c\u200d\ufe00-\ufe0f\U000e0000-\U000e0fff]+  # joiners, variation selectors and tags,
      (?!\u20e3)                                         # except in a keycap emoji
    """,
    re.VERBOSE,
)


def invisible_in(text: str) -> str:
    """Name the first invisible character, as in "U+200B ZERO WIDTH SPACE"; "" if there is none."""
    found = None if text.isascii() else _INVISIBLE.search(text)
    if found is None:
        return ""
    character = found[0][0]
    return f"U+{ord(character):04X} {unicodedata.name(character, '')}".strip()


def escape_invisible(json_text: str) -> str:
    """Escape the invisible characters in JSON, which does not change its meaning."""
    return _INVISIBLE.sub(lambda found: json.dumps(found[0])[1:-1], json_text)


def without_invisible(text: str) -> str:
    return _INVISIBLE.sub("", text)
