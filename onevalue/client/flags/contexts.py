"""Convert the users and attributes that a program passes to a flag, and log what is wrong with them."""

import logging
import re
from collections.abc import Iterable, Mapping, Sized
from enum import Enum
from math import isnan
from typing import TypeGuard

from onevalue.flags.audiences.buckets import USER
from onevalue.flags.audiences.callers import Caller, is_missing, is_nan
from onevalue.flags.audiences.python_arguments import argument_for

_LOG = logging.getLogger("onevalue")
_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+>")  # as in <shop.User object at 0x7f5c>
_FIELD = re.compile(r"([\w.<>]+\()?\w+=[^=]")
_PLAIN_TYPES = {str, int, bool, type(None)}  # these need no conversion, whereas a float may be NaN


class Warned:
    """The warnings that have been logged, so that each is logged once."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._logged: set[tuple[str, str]] = set()

    def is_first(self, subject: str, problem: str) -> bool:
        if (subject, problem) in self._logged or len(self._logged) >= self._count_max:
            return False
        self._logged.add((subject, problem))
        return True


class ProgramCaller(Caller):
    """A program that checks the flag with this name."""

    def __init__(self, flag_name: str, warned: Warned) -> None:
        self._flag_name = flag_name
        self._warned = warned

    def note_unusable(self, attribute: str, found: object) -> None:
        name = self._flag_name
        if not self._warned.is_first(name, attribute):
            return
        if not is_missing(found):  # the value may be personal data, so only its type is logged
            _LOG.warning(
                "flag %r cannot compare the %s that was passed as %r. For the accepted forms, see Rules in"
                " docs/reference/flags.md",
                name,
                type(found).__name__,
                attribute,
            )
        elif attribute == USER:
            _LOG.warning(
                "flag %r depends on the user, but was checked without one. Pass user=, or a targeting key", name
            )
        else:
            _LOG.warning(
                "flag %r depends on %r, but was checked without it. Pass %s", name, attribute, argument_for(attribute)
            )

    def note_boolean_user(self, user: object) -> None:
        """Warn of `enabled(name, True)`, which was written like `dict.get`."""
        if self._warned.is_first(self._flag_name, "has a boolean user"):
            _LOG.warning(
                "flag %r was checked for the user %s. For a default, write default=%s", self._flag_name, user, user
            )

    def user(self, user: object) -> object:
        if isinstance(user, bool):
            self.note_boolean_user(user)
        if type(user) in _PLAIN_TYPES:
            return user
        if getattr(user, "is_anonymous", False) is True:  # all of Django's visitors print as "AnonymousUser"
            return None
        class_name = type(user).__qualname__
        if _is_record(user) and self._warned.is_first(class_name, "is a record"):
            _LOG.warning("a %s as `user` gets other flags whenever one of its fields changes. Pass its id", class_name)
        return self._scalar(user)

    def convert(self, attribute: object) -> object:
        if type(attribute) in _PLAIN_TYPES:
            return attribute
        if type(attribute) is float:  # `_scalar` would be several times slower
            return None if isnan(attribute) else attribute
        if _is_collection(attribute):
            return [self._scalar(_unwrapped(element)) for element in attribute]
        return self._scalar(attribute)

    def _scalar(self, given: object) -> object:
        """Convert a user or an attribute. One that would differ from request to request counts as absent."""
        if isinstance(given, Enum):
            given = given.value
        if type(given) in _PLAIN_TYPES:
            return given
        if isinstance(given, bytes | bytearray):
            return given.decode(errors="backslashreplace")
        if is_nan(given):
            return None
        if not _ADDRESS.search(str(given)):
            return given
        class_name = type(given).__qualname__
        if self._warned.is_first(class_name, "prints as an address"):
            _LOG.warning("ignoring a %s in a flag's context: it prints as its memory address. Pass its id", class_name)
        return None


def _is_collection(given: object) -> TypeGuard[Iterable[object]]:
    """Django's query sets lack `__contains__`, so they are no `Collection`. Its lazy strings are no `str`."""
    if isinstance(given, bytes | bytearray | Mapping | Enum) or hasattr(given, "casefold"):
        return False
    return isinstance(given, Iterable) and isinstance(given, Sized)


def _unwrapped(element: object) -> object:
    """Return the only column of a row, as `values_list("name")` yields it without `flat=True`."""
    if isinstance(element, tuple) and len(element) == 1:
        return element[0]
    return element


def _is_record(given: object) -> bool:
    """Return whether an object prints its fields, as in `User(id=7, visits=3)` or pydantic's `id=7 visits=3`."""
    return isinstance(given, Mapping) or _FIELD.match(str(given)) is not None
