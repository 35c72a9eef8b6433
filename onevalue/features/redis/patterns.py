r"""The patterns that KEYS, SCAN and PSUBSCRIBE take: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a plain character."""

import re
from typing import Final

from onevalue.features.redis.database import KEYS, RefusalError

PATTERN_SIZE_MAX: Final = 64
"""Bytes of a pattern of keys or channels; a longer one is refused."""

_PARTS = re.compile(rb"\*+|\[(\^?)((?:\\.|[^\]]-.|[^\]])*+)\]?|\\?(.)", re.DOTALL)
_RANGES = re.compile(rb"\\(.)|(.)-(.)|(.)", re.DOTALL)


def key_of(pattern: bytes) -> bytes | None:
    """Return the name of the value that fits the pattern, the usual one if both do; None if none does."""
    if len(pattern) > PATTERN_SIZE_MAX:
        raise RefusalError(f"ERR a pattern has at most {PATTERN_SIZE_MAX} bytes")
    return next((key for key in KEYS if fits(key, pattern)), None)


def fits(name: bytes, pattern: bytes) -> bool:
    """Return whether the whole name fits the pattern."""
    ends = {0}  # where the part of the name may end that fits the pattern so far
    for part in _PARTS.finditer(pattern):
        if part[0].startswith(b"*"):
            ends = set(range(min(ends), len(name) + 1))
        else:
            ends = {end + 1 for end in ends if end < len(name) and _permits(part, name[end])}
        if not ends:
            return False
    return len(name) in ends


def _permits(part: re.Match[bytes], character: int) -> bool:
    """Return whether a part of a pattern that stands for one character stands for this one."""
    if part[3] is not None:
        return part[0] == b"?" or part[3][0] == character
    found = False
    for escaped, first, last, single in _RANGES.findall(part[2]):
        low, high = sorted([first, last]) if first else [escaped or single] * 2
        found = found or low[0] <= character <= high[0]
    return found != bool(part[1])
