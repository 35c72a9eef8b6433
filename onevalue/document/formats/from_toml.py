"""Convert TOML to JSON.

`tomllib` reports neither the position nor the spelling of a value, so a second pass over the text checks the unquoted
ones.
"""

import re
import tomllib
from collections.abc import Iterator

from onevalue.common.errors import NoJsonError
from onevalue.document.excerpts import located
from onevalue.document.formats.literals import EMPTY, InexactError, float_of, integer_of, needs_quotes
from onevalue.document.values import VALUE_DEPTH_MAX, canonical

_TOKEN = re.compile(
    r"""\#.*
      | "{3}(?:[^\\]|\\[\s\S])*?"{3,5} | '{3}[\s\S]*?'{3,5} | "(?:[^"\\]|\\.)*" | '[^']*'
      | (?P<word>[\w.:+-]+)
      | [=\[\]{}]
    """,
    re.VERBOSE,
)
_POSITION = re.compile(r"(.*) \(at line (\d+), column (\d+)\)", re.DOTALL)
_DATE_OR_TIME = re.compile("[0-9]{4}-|[0-9]{2}:")
_INTEGER = re.compile(r"[-+]?[0-9_]+|0[xob]\w+")

_CLEARER = {
    "Cannot overwrite a value": "duplicate key",
    "Invalid value": "expected a number, true, false, a list, a table or a string in quotes",
}
"""Replacements for messages of `tomllib`."""


def json_of_toml(text: str) -> bytes:
    """Convert a TOML document. Raise NoJsonError if it is malformed or empty, or has no exact JSON form."""
    try:
        value = tomllib.loads(text + "\n")  # so that an error in the last line has a position
        _check_literals(text)
        if not value:
            raise NoJsonError(EMPTY)
        return canonical(value)
    except tomllib.TOMLDecodeError as error:
        raise _syntax_error(text, str(error)) from None
    except ValueError:  # from `int`, for thousands of digits
        _check_literals(text)
        raise
    except RecursionError:
        raise NoJsonError(f"the value is nested more than {VALUE_DEPTH_MAX} levels deep") from None


def _check_literals(text: str) -> None:
    for found in _unquoted_values(text):
        try:
            _check_literal(found[0])
        except InexactError as error:
            raise located(text, found.start(), str(error)) from None


def _check_literal(word: str) -> None:
    if _DATE_OR_TIME.match(word):
        raise needs_quotes(word, "is a date or a time, which JSON does not have")
    if _INTEGER.fullmatch(word):
        integer_of(word)
    elif word not in {"true", "false"}:
        float_of(word)


def _unquoted_values(text: str) -> Iterator[re.Match[str]]:
    """Yield the unquoted values of valid TOML. Keys and table names can look the same, and are skipped."""
    is_array = [False]  # for each open bracket
    previous = ""
    for found in _TOKEN.finditer(text):
        token, is_value = found[0], previous == "=" or is_array[-1]
        if token in {"[", "{"}:
            is_array.append(found[0] == "[" and is_value)
        elif token in {"]", "}"}:
            is_array.pop()
        elif found["word"] and is_value:
            yield found
        previous = token


def _syntax_error(text: str, message: str) -> NoJsonError:
    if found := _POSITION.fullmatch(message):
        what, lines_before = found[1], text.split("\n")[: int(found[2]) - 1]
        at = sum(len(line) + 1 for line in lines_before) + int(found[3]) - 1
    else:
        what, at = message, len(text.rstrip())
    if (char := text[at : at + 1]).isspace() and not char.isascii():
        what = f"invisible character U+{ord(char):04X}: use a plain space"
    return located(text, min(at, len(text)), f"invalid TOML: {_CLEARER.get(what, what[:1].lower() + what[1:])}")
