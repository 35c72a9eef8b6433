"""Convert TOML to JSON.

`tomllib` reports neither the position nor the spelling of a value, so a second pass over the text checks the unquoted
ones. Dates and times become the strings that were written.
"""

import re
import tomllib
from collections import deque
from collections.abc import Iterator

from onevalue.common.errors import NoJsonError
from onevalue.document.excerpts import located
from onevalue.document.formats.literals import EMPTY, TOO_DEEP, Ambiguous, InexactError, float_of, integer_of
from onevalue.document.values import ITEMS_MAX, VALUE_DEPTH_MAX, Value

NESTINGS_MAX = ITEMS_MAX
"""Maximum number of dots and opening brackets outside strings. `tomllib` needs about a kilobyte for each."""

VALUES_MAX = 2 * ITEMS_MAX  # of keys, and of list elements. No write has more, and parsing is slow.

_STRING_OR_COMMENT = r"""
    \#.* | "{3}(?:[^\\]|\\[\s\S]?)*?(?:"{3,5}|\Z) | '{3}[\s\S]*?(?:'{3,5}|\Z) | "(?:[^"\\\n]|\\.)*+"? | '[^'\n]*'?
"""
_TOKEN = re.compile(_STRING_OR_COMMENT + r"| (?P<word>[\w.:+-]+(?:[ ][0-9]{2}:[\w.:+-]+)?) | [=\[\]{}]", re.VERBOSE)
_LONG_KEY = re.compile(rf"(?:\.[ \t]*+[\w-]++[ \t]*+){{{VALUE_DEPTH_MAX}}}")
_POSITION = re.compile(r"(.*) \(at line (\d+), column (\d+)\)", re.DOTALL)
_DATE_OR_TIME = re.compile("[0-9]{4}-|[0-9]{2}:")
_INTEGER = re.compile(r"[-+]?[0-9_]+|0[xob]\w+")

_CLEARER = {
    "Cannot overwrite a value": "duplicate key",
    "Invalid value": "expected a number, true, false, a list, a table or a string in quotes",
}
"""Replacements for messages of `tomllib`."""


def parse_toml(text: str) -> Value:
    """Parse a TOML document. Raise NoJsonError if it is malformed or empty, or has no exact JSON form."""
    _check_bounds(text)
    try:
        tomllib.loads(text + "\n")  # so that an error in the last line has a position
    except tomllib.TOMLDecodeError as error:
        raise _syntax_error(text, str(error)) from None
    except ValueError:  # from `int`, for thousands of digits
        _checked_literals(text)
        raise
    except RecursionError:
        raise NoJsonError(TOO_DEEP) from None
    quoted, floats = _checked_literals(text)
    if not (value := tomllib.loads(quoted, parse_float=lambda _: floats.popleft())):
        raise NoJsonError(EMPTY)
    return value


def _check_bounds(text: str) -> None:
    """Refuse what would take too long or exhaust memory: `tomllib` stores every prefix of a dotted key."""
    masked = re.sub(_STRING_OR_COMMENT, lambda found: "_" * len(found[0]), text, flags=re.VERBOSE)
    if found := _LONG_KEY.search(masked):
        raise located(text, found.start(), TOO_DEEP)
    if sum(map(masked.count, ".[{")) > NESTINGS_MAX:
        raise NoJsonError(f"the file has more than {NESTINGS_MAX} tables, lists and dots")
    if max(masked.count("="), masked.count(",")) > VALUES_MAX:
        raise NoJsonError(f"the file has more than {VALUES_MAX} keys and list elements")


def _checked_literals(text: str) -> tuple[str, deque[Value]]:
    """Return the text with its dates and times in quotes, and the value of each float in it."""
    pieces = []
    end = 0
    floats: deque[Value] = deque()
    for found in _unquoted_values(text):
        word = found[0]
        try:
            if _DATE_OR_TIME.match(word):
                pieces.append(f'{text[end : found.start()]}"{word}"')
                end = found.end()
            elif _INTEGER.fullmatch(word):
                integer_of(word)
            elif word not in {"true", "false"}:
                floats.append(float_of(word))
        except InexactError as error:
            if error.number is None:
                raise located(text, found.start(), str(error)) from None
            floats.append(Ambiguous.of(word, found.start(), str(error), error.number))
    return "".join(pieces) + text[end:], floats


def _unquoted_values(text: str) -> Iterator[re.Match[str]]:
    """Yield the unquoted values of valid TOML. Keys and table names can look the same, and are skipped."""
    is_array = [False]  # for each open bracket
    previous = ""
    for found in _TOKEN.finditer(text):
        token = found[0]
        is_value = previous == "=" or is_array[-1]
        if token in {"[", "{"}:
            is_array.append(found[0] == "[" and is_value)
        elif token in {"]", "}"}:
            is_array.pop()
        elif found["word"] and is_value:
            yield found
        previous = token


def _syntax_error(text: str, message: str) -> NoJsonError:
    if found := _POSITION.fullmatch(message):
        what = found[1]
        lines_before = text.split("\n")[: int(found[2]) - 1]
        at = sum(len(line) + 1 for line in lines_before) + int(found[3]) - 1
    else:
        what = message
        at = len(text.rstrip())
    char = text[at : at + 1]
    if char.isspace() and not char.isascii():
        what = f"invisible character U+{ord(char):04X}: use a plain space"
    return located(text, min(at, len(text)), f"invalid TOML: {_CLEARER.get(what, what[:1].lower() + what[1:])}")
