r"""Glob patterns for KEYS, SCAN and PSUBSCRIBE: `*`, `?`, `[a-z]`, `[^a]`, and `\` to escape a character."""

import re
from typing import Final

from onevalue.features.redis.database import KEYS, RefusalError

PATTERN_SIZE_MAX: Final = 64
"""Maximum size of a pattern in bytes. Exceeding it is an error."""

_TOKENS = re.compile(rb"\*+|\[(\^?)((?:\\.|[^\]]-.|[^\]])*+)\]?|\\?(.)", re.DOTALL)
_RANGES = re.compile(rb"\\(.)|(.)-(.)|(.)", re.DOTALL)


def key_of(pattern: bytes) -> bytes | None:
    """Return the first of KEYS that matches the pattern, or None."""
    if len(pattern) > PATTERN_SIZE_MAX:
        raise RefusalError(f"ERR pattern too long (limit {PATTERN_SIZE_MAX} bytes)")
    return next((key for key in KEYS if matches(key, pattern)), None)


def matches(name: bytes, pattern: bytes) -> bool:
    """Return whether the pattern matches the whole name."""
    ends = {0}  # lengths of the prefixes of the name that match so far
    for token in _TOKENS.finditer(pattern):
        if token[0].startswith(b"*"):
            ends = set(range(min(ends), len(name) + 1))
        else:
            ends = {end + 1 for end in ends if end < len(name) and _matches_character(token, name[end])}
        if not ends:
            return False
    return len(name) in ends


def _matches_character(token: re.Match[bytes], character: int) -> bool:
    if token[3] is not None:
        return token[0] == b"?" or token[3][0] == character
    found = False
    for escaped, first, last, single in _RANGES.findall(token[2]):
        if first:
            low, high = sorted([first, last])
        else:
            low = high = escaped or single
        found = found or low[0] <= character <= high[0]
    return found != bool(token[1])
