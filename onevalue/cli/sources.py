"""Read what users name as the source of a value: a file, or `-` for standard input."""

import sys
from typing import TextIO

from onevalue.cli.subcommand import path_in
from onevalue.common.errors import NoJsonError, RemoteProtocolError, TooLargeError
from onevalue.common.text_files import text_of
from onevalue.document.values import VALUE_SIZE_MAX, Value, parse_value

STANDARD_INPUT = "-"

SOURCE_SIZE_MAX = 16 * VALUE_SIZE_MAX
"""Bytes that are read of a source. Only the value in it is sent, so indentation has more room here than in HTTP."""


def value_from(source: str, size_max: int = VALUE_SIZE_MAX, name: str = "", err: TextIO | None = None) -> Value:
    """Return the value in a file, or on standard input.

    Args:
        source: path of the file, or `-`.
        size_max: bytes of canonical JSON that the value may have.
        name: what messages call the text, if that is not the source.
        err: hears of a number that loses digits.

    Raises:
        RemoteProtocolError: there is no JSON, or too much. The message names the source, and the line of a mistake.
        OSError: the file cannot be read.
    """
    name = name or ("standard input" if source == STANDARD_INPUT else source)
    text = content_of(source, SOURCE_SIZE_MAX)
    if len(text) > SOURCE_SIZE_MAX:
        bound = f"a value has at most {size_max} bytes of canonical JSON"
        raise TooLargeError(f"{name} has more than {SOURCE_SIZE_MAX} bytes, and {bound}")
    try:
        value = parse_value(text, size_max)
    except NoJsonError as error:
        raise RemoteProtocolError(error.in_file(name)) from None
    tell_lost_digits(text_of(text), name, err)
    return value


def tell_lost_digits(text: str, name: str, err: TextIO | None) -> None:
    """Say in which line of a JSON text a version stands without its quotes, most likely."""
    if err is None:
        return
    from onevalue.document.syntax_errors import lost_digits  # noqa: PLC0415  # `onevalue get` must start quickly

    if (found := lost_digits(text)) is not None:
        line, number, written = found
        err.write(f"onevalue: {name}, line {line}: {number} is the number {written}. A version needs quotes\n")


def content_of(source: str, size_max: int) -> bytes:
    """Return the bytes of a file or of standard input, and at most one more than `size_max` of them."""
    if source == STANDARD_INPUT:
        return sys.stdin.buffer.read(size_max + 1)
    with path_in(source).open("rb") as file:
        return file.read(size_max + 1)
