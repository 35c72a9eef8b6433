"""The limits of the strictest JSON parsers among flagd's providers, beyond which they reject a whole document."""

from onevalue.document.values import Value

NESTING_MAX = 64
"""Levels of arrays and objects that .NET reads.

flagd's document wraps each value in four levels. A deeper key is omitted with its groups, or is an invalid flag.
"""

KEY_SIZE_MAX = 50_000
"""Java reads this many characters of a key. This counts bytes of UTF-8, which are never fewer.

A longer key is treated like one that is too deep. In `metadata`, only that field is dropped.
"""

FIELD_NESTING_MAX = NESTING_MAX - 3
"""Levels that remain for a field of a definition, in `{"flags": {NAME: {FIELD: ...}}}`."""

LONG_KEY = f"has a key of over {KEY_SIZE_MAX} bytes, which Java's provider cannot read"
TOO_DEEP = "is nested too deeply for .NET's provider"

_CHARACTER_SIZE_MAX = 4


def is_long_key(key: str) -> bool:
    return len(key) * _CHARACTER_SIZE_MAX > KEY_SIZE_MAX and len(key.encode(errors="replace")) > KEY_SIZE_MAX


def why_unreadable(value: Value, nesting_max: int) -> str:
    """Return LONG_KEY or TOO_DEEP if a parser would reject a value, else ""."""
    level = [value] if isinstance(value, dict | list) else []
    for _ in range(nesting_max):
        if not level:
            return ""
        children: list[Value] = []
        keys: list[str] = []
        for container in level:
            if isinstance(container, dict):
                keys += container
                children += container.values()
            else:
                children += container
        if max(map(len, keys), default=0) * _CHARACTER_SIZE_MAX > KEY_SIZE_MAX and any(map(is_long_key, keys)):
            return LONG_KEY
        level = [child for child in children if isinstance(child, (dict, list))]
    return TOO_DEEP if level else ""
