"""Show how two values differ, in a few short lines however large they are."""

from collections.abc import Mapping, Sequence
from typing import TypeVar

from onevalue.document.paths import Path, differences, path_text
from onevalue.document.values import Value, canonical

T = TypeVar("T")

VALUE_SHOWN_MAX = 80  # maximum number of characters of a value, or of a path, in the report of a conflict
DIFFERENCES_SHOWN_MAX = 5

_CONTEXT_LENGTH = 20


def first_difference(old: Sequence[T], new: Sequence[T]) -> int:
    """Return the first index at which two strings differ; 0 if one begins with the other."""
    return next((at for at, (one, other) in enumerate(zip(old, new, strict=False)) if one != other), 0)


def json_excerpt(text: bytes, start: int, size_max: int) -> str:
    """Return short JSON whole, and of longer JSON the `size_max` bytes from `start`."""
    if len(text) <= size_max:
        return text.decode()
    end = start + size_max
    return ("…" if start else "") + text[start:end].decode(errors="ignore") + ("…" if end < len(text) else "")


def writer_at(path: Path, writers: Mapping[Path, T]) -> T | None:
    """Return the last of the writers whose key is at or above `path`."""
    return next((each for key, each in reversed([*writers.items()]) if path[: len(key)] == key), None)


def clipped(text: str, start: int = 0) -> str:
    """Return a short text whole, and of a long one the VALUE_SHOWN_MAX characters from `start`."""
    if len(text) <= VALUE_SHOWN_MAX:
        return text
    return "..." * (start > 0) + text[start : start + VALUE_SHOWN_MAX] + "..." * (len(text) > start + VALUE_SHOWN_MAX)


def diff_lines(old: Value, new: Value, path: Path) -> list[str]:
    """Return a bounded diff of the values at `path`, with lines such as `.hosts.7: "a" -> "b"`."""
    found, lines = list(differences(old, new, path)), []
    for key, sides in found[:DIFFERENCES_SHOWN_MAX]:
        texts = [canonical(sides[side]).decode() if side in sides else "nothing" for side in ("old", "new")]
        start = max(0, first_difference(*texts) - _CONTEXT_LENGTH)
        lines.append(f"{clipped(path_text(key))}: {' -> '.join(clipped(text, start) for text in texts)}")
    return lines + [f"and {len(found) - len(lines)} more"] * (len(found) > len(lines))
