"""Locate JSON syntax errors: the line number, and a caret under the position.

Python's parser finds the position. Its message is replaced where the text there leaves no doubt about the mistake.
"""

import json
import re
from collections.abc import Iterator

from onevalue.common.errors import NoJsonError
from onevalue.common.text.escaping import ellipsized, escape_controls
from onevalue.document.excerpts import excerpt

WORD_SHOWN_MAX = 40

_TOKENS = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*(?:"|\\?\Z)|[\[\]{}]|[^\s"\[\]{}:,]+', re.DOTALL)
_COLON = re.compile(r"\s*:")
_WORD = re.compile(r"[^\W\d][\w.-]*+(?=\s*(?:[,\]}]|\Z))")
_DECIMAL = re.compile(r"-?[0-9]+\.[0-9]+")
_LITERALS = {"true": "true", "false": "false", "null": "null", "none": "null"}

_MESSAGES = {
    "Expecting property": "expected a key in double quotes",
    "Expecting ':'": "expected a colon",
    "Expecting ','": "expected a comma or a closing bracket",
    "Extra data": "unexpected text after the value",
    "Unterminated": 'the string that starts here has no closing "',
    "Invalid control": 'a string has no closing ", or contains an unescaped control character',
    "Invalid \\": "invalid escape: a \\ in a string must be written as \\\\",
}
"""Our wording for the messages of Python's parser, by their prefix."""


def syntax_error(text: str, error: json.JSONDecodeError) -> NoJsonError:
    at = error.pos
    if error.msg.startswith("Illegal trailing comma"):
        at += 1  # Python points at the comma, not after it
    before, after = text[:at].rstrip(), text[at:].lstrip()
    what = next((ours for theirs, ours in _MESSAGES.items() if error.msg.startswith(theirs)), "expected a JSON value")
    if error.msg.startswith(("Unterminated", "Invalid")):
        return _located(text, at, what)
    if not after:
        return _located(text, len(before), "the input ends too early" if before else "the input is empty")
    if before.endswith(",") and after[0] in "]}":
        return _located(text, len(before) - 1, f"trailing comma before {after[0]}")
    word = _WORD.match(after)
    if word and error.msg == "Expecting value":
        literal = _LITERALS.get(word[0].lower())
        advice = f"use {literal}" if literal else "a string needs double quotes"
        what = f"unexpected {escape_controls(ellipsized(word[0], WORD_SHOWN_MAX))}: {advice}"
    return _located(text, len(before) if error.msg.startswith("Expecting '") else at, what)


def rejected_token(text: str, what: str, *, token: str = "", name: str = "") -> NoJsonError:
    """Return an error with the line number for a rejected token, such as NaN, or for a duplicate key."""
    places = (at for at, repeated in _repeated_names(text) if repeated == name)
    if token:
        places = (found.start() for found in _TOKENS.finditer(text) if found[0] == token)
    return _located(text, next(places, 0), what)


def lost_digits(text: str) -> tuple[int, str, str] | None:
    """Find the first decimal that loses digits when stored, such as 1.10. Return its line and both spellings."""
    if not re.search(r"\.[0-9]", text):  # this is only faster
        return None
    for found in _TOKENS.finditer(text):
        if not _DECIMAL.fullmatch(found[0]):
            continue
        stored = repr(float(found[0]))
        if stored != found[0] and "e" not in stored:
            return text.count("\n", 0, found.start()) + 1, found[0], stored
    return None


def _located(text: str, at: int, what: str) -> NoJsonError:
    line = text.count("\n", 0, at) + 1 if "\n" in text.strip() else None
    return NoJsonError(what, line, excerpt(text, at))


def _repeated_names(text: str) -> Iterator[tuple[int, str]]:
    """Yield the position and name of each duplicate key."""
    seen: list[set[str]] = []
    for found in _TOKENS.finditer(text):
        if found[0] in {"{", "["}:
            seen.append(set())
        elif found[0] in {"}", "]"}:
            seen.pop()
        elif found[0].startswith('"') and _COLON.match(text, found.end()):
            name = json.loads(found[0])
            if name in seen[-1]:
                yield found.start(), name
            seen[-1].add(name)
