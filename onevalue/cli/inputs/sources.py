"""Read a value from a file, or from standard input (`-`). The extension selects JSON, YAML or TOML."""

import sys
from collections.abc import Callable
from functools import cache
from typing import Any, TextIO

from onevalue.cli.output.progress import activity, without_progress
from onevalue.cli.subcommand import path_in
from onevalue.common.errors import NoJsonError, RemoteProtocolError, TooLargeError
from onevalue.common.text.decoding import decode_text
from onevalue.document.formats.conversion import SOURCE_SIZE_MAX, Typing, json_of
from onevalue.document.paths import ABSENT
from onevalue.document.values import VALUE_SIZE_MAX, Value, parse_value
from onevalue.flags.imports.unconverted import FILE_SIZE_MAX, refuse_large_unconverted, refuse_unconverted

STANDARD_INPUT = "-"


def value_from(
    source: str,
    size_max: int = VALUE_SIZE_MAX,
    name: str = "",
    err: TextIO | None = None,
    *,
    stored: Callable[[], Any] = lambda: ABSENT,
    assumes_numbers: bool = False,
) -> Value:
    """Read and parse a value.

    Args:
        name: what to call the source in messages, if not its path.
        stored: returns the document whose types decide what ambiguous literals, such as `off` or `0.10`, mean.
        assumes_numbers: whether `0.10` is a number even if none is stored.

    Raises:
        RemoteProtocolError: the content is invalid or too large. The message names the source and the line.
        OSError: the file cannot be read.
    """
    name = name or ("standard input" if source == STANDARD_INPUT else source)
    text = content_of(source, SOURCE_SIZE_MAX)
    if len(text) > SOURCE_SIZE_MAX:
        bound = f"a value is limited to {size_max} bytes of canonical JSON"
        raise TooLargeError(f"{name} exceeds {SOURCE_SIZE_MAX} bytes, and {bound}")

    def warn(warning: NoJsonError) -> None:
        if err is not None:
            err.write(f"onevalue: {name}, line {warning.line}: {warning.what}\n")

    try:
        with activity(f"reading {name}"):
            text = json_of(text, source, Typing(cache(stored), warn, assumes_numbers))
        value = parse_value(text, size_max)
    except NoJsonError as error:
        raise RemoteProtocolError(error.in_file(name)) from None
    warn_about_lost_digits(decode_text(text), name, err)
    return value


def document_from(
    source: str,
    size_max: int = VALUE_SIZE_MAX,
    err: TextIO | None = None,
    *,
    stored: Callable[[], Any] = lambda: ABSENT,
    assumes_numbers: bool = False,
) -> Value:
    """Like `value_from`, for a whole document. Also raise InputError if it is another service's file."""
    try:
        value = value_from(source, size_max, err=err, stored=stored, assumes_numbers=assumes_numbers)
    except TooLargeError:
        if source != STANDARD_INPUT:  # it cannot be read again
            refuse_large_unconverted(content_of(source, FILE_SIZE_MAX), source)
        raise
    refuse_unconverted(value, source)
    return value


def warn_about_lost_digits(text: str, name: str, err: TextIO | None) -> None:
    """Warn about a number that loses digits when parsed, such as 1.10, which is probably an unquoted version."""
    if err is None:
        return
    from onevalue.document.syntax_errors import lost_digits  # noqa: PLC0415  # `onevalue get` must start quickly

    if (found := lost_digits(text)) is not None:
        line, number, written = found
        err.write(f"onevalue: {name}, line {line}: {number} is the number {written}. A version needs quotes\n")


def content_of(source: str, size_max: int) -> bytes:
    """Read up to `size_max` + 1 bytes from a file or standard input."""
    if source == STANDARD_INPUT:
        with without_progress():
            return sys.stdin.buffer.read(size_max + 1)
    with path_in(source).open("rb") as file:
        return file.read(size_max + 1)
