"""Parse a value argument: JSON, or `@FILE`. Anything else is rejected with a suggestion."""

import json
import re
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TextIO

from onevalue.cli.sources import STANDARD_INPUT, value_from, warn_about_lost_digits
from onevalue.cli.subcommand import UsageError, path_in, printable, shortened
from onevalue.common.errors import NoJsonError, RemoteProtocolError
from onevalue.common.option_text import variable_in
from onevalue.document.non_json_literals import SPELLINGS, meanings
from onevalue.document.values import USE_STRING, VALUE_SIZE_MAX, Value, parse_value

FILE_MARK = "@"
"""Prefix of a file name, as in curl. JSON never starts with it."""

SET = "onevalue set"
"""Prefix of suggested commands."""

REPAIRED_SIZE_MAX = 200
"""Largest value for which a corrected version is suggested, in bytes."""

_KEY_AND_VALUE = re.compile(
    r"(?!true|false|null)([A-Za-z_][\w.-]*)(?: *: *| +)(true|false|null|[0-9.]+|\"[^\"]*\")", re.IGNORECASE
)
_QUOTES = str.maketrans(dict.fromkeys("'`\u2018\u2019\u201c\u201d\u201e", '"'))
_COMMA_AT_END = re.compile(r'("(?:[^"\\]|\\.)*")|,\s*(?=[\]}])')  # or a string, which is kept
_BARE_WORD = re.compile(r'"(?:[^"\\]|\\.)*"|(?<![^\s{\[,:])[^\s"{}\[\],:]+(?=\s*(?:(:)|[,\]}]))')
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_BEGINNINGS = "{[\"'“”`"  # first characters of input that is meant as JSON


def typed_value(text: str, argument: Callable[[str], str] = str, also: str = "", err: TextIO | None = None) -> Value:
    """Parse a value argument.

    Args:
        text: JSON, or `@FILE`.
        argument: builds the full argument for a suggested value: `.checkout=false` for `false`.
        also: extra advice for the error message on how to pass a string.
        err: receives warnings about numbers that lose digits in a list or an object.

    Raises:
        UsageError: the argument is invalid. The message suggests a correction.
    """
    try:
        if text.startswith(FILE_MARK):
            return _value_in(text.removeprefix(FILE_MARK), argument(json.dumps(text, ensure_ascii=False)), err)
        value = parse_value(text.encode(), VALUE_SIZE_MAX)
    except UnicodeEncodeError:  # Python turns invalid bytes of the command line into surrogates
        raise UsageError("the value is not valid UTF-8") from None
    except NoJsonError as error:
        raise UsageError(_remedy(text, error, lambda spelled: shlex.quote(argument(spelled)), also)) from None
    except RemoteProtocolError as error:
        raise UsageError(error) from None
    if isinstance(value, dict | list):
        warn_about_lost_digits(text, "the value", err)
    return value


def whole_value(arguments: Sequence[str], err: TextIO | None = None) -> Value:
    """Parse a command's single value argument. Raise UsageError like `typed_value`."""
    if found := _KEY_AND_VALUE.fullmatch(" ".join(arguments)):  # checkout false, or checkout: false
        assignment = shlex.quote(f".{found[1]}={SPELLINGS.get(found[2].lower(), found[2])}")
        raise UsageError(f"to set a key, use {assignment}. To write a string, use --string")
    if len(arguments) == 1:
        [text] = arguments
        return typed_value(text, also=f"--string {shlex.quote(printable(shortened(text)))}", err=err)
    meant = json_meant(" ".join(arguments))
    line = "" if meant is None else f": {set_line(meant)}"
    raise UsageError(
        f"the value must be one argument, in single quotes{line}. To set keys, use .percent=25 .color=null"
    )


def set_line(*arguments: str) -> str:
    """Format a suggested `onevalue set` command."""
    return " ".join([SET, *(shlex.quote(printable(each)) for each in arguments)])


def json_meant(text: str) -> str | None:
    """Guess the JSON that `text` is meant to be. Return None if it is ambiguous."""
    with suppress(RemoteProtocolError, UnicodeEncodeError):
        parse_value(text.encode(), VALUE_SIZE_MAX)
        return text
    return _repaired(text) if text[:1] in _BEGINNINGS else meanings(text)[0]


def _value_in(source: str, as_text: str, err: TextIO | None) -> Value:
    """Read the value in a file. `as_text` is the suggestion in case a string was meant."""
    try:
        return value_from(source, err=err)
    except OSError as error:
        what = f"{source} cannot be read: {error.strerror}" if source else "@ must be followed by a file name"
        raise UsageError(f"{printable(what)}. If you meant a string, use {shlex.quote(as_text)}") from None


def _remedy(text: str, error: NoJsonError, argument: Callable[[str], str], also: str) -> str:
    """Explain why an argument is not valid JSON, and suggest a correction."""
    shown = argument(printable(shortened(text)))
    word = text.strip()
    if not word:
        nothing, empty = argument("null"), argument('""')
        why = "for no value" if nothing == "null" else "to remove this key"
        return f"{shown} has no value. Use {nothing} {why}, or {empty} for an empty string"
    if word[0] in _BEGINNINGS:
        repaired = _repaired(word)
        right = f"\nDid you mean {argument(repaired)}" if repaired else ""
        return f"{error.in_file('the value')}{right}"
    if error.what.endswith(USE_STRING):
        return f"{shown}: {error.what}: {argument(json.dumps(word))}"
    if _is_file(word):
        return f"{shown} is not valid JSON. To write this file's contents: {argument(FILE_MARK + word)}"
    found = meanings(word.rstrip(",;") or word)  # pasted from JSON or source code
    if found[0] == "null" and argument("null") != "null":  # null would remove the key
        return f"{shown} is not valid JSON: use {argument('false')} to turn it off, or {argument('null')} to remove it"
    suggestions = [*map(argument, found)]
    if found[-1].startswith('"') and also:
        suggestions.append(also)
    name = variable_in(word)
    why = f"contains {name}, which is not expanded in single quotes. For this exact string," if name else ""
    return f"{shown} {why or 'is not valid JSON:'} use {' or '.join(suggestions)}"


def _repaired(text: str) -> str | None:
    """Fix common mistakes in short JSON: quotes removed by the shell, and other languages' quotes and literals.

    Return None if the result is invalid or ambiguous.
    """
    plain = _COMMA_AT_END.sub(lambda found: found[1] or "", text.translate(_QUOTES))
    found = _BARE_WORD.sub(_in_json, plain)
    with suppress(RemoteProtocolError):
        parse_value(found.encode(), REPAIRED_SIZE_MAX)
        return found
    return None


def _in_json(found: re.Match[str]) -> str:
    word, is_name = found[0], found[1] is not None
    if is_name:
        return json.dumps(word, ensure_ascii=False)
    if word.startswith('"'):
        return word
    first, *others = meanings(word)
    return word if others or word in SPELLINGS or _NUMBER.fullmatch(word) else first


def _is_file(name: str) -> bool:
    try:
        return name != STANDARD_INPUT and path_in(name).is_file()
    except (OSError, ValueError):  # too long, or contains a NUL
        return False
