"""Interpret a value on the command line: JSON, `@FILE`, or an unquoted string.

What an argument means depends on the value that is stored at its key:

- Valid JSON is JSON. But where a key holds a string, a number stays the string that was typed, since a commit hash may
  have only digits. For the whole value, that holds only if the number would lose its spelling, as `1.10` does.
- A number that would lose digits, such as `2.10` or `3.000`, is refused for a key, unless that holds a fraction.
- The percentages and bounds of a flag are always numbers, although `"10%"` may be stored.
- Anything else is a string where a string is stored.
- It is also a string where the key is new or null, unless it looks like broken JSON or is a word such as `off`.
- Where any other type is stored, it is refused.

An empty argument is always refused, because it is usually an unset variable.
"""

import re
from typing import TextIO

from onevalue.cli.inputs.sources import document_from, value_from, warn_about_lost_digits
from onevalue.cli.subcommand import UsageError
from onevalue.common.errors import NoJsonError, RemoteProtocolError, TooLargeError
from onevalue.common.protocol.tags import TAG
from onevalue.common.text.escaping import escape_controls
from onevalue.document.formats.conversion import TOML_EXTENSIONS, YAML_EXTENSIONS
from onevalue.document.formats.literals import InexactError, float_of
from onevalue.document.paths import ABSENT, Path, assignments_for, path_text
from onevalue.document.values import VALUE_SIZE_MAX, Value, canonical, parse_value, type_name
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, SPLIT, is_inside_segment

FILE_MARK = "@"  # Prefix of a file name, as in curl. JSON never starts with it.
_MEANT_AS_JSON = re.compile(r"""'?[\[{"\u201c]|-?[0-9]+\Z""")  # an integer gets here only if it is too large
_KEYWORD = re.compile("true|false|yes|no|on|off|null|none|nil|undefined|nan", re.IGNORECASE)
"""Booleans and nulls of other languages. As strings, most programs would read all of them as true."""

_LEADING_ZERO = re.compile("-?0[0-9]+")
_THOUSANDS = re.compile(r"-?[1-9][0-9]{0,2}\.[0-9]{3}")
_NUMBERS_OF_AUDIENCE = {"percent", "at_least", "below"}

_FORMS = {"a boolean": "true or false", "a number": "a number such as 25 or 0.5"}


def key_name(path: Path) -> str:
    return escape_controls(path_text(path)) if path else "the value"


def require_text(text: str, path: Path = ()) -> None:
    """Raise UsageError if an argument can never be a value, whatever is stored."""
    if not text.strip():
        raise UsageError(f"""nothing was given for {key_name(path)}. Is a variable unset? An empty string is '""'""")
    require_utf8(text)


def require_utf8(text: str) -> None:
    """Raise UsageError if an argument has invalid bytes, which Python turns into surrogates."""
    if re.search("[\ud800-\udfff]", text):
        raise UsageError("the value is not valid UTF-8")


def typed_value(text: str, stored: object = ABSENT, path: Path = (), err: TextIO | None = None) -> Value:
    """Return the value that an argument denotes at `path`, replacing `stored`. Raise UsageError or TooLargeError."""
    require_text(text, path)
    try:
        if text.startswith(FILE_MARK):
            return unwrapped(_value_in(text.removeprefix(FILE_MARK), stored, path, err), err, path)
        value = parse_value(text.encode(), VALUE_SIZE_MAX)
    except NoJsonError as error:
        return _string(text, stored, path, error)
    except TooLargeError:
        raise
    except RemoteProtocolError as error:
        raise UsageError(error) from None
    if path and type_name(value) == "a number":
        return _number_at(path, text.strip(), value, stored)
    if isinstance(stored, str) and _loses_spelling(text, value):
        return text.strip()
    if _loses_spelling(text, value) and err is not None and "." in text and type_name(stored) != "a number":
        err.write(f"onevalue: {text.strip()} is the number {canonical(value).decode()}. A version needs quotes\n")
    if isinstance(value, dict | list):
        warn_about_lost_digits(text, key_name(path), err)
    return unwrapped(value, err, path)


def _number_at(path: Path, word: str, number: Value, stored: object) -> Value:
    """Return what a JSON number denotes at a key. Raise UsageError if it may be a version, or 3.000 for 3000."""
    if _is_number_of_flag(path):
        return number
    if isinstance(stored, str):
        return word
    is_power_of_ten = type(stored) is int and "." not in word  # as in 1e6
    if isinstance(number, float) and not (isinstance(stored, float) or is_power_of_ten):
        try:
            float_of(word)
        except InexactError:
            raise UsageError(_both_ways(path, word, number)) from None
    return number


def _is_number_of_flag(path: Path) -> bool:
    is_in_audience = is_inside_segment(path) or not {ENABLED_FOR, DISABLED_FOR}.isdisjoint(path)
    return path[-2:-1] == (SPLIT,) or (is_in_audience and path[-1] in _NUMBERS_OF_AUDIENCE)


def _both_ways(path: Path, word: str, number: float) -> str:
    stored_as = canonical(number).decode()
    ways = {"For that number": stored_as, "For the string": f'"{word}"'}
    if _THOUSANDS.fullmatch(word):
        ways["For thousands"] = word.replace(".", "")
    return _choice(f"{word} would be stored as {stored_as} in {key_name(path)}", path, ways)


def _choice(problem: str, path: Path, ways: dict[str, str]) -> str:
    lines = [f"  {label}: {escape_controls(assignments_for({path: text}))}" for label, text in ways.items()]
    return "\n".join([f"{problem}. Nothing was written.", *lines])


def depends_on_stored_type(text: str) -> bool:
    try:
        return _loses_spelling(text, parse_value(text.encode(), VALUE_SIZE_MAX))
    except RemoteProtocolError:
        return not text.startswith(FILE_MARK) or text.lower().endswith((*YAML_EXTENSIONS, *TOML_EXTENSIONS))


def _loses_spelling(text: str, value: Value) -> bool:
    return type_name(value) == "a number" and canonical(value).decode() != text.strip()


def unwrapped(value: Value, err: TextIO | None = None, path: Path = ()) -> Value:
    """Return the value inside the output of `onevalue get --json`, unless it is for a key. Otherwise return `value`."""
    if not isinstance(value, dict) or not value.keys() >= {"value", "generation", "origin", "time", "tag"}:
        return value
    if not TAG.fullmatch(str(value["tag"])):
        return value
    if err is not None:
        what = f"storing all of it in {key_name(path)}" if path else f"using the value of state {value['tag']}"
        err.write(f"onevalue: this is the output of `onevalue get --json`: {what}\n")
    return value if path else value["value"]


def _value_in(source: str, stored: object, path: Path, err: TextIO | None) -> Value:
    read = value_from if path else document_from
    try:
        return read(source, err=err, stored=lambda: stored)
    except OSError as error:
        what = f"{source} cannot be read: {error.strerror}" if source else "@ must be followed by a file name"
        raise UsageError(f"{escape_controls(what)}. A string that starts with @ needs JSON's double quotes") from None


def _string(text: str, stored: object, path: Path, error: NoJsonError) -> str:
    """Return an argument that is not JSON as a string, if a string belongs at `path`. Otherwise raise UsageError."""
    if isinstance(stored, str):
        return text
    name = key_name(path)
    kind = type_name(stored)
    word = text.strip()
    if path and _LEADING_ZERO.fullmatch(word):
        ways = {"For the number": re.sub("^(-?)0+(?=.)", r"\1", word), "For the string": f'"{word}"'}
        raise UsageError(_choice(f"{word} is not a JSON number, because of its leading zero", path, ways))
    if _MEANT_AS_JSON.match(word):
        lost_quotes = ""
        if word[0] in "[{" and '"' not in word:
            lost_quotes = "\nIf your shell removes quotes, use @FILE"
        what = f"{name} ({kind})" if path and kind != "null" else name
        raise UsageError(f"{error.in_file(what)}{lost_quotes}")
    if kind != "null":
        other = ". To set a key, use .PATH=VALUE; to replace it with a string, --string"
        if path:  # a version that was once set as a number must be able to become a string again
            other = """. A string needs quotes: '"v1"'""" if kind == "a number" else ""
        raise UsageError(f"{name} is {kind}: use {_FORMS.get(kind, 'JSON or @FILE')}{other}")
    if _KEYWORD.fullmatch(word):
        raise UsageError(f"""{word} is ambiguous for {name}: use true or false, or '"{word}"' for a string""")
    return text
