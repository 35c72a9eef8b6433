"""Say what is wrong in a text that is no JSON: the mistake in words, its line, and a mark under the place.

Python's reader finds the first place that cannot be right. The rules here look at what stands around it, and name what
people have most likely done: `line 4: a comma too many before }`.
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
"""Characters of a line that are shown around the mistake."""

WORD_SHOWN_MAX = 40
"""Characters of a word that is quoted."""

MARGIN_MAX = 200
"""Characters of a line in which a bracket is looked at for its place. In a longer line, places say nothing."""

_BLANKS = " \t\r\n"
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
_NO_WIDTH = ("Mn", "Me", "Cf")  # accents that stand above letters, and joiners
_CLOSING: Final = {"{": "}", "[": "]"}


class _Mistake(NamedTuple):
    at: int
    what: str


class _Rule(NamedTuple):
    """What a mistake looks like.

    Attributes:
        last: the last character before the place that is no blank must be one of these; "" if there must be none.
        pattern: matches what stands at the place.
        what: the mistake in words, with the groups of the pattern.
        mark: where the mark stands, counted from the end of what is before; None for the place itself.
        problem: the words of Python's reader begin so.
    """

    last: str | None
    pattern: str
    what: str
    mark: int | None = None
    problem: str = ""


_COLON, _COMMA, _SECOND = "Expecting ':", "Expecting ',", "Extra data"

_HABITS = (
    _Rule(None, "```", "take out the lines with ```"),
    _Rule(None, "<{7}|={7}|>{7}", "a merge conflict is left here: keep one side, and take out its marks"),
    _Rule("", "---|- |%YAML", "this is YAML, and no JSON"),
    _Rule("[", r"[\w.-]+\][ \t]*\r?\n\s*[\w.-]+\s*=", "this is TOML or INI, and no JSON"),
    _Rule("", r"((?:const|let|var|export|return)\b)", "only the value belongs here: take out {0}"),
    _Rule(None, r"(\$(?:\{\w+\}|[A-Za-z_]\w*))", "nobody has replaced {0}. In single quotes, no shell does"),
    _Rule("{", r"(\{[^\n]*?\}\})", "a template is left here: nobody has replaced {{{0}"),
    _Rule(None, r"\.\.\.|\u2026", "something was left out here"),
    _Rule(None, r"\(", "a list has [ ] around it, not ( )"),
    _Rule(None, r"//|/\*|#|<!--", "JSON has no comments: take this one out"),
    _Rule("", "<", "this is HTML or XML"),
    _Rule("", r"'[{\[\"]", "take out the ' before and after all of it"),
    _Rule(None, f"[{_SINGLE}]", 'single quotes: write " in their place'),
    _Rule(None, f"[{_TYPOGRAPHIC}]", 'typographic quotes: write " in their place'),
    _Rule(None, r"[\x00-\x1f]", "a control character is left here: take it out", problem=_SECOND),
    _Rule(None, r"([,;])\s*\Z", "take out this {0}", problem=_SECOND),
    _Rule(None, ";", "write : in place of ;", problem=_COLON),
    _Rule(None, ";", "write a comma in place of ;"),
    _Rule(None, "=", "write : in place of ="),
    _Rule(None, r"\\", 'a \\ before a quote that is none of a text: write only "'),
    _Rule(",", r"([\]}])", "a comma too many before {0}", mark=-1),
    _Rule(None, r",\s*([\]}])", "a comma too many before {0}"),
    _Rule(",[{", ",", "a comma too many"),
    _Rule(":", r"[,\]}]", "a value is missing after the :"),
    _Rule(":", ":", "a : too many"),
)
"""What other languages have, and JSON has not, and commas that are too many."""

_ORDER = (
    _Rule(None, r"([\]}])", "a {0} too many", problem=_SECOND),
    _Rule(None, "[,:]", "a list needs [ ] around it, and names with their values {{ }}", problem=_SECOND),
    _Rule(
        None, "", "here begins a second value, and there can be only one. A list is written as [1, 2]", problem=_SECOND
    ),
    _Rule(None, "", "a : and a value are missing after this name", mark=0, problem=_COLON),
    _Rule(None, "(?<=[0-9]):[0-9]", "a time or an address is a text: write it in quotes", problem=_COMMA),
    _Rule(None, ":", "names with their values need {{ }} around them, not [ ]", problem=_COMMA),
    _Rule(
        None,
        '(?<=")[^"]',
        'a comma is missing behind this ", or it belongs to the text: then write \\"',
        mark=-1,
        problem=_COMMA,
    ),
    _Rule(
        None,
        r"(?<=[0-9] )(?![0-9])[^\s\"{}\[\],:]+\s*(?:[,\]}]|\Z)",
        "a text needs quotes, or a comma is missing",
        mark=0,
        problem=_COMMA,
    ),
    _Rule(None, "", "a comma is missing here", mark=0, problem=_COMMA),
    _Rule("{,", "", 'a name in quotes belongs here, as in "checkout": true', problem="Expecting property"),
    _Rule(None, "", "no value of JSON begins like this"),
)
"""What is missing, or too many, between parts that are right in themselves."""


def no_json(text: str, error: json.JSONDecodeError) -> NoJsonError:
    """Return the error for a text in which Python's reader has found a fault."""
    return _located(text, *_mistake(text, error))


def unfit(text: str, what: str, *, token: str = "", name: str = "") -> NoJsonError:
    """Return the error for a number or word that nodes do not take, such as NaN, or a name that an object has twice."""
    places = (at for at, each in _repeated_names(text) if each == name)
    if token:
        places = (found.start() for found in _TOKENS.finditer(text) if found[0] == token)
    return _located(text, next(places, 0), what)


def lost_digits(text: str) -> tuple[int, str, str] | None:
    """Return the first number of a JSON text that nodes write with fewer digits, as 1.1 for 1.10; None for most texts.

    That is its line, the number, and what is written.
    """
    numbers = (found for found in _TOKENS.finditer(text) if found[0][0] in "-0123456789")
    return next(
        ((text.count("\n", 0, each.start()) + 1, each[0], new) for each in numbers if (new := as_written(each[0]))),
        None,
    )


def _located(text: str, at: int, what: str) -> NoJsonError:
    """Return the error for a mistake at this character, with its line."""
    start, end = text.rfind("\n", 0, at) + 1, text.find("\n", at)
    line = text[start:] if end < 0 else text[start:end]
    number = text.count("\n", 0, at) + 1 if "\n" in text.strip() else None
    return NoJsonError(what, number, _excerpt(line.rstrip(), at - start))


def _excerpt(line: str, at: int) -> str:
    """Return the part of a line around a place, and below it a mark."""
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
        return _in_text(text, at, error.msg)
    if _BINARY.match(text):
        return _Mistake(0, "this is no text, but a file of another program")
    if word and _ONE_WORD.fullmatch(word):
        return _no_word(text.index(word), word)
    while text[at : at + 1] and text[at] in _BLANKS:
        at += 1
    before = text[:at].rstrip(_BLANKS)
    if at == len(text):
        return _at_end(text, before)
    if not text[at].isascii() and (plain := normalize("NFKC", text[at])) in _SIGNS:  # as Chinese keyboards write it
        return _Mistake(at, f"write {plain} in place of {text[at]}")
    return (
        _wrong_quote(before)
        or _by_rule(_HABITS, text, at, before, error.msg)
        or _wrong_word(text, at, error.msg)
        or _wrong_bracket(text, at, error.msg)
        or _by_rule(_ORDER, text, at, before, error.msg)
        or _Mistake(at, error.msg)
    )


def _by_rule(rules: tuple[_Rule, ...], text: str, at: int, before: str, problem: str) -> _Mistake | None:
    """Return the mistake that the first rule names which fits."""
    for rule in rules:
        found = re.compile(rule.pattern).match(text, at)
        fits = rule.last is None or (before[-1:] and before[-1] in rule.last if rule.last else not before)
        if found and fits and problem.startswith(rule.problem):
            return _Mistake(
                at if rule.mark is None else len(before) + rule.mark, rule.what.format(*map(_cut, found.groups()))
            )
    return None


def _in_text(text: str, at: int, problem: str) -> _Mistake:
    """Return the mistake within a text in quotes."""
    if problem.startswith("Unterminated"):
        return _Mistake(at, 'the text that begins here has no " at its end')
    if "escape" in problem and text[text.rfind("\\", 0, at + 2) :].startswith("\\'"):
        return _Mistake(text.rfind("\\", 0, at + 2), "a ' in a text needs no \\ before it")
    if "escape" in problem:
        return _Mistake(text.rfind("\\", 0, at + 2), "a \\ in a text is written as \\\\")
    if text[at] == "\n":
        return _Mistake(at, 'a " is missing at the end of this text. A line break in a text is written as \\n')
    return _Mistake(at, f"a control character in a text is written as {json.dumps(text[at])[1:-1]}")


def _at_end(text: str, before: str) -> _Mistake:
    """Return the mistake in a text that ends too early."""
    if not before:
        return _Mistake(0, "there is nothing. Write null if you mean that")
    if (bracket := _unclosed(text)) is None:
        return _Mistake(len(before), "a value is missing at the end")
    return _Mistake(bracket, f"this {text[bracket]} is never closed: a {_CLOSING[text[bracket]]} is missing")


def _wrong_quote(before: str) -> _Mistake | None:
    """Return the quote of a word processor that was meant to end the text before."""
    if not before.endswith('"') or (quote := _NO_END.search(before, before.rfind('"', 0, -1) + 1)) is None:
        return None
    return _Mistake(quote.start(), f'this quote does not end a text: write " in place of {quote[0]}')


def _wrong_word(text: str, at: int, problem: str) -> _Mistake | None:
    """Return a word without quotes, or a number that JSON writes in another way."""
    start = at
    while start and _WORD.fullmatch(text[start - 1]):  # of 01, Python has taken the 0 for a number
        start -= 1
    found = _WORD.match(text, start)
    is_next = start == at and problem.startswith((_COMMA, _SECOND))  # a value that is right in itself
    if found is None or found.end() == at or is_next or problem.startswith(_COLON):
        return None
    near = text[max(0, start - WORD_SHOWN_MAX) : found.end()] if len(found[0]) < WORD_SHOWN_MAX else ""
    if "property name" in problem and (number := _DECIMAL_COMMA.search(near)):
        return _no_word(found.end() - len(number[0]), number[0])
    if "property name" in problem or _NAME.match(text, found.end()):
        name = json.dumps(_cut(found[0]), ensure_ascii=False)
        around = "" if text[:start].strip() else f", and {{ }} stand around all: {{{name}: 1}}"
        return _Mistake(start, f"a name needs quotes: {name}{around}")
    phrase = _PHRASE.match(text, start) if problem.startswith("Expecting value") else None
    return _no_word(start, (phrase or found)[0])


def _no_word(at: int, word: str) -> _Mistake:
    return _Mistake(at, f"{_cut(word)} is no JSON: write {' or '.join(map(_cut, meanings(word)))}")


def _wrong_bracket(text: str, at: int, problem: str) -> _Mistake | None:
    """Return a closing bracket that does not fit the one that is open."""
    if text[at] not in "]}" or problem.startswith((_COLON, _SECOND)):
        return None
    if (opening := _unclosed(text[:at])) is None:
        return _Mistake(at, f"a {text[at]} too many")
    kind = text[opening]
    if _CLOSING[kind] != text[at]:
        return _Mistake(at, f"write {_CLOSING[kind]} in place of {text[at]}, as a {kind} is open")
    return _Mistake(at, f"a value is missing before {text[at]}")


def _unclosed(text: str) -> int | None:
    """Return the place of a bracket without its partner; None if each has one.

    If a closing bracket stands less far to the right than the line of its partner, one was forgotten in between.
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
    """Return the blanks before this place in its line; None if there is more, or no line before."""
    start = text.rfind("\n", max(0, at - MARGIN_MAX), at) + 1
    return None if start == 0 or text[start:at].strip() else text[start:at]


def _margin_of_line(text: str, at: int) -> str:
    """Return the blanks at the start of the line in which this place is."""
    line = text[text.rfind("\n", max(0, at - MARGIN_MAX), at) + 1 : at + 1]
    return line[: len(line) - len(line.lstrip())]


def _repeated_names(text: str) -> Iterator[tuple[int, str]]:
    """Yield each name that its object has had before, and where."""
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


def _cut(word: str) -> str:
    return escape_controls(ellipsized(word, WORD_SHOWN_MAX))
