"""Explain JSON syntax errors, with the line number and a caret under the position.

Python's parser finds the first invalid position. The rules here examine its surroundings and name the likely mistake:
`line 4: trailing comma before }`.
"""

import json
import re
from collections.abc import Iterator
from typing import Final, NamedTuple
from unicodedata import category, east_asian_width, normalize

from onevalue.common.errors import NoJsonError
from onevalue.common.escaping import blanked, ellipsized, escape_controls
from onevalue.document.non_json_literals import as_written, meanings

SHOWN_MAX = 76
"""Maximum number of characters of a line to show around the error."""

WORD_SHOWN_MAX = 40
"""Maximum number of characters of a word to quote in an error."""

MARGIN_MAX = 200
"""Longest line in which a bracket's indentation is considered meaningful."""

_WHITESPACE = " \t\r\n"
_SINGLE = "'`\u00b4\u2018\u2019\u201a\u201b"
_TYPOGRAPHIC = "\u201c\u201d\u201e\u201f\u00ab\u00bb\u2033"
_TOKENS = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*(?:"|\\?\Z)|[\[\]{}]|[^\s"\[\]{}:,]+', re.DOTALL)
_NAME = re.compile(r"[ \t\r\n]*[:=]")
_WORD = re.compile(r"""[^\s",:;=\[\]{}'`]+""")
_ONE_WORD = re.compile(rf'[^\r\n<:;=\[\]{{}}"{_SINGLE}{_TYPOGRAPHIC}]+')
_PHRASE = re.compile(r"""[^\s",:;=\[\]{}'`]+(?: [^\s",:;=\[\]{}'`]+)*(?=\s*[,\]}])""")
_DECIMAL_COMMA = re.compile(r"[0-9.]+,[0-9]+\Z")
_BINARY = re.compile(r"[^\[{\"]{0,20}[\x00-\x08\x0e-\x19\x1c-\x1f]")
_SIGNS = (*',:{}[]"',)
_NO_END = re.compile(f"[{_TYPOGRAPHIC}]")
_NO_WIDTH = ("Mn", "Me", "Cf")  # combining accents and joiners
_CLOSING: Final = {"{": "}", "[": "]"}


class _Mistake(NamedTuple):
    at: int
    what: str


class _Rule(NamedTuple):
    """A pattern for one kind of mistake.

    Attributes:
        last: the set of characters that can precede the error, ignoring whitespace. "" requires the start of the input,
            and None allows anything.
        pattern: a regular expression that must match at the error position.
        what: the message, formatted with the pattern's groups.
        mark: the caret's offset from the end of the preceding text; None for the error position.
        problem: the text with which the message from Python's parser must start.
    """

    last: str | None
    pattern: str
    what: str
    mark: int | None = None
    problem: str = ""


_COLON, _COMMA, _SECOND = "Expecting ':", "Expecting ',", "Extra data"

_FOREIGN_SYNTAX = (
    _Rule(None, "```", "remove the lines with ```"),
    _Rule(None, "<{7}|={7}|>{7}", "unresolved merge conflict: keep one side, and remove the markers"),
    _Rule("", "---|- |%YAML", "this is YAML, not JSON"),
    _Rule("[", r"[\w.-]+\][ \t]*\r?\n\s*[\w.-]+\s*=", "this is TOML or INI, not JSON"),
    _Rule("", r"((?:const|let|var|export|return)\b)", "expected only a value: remove {0}"),
    _Rule(
        None, r"(\$(?:\{\w+\}|[A-Za-z_]\w*))", "{0} was not expanded. Shells do not expand variables in single quotes"
    ),
    _Rule("{", r"(\{[^\n]*?\}\})", "unexpanded template {{{0}"),
    _Rule(None, r"\.\.\.|\u2026", "the input is incomplete here"),
    _Rule(None, r"\(", "lists use [ ], not ( )"),
    _Rule(None, r"//|/\*|#|<!--", "JSON does not allow comments"),
    _Rule("", "<", "this is HTML or XML, not JSON"),
    _Rule("", r"'[{\[\"]", "remove the ' around the value"),
    _Rule(None, f"[{_SINGLE}]", 'single quotes: use " instead'),
    _Rule(None, f"[{_TYPOGRAPHIC}]", 'typographic quotes: use " instead'),
    _Rule(None, r"[\x00-\x1f]", "remove this control character", problem=_SECOND),
    _Rule(None, r"([,;])\s*\Z", "remove this {0}", problem=_SECOND),
    _Rule(None, ";", "use : instead of ;", problem=_COLON),
    _Rule(None, ";", "use a comma instead of ;"),
    _Rule(None, "=", "use : instead of ="),
    _Rule(None, r"\\", 'unexpected \\ outside a string: use a plain "'),
    _Rule(",", r"([\]}])", "trailing comma before {0}", mark=-1),
    _Rule(None, r",\s*([\]}])", "trailing comma before {0}"),
    _Rule(",[{", ",", "extra comma"),
    _Rule(":", r"[,\]}]", "a value is missing after the :"),
    _Rule(":", ":", "extra :"),
)
"""Syntax from other languages, and extra commas."""

_PUNCTUATION = (
    _Rule(None, r"([\]}])", "unmatched {0}", problem=_SECOND),
    _Rule(None, "[,:]", "a list needs [ ] around it, and an object needs {{ }}", problem=_SECOND),
    _Rule(None, "", "a second value starts here, but only one is allowed. For a list, use [1, 2]", problem=_SECOND),
    _Rule(None, "", "a : and a value are missing after this key", mark=0, problem=_COLON),
    _Rule(None, "(?<=[0-9]):[0-9]", "a time or an address is a string, and needs quotes", problem=_COMMA),
    _Rule(None, ":", "key-value pairs need {{ }} around them, not [ ]", problem=_COMMA),
    _Rule(
        None,
        '(?<=")[^"]',
        'a comma is missing after this ". If the quote is part of the string, use \\"',
        mark=-1,
        problem=_COMMA,
    ),
    _Rule(
        None,
        r"(?<=[0-9] )(?![0-9])[^\s\"{}\[\],:]+\s*(?:[,\]}]|\Z)",
        "a string needs quotes, or a comma is missing",
        mark=0,
        problem=_COMMA,
    ),
    _Rule(None, "", "a comma is missing here", mark=0, problem=_COMMA),
    _Rule("{,", "", 'expected a quoted key, as in "checkout": true', problem="Expecting property"),
    _Rule(None, "", "expected a JSON value"),
)
"""Missing or extra punctuation between valid tokens."""


def syntax_error(text: str, error: json.JSONDecodeError) -> NoJsonError:
    """Convert an error from Python's JSON parser into one that names the likely mistake."""
    return _located(text, *_mistake(text, error))


def rejected_token(text: str, what: str, *, token: str = "", name: str = "") -> NoJsonError:
    """Return an error with the line number for a rejected token, such as NaN, or for a duplicate key."""
    places = (at for at, each in _repeated_names(text) if each == name)
    if token:
        places = (found.start() for found in _TOKENS.finditer(text) if found[0] == token)
    return _located(text, next(places, 0), what)


def lost_digits(text: str) -> tuple[int, str, str] | None:
    """Find the first number that loses digits when stored, such as 1.10.

    Return the line number, the number as typed and the number as stored; or None if no number loses digits.
    """
    numbers = (found for found in _TOKENS.finditer(text) if found[0][0] in "-0123456789")
    return next(
        ((text.count("\n", 0, each.start()) + 1, each[0], new) for each in numbers if (new := as_written(each[0]))),
        None,
    )


def _located(text: str, at: int, what: str) -> NoJsonError:
    """Return the error for a mistake at offset `at`, with its line."""
    start, end = text.rfind("\n", 0, at) + 1, text.find("\n", at)
    line = text[start:] if end < 0 else text[start:end]
    number = text.count("\n", 0, at) + 1 if "\n" in text.strip() else None
    return NoJsonError(what, number, _excerpt(line.rstrip(), at - start))


def _excerpt(line: str, at: int) -> str:
    """Return the line around a position, with a caret below it."""
    if not line:
        return ""
    first = max(0, at - SHOWN_MAX // 2) if len(line) > SHOWN_MAX else 0
    shown = blanked(line[first : first + SHOWN_MAX])
    widths = (1 + (east_asian_width(char) in "WF") for char in shown[: at - first] if category(char) not in _NO_WIDTH)
    margin = sum(widths)
    return f"    {shown}\n    {' ' * margin}^"


def _mistake(text: str, error: json.JSONDecodeError) -> _Mistake:
    at, word = error.pos, text.strip()
    if error.msg.startswith(("Unterminated", "Invalid")):
        return _in_string(text, at, error.msg)
    if _BINARY.match(text):
        return _Mistake(0, "this is a binary file")
    if word and _ONE_WORD.fullmatch(word):
        return _invalid_word(text.index(word), word)
    while text[at : at + 1] and text[at] in _WHITESPACE:
        at += 1
    before = text[:at].rstrip(_WHITESPACE)
    if at == len(text):
        return _at_end(text, before)
    if not text[at].isascii() and (plain := normalize("NFKC", text[at])) in _SIGNS:  # full-width punctuation
        return _Mistake(at, f"use {plain} instead of {text[at]}")
    return (
        _wrong_quote(before)
        or _by_rule(_FOREIGN_SYNTAX, text, at, before, error.msg)
        or _wrong_word(text, at, error.msg)
        or _wrong_bracket(text, at, error.msg)
        or _by_rule(_PUNCTUATION, text, at, before, error.msg)
        or _Mistake(at, error.msg)
    )


def _by_rule(rules: tuple[_Rule, ...], text: str, at: int, before: str, problem: str) -> _Mistake | None:
    """Return the mistake described by the first `_Rule` that matches at the error position."""
    for rule in rules:
        found = re.compile(rule.pattern).match(text, at)
        fits = rule.last is None or (before[-1:] and before[-1] in rule.last if rule.last else not before)
        if found and fits and problem.startswith(rule.problem):
            return _Mistake(
                at if rule.mark is None else len(before) + rule.mark, rule.what.format(*map(_shortened, found.groups()))
            )
    return None


def _in_string(text: str, at: int, problem: str) -> _Mistake:
    """Explain an error inside a string."""
    if problem.startswith("Unterminated"):
        return _Mistake(at, 'the string that starts here has no closing "')
    if "escape" in problem and text[text.rfind("\\", 0, at + 2) :].startswith("\\'"):
        return _Mistake(text.rfind("\\", 0, at + 2), "a ' in a string needs no \\ before it")
    if "escape" in problem:
        return _Mistake(text.rfind("\\", 0, at + 2), "a \\ in a string must be written as \\\\")
    if text[at] == "\n":
        return _Mistake(at, 'this string has no closing ". A line break in a string must be written as \\n')
    return _Mistake(at, f"a control character in a string must be written as {json.dumps(text[at])[1:-1]}")


def _at_end(text: str, before: str) -> _Mistake:
    """Explain input that ends too early."""
    if not before:
        return _Mistake(0, "the input is empty. For no value, use null")
    if (bracket := _unclosed(text)) is None:
        return _Mistake(len(before), "a value is missing at the end")
    return _Mistake(bracket, f"this {text[bracket]} is never closed: a {_CLOSING[text[bracket]]} is missing")


def _wrong_quote(before: str) -> _Mistake | None:
    """Detect a typographic quote that was meant to close the preceding string."""
    if not before.endswith('"') or (quote := _NO_END.search(before, before.rfind('"', 0, -1) + 1)) is None:
        return None
    return _Mistake(quote.start(), f'this quote does not close the string: use " instead of {quote[0]}')


def _wrong_word(text: str, at: int, problem: str) -> _Mistake | None:
    """Detect an unquoted word, or a number in another notation."""
    start = at
    while start and _WORD.fullmatch(text[start - 1]):  # in 01, Python has consumed the 0
        start -= 1
    found = _WORD.match(text, start)
    is_next = start == at and problem.startswith((_COMMA, _SECOND))  # a valid value that lacks a separator
    if found is None or found.end() == at or is_next or problem.startswith(_COLON):
        return None
    near = text[max(0, start - WORD_SHOWN_MAX) : found.end()] if len(found[0]) < WORD_SHOWN_MAX else ""
    if "property name" in problem and (number := _DECIMAL_COMMA.search(near)):
        return _invalid_word(found.end() - len(number[0]), number[0])
    if "property name" in problem or _NAME.match(text, found.end()):
        name = json.dumps(_shortened(found[0]), ensure_ascii=False)
        around = "" if text[:start].strip() else f", and an object needs {{ }}: {{{name}: 1}}"
        return _Mistake(start, f"keys need double quotes: {name}{around}")
    phrase = _PHRASE.match(text, start) if problem.startswith("Expecting value") else None
    return _invalid_word(start, (phrase or found)[0])


def _invalid_word(at: int, word: str) -> _Mistake:
    return _Mistake(at, f"{_shortened(word)} is not valid JSON: use {' or '.join(map(_shortened, meanings(word)))}")


def _wrong_bracket(text: str, at: int, problem: str) -> _Mistake | None:
    """Detect a closing bracket that does not match the open one."""
    if text[at] not in "]}" or problem.startswith((_COLON, _SECOND)):
        return None
    if (opening := _unclosed(text[:at])) is None:
        return _Mistake(at, f"unmatched {text[at]}")
    kind = text[opening]
    if _CLOSING[kind] != text[at]:
        return _Mistake(at, f"use {_CLOSING[kind]} instead of {text[at]} to close the open {kind}")
    return _Mistake(at, f"a value is missing before {text[at]}")


def _unclosed(text: str) -> int | None:
    """Return the position of an unmatched bracket, or None.

    Indentation is the clue: if a pair of brackets is indented differently, a bracket is probably missing between them.
    """
    open_: list[int] = []
    suspect = None
    for found in _TOKENS.finditer(text):
        if found[0] in {"{", "["}:
            open_.append(found.start())
        elif found[0] in {"}", "]"} and open_:
            partner = open_.pop()
            if suspect is None and _margin(text, found.start()) not in {None, _margin_of_line(text, partner)}:
                suspect = partner
    if not open_:
        return None
    return open_[-1] if suspect is None else suspect


def _margin(text: str, at: int) -> str | None:
    """Return the indentation before a position; None on the first line, or if other text precedes it."""
    start = text.rfind("\n", max(0, at - MARGIN_MAX), at) + 1
    return None if start == 0 or text[start:at].strip() else text[start:at]


def _margin_of_line(text: str, at: int) -> str:
    """Return the indentation of the line that contains a position."""
    line = text[text.rfind("\n", max(0, at - MARGIN_MAX), at) + 1 : at + 1]
    return line[: len(line) - len(line.lstrip())]


def _repeated_names(text: str) -> Iterator[tuple[int, str]]:
    """Yield the position and name of each duplicate key."""
    seen: list[set[str]] = []
    for found in _TOKENS.finditer(text):
        if found[0] in {"{", "["}:
            seen.append(set())
        elif found[0] in {"}", "]"}:
            seen.pop()
        elif found[0].startswith('"') and _NAME.match(text, found.end()):
            name = json.loads(found[0])
            if name in seen[-1]:
                yield found.start(), name
            seen[-1].add(name)


def _shortened(word: str) -> str:
    return escape_controls(ellipsized(word, WORD_SHOWN_MAX))
