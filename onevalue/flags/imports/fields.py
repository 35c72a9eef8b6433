"""Read the fields of another service's JSON. A wrong type is an error: the string "false" would be true."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from onevalue.common.text.escaping import ellipsized
from onevalue.document.values import type_name
from onevalue.flags.flagd.rules import SHOWN_LENGTH_MAX, shown

type Record = dict[str, Any]


class FormatError(Exception):
    """The file is not in the service's format."""


def optional[T](record: Record, name: str, kind: type[T]) -> T | None:
    """Return None if the field is missing or null."""
    given = record.get(name)
    return None if given is None else _typed(given, kind, name)


def _typed[T](given: Any, kind: type[T], subject: str) -> T:
    if kind is int and type(given) is float and given.is_integer():  # some tools write 1 as 1.0
        given = int(given)
    if type(given) is kind:
        return given
    wanted = "a whole number" if kind is int else type_name(kind())
    raise FormatError(f"{subject} must be {wanted}, but is {ellipsized(json.dumps(given), SHOWN_LENGTH_MAX)}")


def required[T](record: Record, name: str, kind: type[T]) -> T:
    given = optional(record, name, kind)
    if given is None:
        raise FormatError(f"the field {shown(name)} is missing")
    return given


def is_set(record: Record, name: str) -> bool:
    return optional(record, name, bool) is True


def text(record: Record, name: str) -> str:
    return optional(record, name, str) or ""


def items[T](record: Record, name: str, kind: type[T]) -> list[T]:
    """Return the elements of a list, which may be missing."""
    elements: list[Any] = optional(record, name, list) or []
    subject = f"each element of {name}"
    return [_typed(element, kind, subject) for element in elements]


def records(record: Record, name: str) -> list[Record]:
    return items(record, name, dict)


@contextmanager
def naming(noun: str, name: object) -> Iterator[None]:
    """Say in which flag or segment an error is."""
    try:
        yield
    except FormatError as error:
        raise FormatError(f"in the {noun} {shown(str(name))}, {error}") from None
