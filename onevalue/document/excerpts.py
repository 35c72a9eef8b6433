"""Show the part of a long text or value that matters: the position of an error, or a difference."""

from os.path import commonprefix
from unicodedata import category, east_asian_width

from onevalue.common.errors import NoJsonError
from onevalue.common.escaping import blanked
from onevalue.document.paths import Path, differences, path_text
from onevalue.document.values import Value, canonical

SHOWN_MAX = 76
"""Maximum number of characters of a line to show around the error."""

VALUE_SHOWN_MAX = 80
"""Maximum number of characters of a value, or of a path, in the report of a conflict."""

DIFFERENCES_SHOWN_MAX = 5

_CONTEXT_LENGTH = 20
_NO_WIDTH = ("Mn", "Me", "Cf")  # combining accents and joiners


def located(text: str, at: int, what: str) -> NoJsonError:
    """Return the error for a mistake at offset `at`, with its line number and an excerpt."""
    return NoJsonError(what, text.count("\n", 0, at) + 1, excerpt(text, at))


def excerpt(text: str, at: int) -> str:
    """Return the line around offset `at`, with a caret below it; "" if the line is blank."""
    start = text.rfind("\n", 0, at) + 1
    line, column = text[start:].partition("\n")[0].rstrip(), at - start
    if not line:
        return ""
    first = max(0, column - SHOWN_MAX // 2) if len(line) > SHOWN_MAX else 0
    shown = blanked(line[first : first + SHOWN_MAX])
    before = (char for char in shown[: column - first] if category(char) not in _NO_WIDTH)
    margin = sum(1 + (east_asian_width(char) in "WF") for char in before)
    return f"    {shown}\n    {' ' * margin}^"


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
        start = max(0, len(commonprefix(texts)) - _CONTEXT_LENGTH)  # noqa: RUF071  # compares strings, not paths
        lines.append(f"{clipped(path_text(key))}: {' -> '.join(clipped(text, start) for text in texts)}")
    return lines + [f"and {len(found) - len(lines)} more"] * (len(found) > len(lines))
