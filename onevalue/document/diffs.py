"""Show how two values differ, in a few short lines however large they are."""

from onevalue.document.paths import Path, differences, path_text
from onevalue.document.values import Value, canonical

VALUE_SHOWN_MAX = 80
"""Maximum number of characters of a value, or of a path, in the report of a conflict."""

DIFFERENCES_SHOWN_MAX = 5

_CONTEXT_LENGTH = 20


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
        same = next((at for at, pair in enumerate(zip(*texts, strict=False)) if pair[0] != pair[1]), 0)
        start = max(0, same - _CONTEXT_LENGTH)
        lines.append(f"{clipped(path_text(key))}: {' -> '.join(clipped(text, start) for text in texts)}")
    return lines + [f"and {len(found) - len(lines)} more"] * (len(found) > len(lines))
