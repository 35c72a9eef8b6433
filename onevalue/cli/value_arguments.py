"""Read what people type as a value: JSON, or `@FILE`. What is neither is refused, with what to type instead."""

import json
import re
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TextIO

from onevalue.cli.sources import STANDARD_INPUT, tell_lost_digits, value_from
from onevalue.cli.subcommand import UsageError, path_in, printable, shortened
from onevalue.common.errors import NoJsonError, RemoteProtocolError
from onevalue.common.option_text import variable_in
from onevalue.document.non_json_literals import SPELLINGS, meanings
from onevalue.document.values import AS_TEXT, VALUE_SIZE_MAX, Value, parse_value

FILE_MARK = "@"
"""Begins the name of a file, as with curl. No JSON begins so."""

SET = "onevalue set"
"""Begins each line that a message tells people to type."""

REPAIRED_SIZE_MAX = 200
"""Bytes of a value that a message shows as it is probably meant. People look a longer one up in its file."""

_PART = re.compile(
    r"(?!true|false|null)([A-Za-z_][\w.-]*)(?: *: *| +)(true|false|null|[0-9.]+|\"[^\"]*\")", re.IGNORECASE
)
_QUOTES = str.maketrans(dict.fromkeys("'`\u2018\u2019\u201c\u201d\u201e", '"'))
_COMMA_AT_END = re.compile(r'("(?:[^"\\]|\\.)*")|,\s*(?=[\]}])')  # or a text, which stays as it is
_BARE_WORD = re.compile(r'"(?:[^"\\]|\\.)*"|(?<![^\s{\[,:])[^\s"{}\[\],:]+(?=\s*(?:(:)|[,\]}]))')
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_BEGINNINGS = "{[\"'“”`"  # of what is meant as JSON, with many parts or quotes


def typed_value(text: str, argument: Callable[[str], str] = str, also: str = "", err: TextIO | None = None) -> Value:
    """Return the value that an argument gives.

    Args:
        text: JSON, or `@FILE`.
        argument: returns the whole argument for a value that is spelled so: `.checkout=false` for `false`.
        also: another way to write a text, for the message.
        err: hears of a number that loses digits in a list or an object.

    Raises:
        UsageError: it is neither. The message shows what to type.
    """
    try:
        if text.startswith(FILE_MARK):
            return _value_in(text.removeprefix(FILE_MARK), argument(json.dumps(text, ensure_ascii=False)), err)
        value = parse_value(text.encode(), VALUE_SIZE_MAX)
    except UnicodeEncodeError:  # Python turns invalid bytes of the command line into surrogates
        raise UsageError("the value is no UTF-8") from None
    except NoJsonError as error:
        raise UsageError(_remedy(text, error, lambda spelled: shlex.quote(argument(spelled)), also)) from None
    except RemoteProtocolError as error:
        raise UsageError(error) from None
    if isinstance(value, dict | list):
        tell_lost_digits(text, "the value", err)
    return value


def whole_value(texts: Sequence[str], err: TextIO | None = None) -> Value:
    """Return the value that the only argument of a command gives. Raise UsageError as `typed_value`."""
    if found := _PART.fullmatch(" ".join(texts)):  # checkout false, or checkout: false
        part = shlex.quote(f".{found[1]}={SPELLINGS.get(found[2].lower(), found[2])}")
        raise UsageError(f"to set a part, write {part}. A text is written with --string")
    if len(texts) == 1:
        [text] = texts
        return typed_value(text, also=f"--string {shlex.quote(printable(shortened(text)))}", err=err)
    meant = json_meant(" ".join(texts))
    line = "" if meant is None else f": {set_line(meant)}"
    raise UsageError(f"a value is one argument, in single quotes{line}. Parts are set as .percent=25 .color=null")


def set_line(*arguments: str) -> str:
    """Return the command that writes this, to be shown."""
    return " ".join([SET, *(shlex.quote(printable(each)) for each in arguments)])


def json_meant(text: str) -> str | None:
    """Return the JSON that somebody most likely means who types this text; None if nobody can tell."""
    with suppress(RemoteProtocolError, UnicodeEncodeError):
        parse_value(text.encode(), VALUE_SIZE_MAX)
        return text
    return _repaired(text) if text[:1] in _BEGINNINGS else meanings(text)[0]


def _value_in(source: str, as_text: str, err: TextIO | None) -> Value:
    """Return the value in a file. `as_text` is what to type if its name was meant as a text."""
    try:
        return value_from(source, err=err)
    except OSError as error:
        what = f"{source} cannot be read: {error.strerror}" if source else "@ stands before the name of a file"
        raise UsageError(f"{printable(what)}. If this is a text, write {shlex.quote(as_text)}") from None


def _remedy(text: str, error: NoJsonError, argument: Callable[[str], str], also: str) -> str:
    """Return what is wrong with a text that is no JSON, and what to type instead."""
    shown = argument(printable(shortened(text)))
    word = text.strip()
    if not word:
        nothing, empty = argument("null"), argument('""')
        why = "for nothing" if nothing == "null" else "to remove this part"
        return f"{shown} has no value. Write {nothing} {why}, or {empty} for an empty text"
    if word[0] in _BEGINNINGS:
        repaired = _repaired(word)
        right = f"\nIf you mean this, write {argument(repaired)}" if repaired else ""
        return f"{error.in_file('the value')}{right}"
    if error.what.endswith(AS_TEXT):
        return f"{shown}: {error.what}: {argument(json.dumps(word))}"
    if _is_file(word):
        return f"{shown} is no JSON. To write what is in this file: {argument(FILE_MARK + word)}"
    found = meanings(word.rstrip(",;") or word)  # copied from a line of JSON or of a program
    if found[0] == "null" and argument("null") != "null":  # null would leave programs without the switch
        return (
            f"{shown} is no JSON: write {argument('false')} to turn it off, or {argument('null')} to remove this part"
        )
    ways = [*map(argument, found)]
    if found[-1].startswith('"') and also:
        ways.append(also)
    name = variable_in(word)
    why = f"has {name}, which no shell replaces in single quotes. If you mean this text," if name else "is no JSON:"
    return f"{shown} {why} write {' or '.join(ways)}"


def _repaired(text: str) -> str | None:
    """Return the JSON that a short text with the usual slips means; None if there may be another.

    A shell takes away quotes that do not stand in others, and people write the quotes and words of other languages.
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
    except (OSError, ValueError):  # a long text, or one with a zero in it
        return False
