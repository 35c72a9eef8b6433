"""What the verbs of the command `onevalue` share: exit statuses, errors, types of options, and text for people.

Text that other people chose is printed without control characters, so that it cannot steer the terminal. The types are
for argparse: they raise ArgumentTypeError or ValueError for a value that no node would take.
"""

import json
import math
import re
import sys
import time
from argparse import ArgumentParser, ArgumentTypeError, Namespace
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path as FilePath
from typing import TextIO, TypeVar

from onevalue.client.failover import TAG
from onevalue.common.escaping import ellipsized, escape_controls
from onevalue.common.limits import ACK_WORDS, ACKS_MAX
from onevalue.common.option_text import SECONDS, in_units
from onevalue.document.paths import PartError, Path, path_of

_Number = TypeVar("_Number", int, float)

CELL_SHOWN_MAX = 80
"""Longest cell of a table, in characters."""


class Exit(IntEnum):
    """Exit status of the command. `onevalue help` explains each."""

    DONE = 0
    ERROR = 1
    USAGE = 2
    CONDITION = 3
    UNCONFIRMED = 4
    OPEN = 5
    OTHERS = 6
    INTERRUPTED = 130


class UsageError(Exception):
    """The command line is wrong in a way that argparse cannot see. No node was asked."""


class CommandError(Exception):
    """The verb cannot do what it should. The message says why."""


@dataclass(frozen=True)
class Subcommand:
    """One verb of the command, such as `get`.

    Attributes:
        add_options: adds the description and the options to a parser.
        run: carries the verb out, with standard output and standard error, and returns the exit status. May raise
            UsageError, CommandError, an OSError of standard output, and ClientError, RemoteProtocolError and
            ConfigError of `onevalue.common.errors`.
    """

    add_options: Callable[[ArgumentParser], None]
    run: Callable[[Namespace, TextIO, TextIO], int]


# Text -----------------------------------------------------------------------------------------------------------------


def json_text(value: object) -> str:
    """Return a JSON value on one line. Control and direction characters stand as escapes."""
    return escape_controls(json.dumps(value, ensure_ascii=False))


def printable(text: str) -> str:
    """Return a foreign text on one line, with codes for control and direction characters."""
    return escape_controls(text)


def cell(value: object) -> str:
    """Return a JSON value for a table: a text without quotes, null as a dash, an object as `name value, name value`."""
    match value:
        case None:
            text = "-"
        case bool():
            text = "yes" if value else "no"
        case float():
            text = f"{value:.3f}"
        case str():
            text = printable(value)
        case dict():
            text = ", ".join(f"{printable(str(name))} {cell(each)}" for name, each in value.items())
        case list():
            text = ", ".join(cell(each) for each in value)
        case _:
            text = json_text(value)
    return text


def shortened(text: str, length_max: int = CELL_SHOWN_MAX) -> str:
    """Return the text, cut to this many characters."""
    return ellipsized(text, length_max)


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a table whose columns are as wide as their widest cells. An empty `head` makes no line."""
    lines = [head, *rows] if head else rows
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "".join(
        "  ".join(text.ljust(w) for text, w in zip(line, widths, strict=True)).rstrip() + "\n" for line in lines
    )


def pairs(document: Mapping[str, object]) -> str:
    """Return a table with a line for each field, each element of a list, and each object in an object."""
    return table((), list(_rows("", document)))


def _rows(indent: str, document: Mapping[str, object]) -> Iterator[tuple[str, str]]:
    for name, value in document.items():
        label = indent + printable(name)
        if isinstance(value, list) and value:
            yield from ((label if number == 0 else "", cell(each)) for number, each in enumerate(value))
        elif isinstance(value, dict):
            inner = {name: each for name, each in value.items() if isinstance(each, dict)}
            yield label, cell({name: each for name, each in value.items() if name not in inner})
            yield from _rows(indent + "  ", inner)
        else:
            yield label, cell(value)


def utc(seconds: float) -> str:
    """Return seconds since 1970 as a date and time in UTC; a dash for 0, which means unknown."""
    if not 0 < seconds < 2**37:  # the year 6325
        return "-"
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


# Types of options -----------------------------------------------------------------------------------------------------


def seconds(text: str) -> float:
    """Return a time of more than 0 seconds. It may have a unit: 10s, 2m."""
    try:
        number = float(in_units(text.strip(), SECONDS))
    except ValueError:
        raise ArgumentTypeError(f"{text!r} is no time. Write it as 30s, 2m or 1h") from None
    if not 0 < number < math.inf:
        raise ArgumentTypeError(f"more than 0 seconds, not {text}")
    return number


def path_in(text: str) -> FilePath:
    """Return the path of a file. A shell leaves the ~ in `--ca-file=~/ca.pem`, and in `@~/value.json`."""
    try:
        return FilePath(text).expanduser()
    except RuntimeError:  # there is no user of this name
        return FilePath(text)


def within(kind: Callable[[str], _Number], low: float, high: float) -> Callable[[str], _Number]:
    """Return the type of numbers from `low` to `high`; `kind` is the type without these bounds: `int` or `seconds`."""

    def within_bounds(text: str) -> _Number:
        try:
            number = kind(text)
        except ValueError:
            raise ArgumentTypeError(f"{text!r} is no whole number") from None
        if not low <= number <= high:
            raise ArgumentTypeError(f"from {low} to {high}, not {text}")
        return number

    within_bounds.__name__ = kind.__name__  # argparse uses it: "invalid seconds value"
    return within_bounds


def tag(text: str) -> str:
    """Return the tag of a state, without the quotes that an ETag header has."""
    bare = text.strip().removeprefix("W/").strip('"').lower()  # a proxy that compresses makes weak tags
    if not TAG.fullmatch(bare):
        raise ArgumentTypeError(f"{text!r} is no tag. `onevalue history` lists them, such as 12-0123456789abcdef")
    return bare


def tag_or_generation(text: str) -> str:
    """Return what names a write in the history: its tag, or only the number that the tag begins with."""
    return text if text.isascii() and text.isdigit() else tag(text)


IN_BRACKETS = re.compile(r"""\[\s*['"]?([^]'"]+)['"]?\s*\]""")
"""A step of a path as JavaScript and Python write it: `[0]`, `["checkout"]`."""


def add_path(parser: ArgumentParser, what: str) -> None:
    """Add the argument PATH, which names a part of the value. `what` is its help."""
    parser.add_argument("path", nargs="?", type=part_path, default=".", metavar="PATH", help=what)


def part_path(text: str) -> Path:
    """Return the path of a part of the value, such as `.flags.checkout`."""
    text = text if text.startswith(".") else f".{text}"
    try:
        return path_of(text)
    except PartError as error:
        dotted = IN_BRACKETS.sub(r".\1", text)
        hint = f"{text!r}: write it with dots: {dotted.replace('..', '.')}"
        raise ArgumentTypeError(str(error) if dotted == text else hint) from None


def tag_or_any(text: str) -> str:
    """Return the tag of a state, or * for any state."""
    return "*" if text.strip() == "*" else tag(text)


def acks(text: str) -> str:
    """Return the number of nodes for `--ack`, or its word."""
    if text.lower() in ACK_WORDS:
        return text.lower()
    if not (text.isascii() and text.isdigit() and 1 <= int(text) <= ACKS_MAX):
        raise ArgumentTypeError(f"{' or '.join(ACK_WORDS)}, or an integer from 1 to {ACKS_MAX}, not {text!r}")
    return str(int(text))


def standard_input(size_max: int) -> bytes:
    """Return all of standard input. Raise UsageError if it has more than `size_max` bytes."""
    data = sys.stdin.buffer.read(size_max + 1)
    if len(data) > size_max:
        raise UsageError(f"standard input has more than {size_max} bytes")
    return data
