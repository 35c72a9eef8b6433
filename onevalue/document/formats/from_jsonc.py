"""Convert JSON with comments and trailing commas (JSONC) to JSON.

Both are replaced with spaces, so that syntax errors keep their line and column.
"""

import re

from onevalue.document.excerpts import located

_STRING = r'"[^"\\\n]*(?:\\.[^"\\\n]*)*"?'
_COMMENT = re.compile(rf"{_STRING}|(?P<comment>//.*|/\*(?s:.*?)(?:\*/|(?P<unclosed>\Z)))")
_TRAILING_COMMA = re.compile(rf"{_STRING}|[\[{{:,]\s*,[\s,]*|(?P<comma>,)(?=\s*[\]}}])")  # only after a value


def json_of_jsonc(text: str) -> bytes:
    """Remove comments and trailing commas. Raise NoJsonError for a comment that is never closed."""
    plain = _COMMENT.sub(_without_comment, text)
    return _TRAILING_COMMA.sub(lambda found: " " if found["comma"] else found[0], plain).encode()


def _without_comment(found: re.Match[str]) -> str:
    if found["unclosed"] is not None:
        raise located(found.string, found.start(), "this comment has no closing */")
    return re.sub(".", " ", found[0]) if found["comment"] else found[0]
