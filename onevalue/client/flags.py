"""Evaluate boolean feature flags in the program, from a document in memory (docs/feature-flags.md)."""

import logging
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sized
from copy import deepcopy
from enum import Enum
from typing import Any, TypeGuard

from onevalue.document.values import Value
from onevalue.flags.audiences.flag_audience import FlagAudience
from onevalue.flags.export import Export, export
from onevalue.flags.exported_flag import ExportedFlag
from onevalue.flags.near_misses import near_misses
from onevalue.flags.shapes import GROUP

NAMES_MAX = 10_000  # maximum number of flag names that are cached, and for which a warning is logged
_LOG = logging.getLogger("onevalue")
_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+>")  # as in <shop.User object at 0x7f5c>
_FIELD = re.compile(r"([\w.<>]+\()?\w+=[^=]")
_JSON_SCALARS = {str, int, float, bool, type(None)}

_Check = bool | FlagAudience | None  # None selects the caller's default


class FlagReader(ABC):
    """Adds `enabled` to a holder of a document. It is thread-safe: all that derives from a document is one tuple."""

    def __init__(self, selector: str | None = None) -> None:
        self._selector = selector
        self._prepared: tuple[Value, Export, dict[str, _Check]] = None, export(None), {}
        self._warned: set[tuple[str, str]] = set()

    @abstractmethod
    def _document(self) -> Value:
        """Return the current document; None if there is none yet."""

    def _why_no_document(self) -> str | None:
        """Return why no node has sent a document, with its URL, if that is known."""
        return None

    def enabled(self, name: str, /, user: object = None, *, default: bool = False, **attributes: object) -> bool:
        """Return whether a flag such as "shop.checkout" is on for a user with the given attributes.

        `targetingKey=` is another name for `user`. Bytes are read as UTF-8, an enum as its value, any collection as a
        list, and any other object as `str` prints it. A user whose `is_anonymous` is true counts as no user.

        Return `default`, and log a warning once, if the flag is missing, is not a boolean, or has flagd's rules.
        """
        document, flags, checks = self._prepared
        current = self._document()
        if current is not document:
            flags = export(current, flags)
            checks = {}
            self._prepared = (current, flags, checks)
        try:
            check = checks[name]
        except KeyError:
            check = self._prepare(name, flags, has_document=current is not None)
            if len(checks) < NAMES_MAX:
                checks[name] = check
        if check is None:
            return default
        if isinstance(check, bool):
            return check
        if user is None:
            user = attributes.get("targetingKey")
        if type(user) is not str:
            user = self._user(user)
        return check.matches(user, attributes, self._attribute)

    def variant(self, name: str, /, user: object = None, *, default: str = "off", **attributes: object) -> str:
        """Return a user's variant of a flag that has a `split`, or "off" if they do not get the flag. Experimental.

        The arguments are those of `enabled`. Return `default`, and log a warning once, if the flag has no valid split.
        """
        self.enabled(name)  # brings `_prepared` up to date, and warns of a missing flag
        _, flags, _ = self._prepared
        flag = flags.flags.get(_exported_name(name, flags))
        if flag is None or flag.variant_flag is None:
            if flag is not None and self._is_first_warning(name, "has no split"):
                _LOG.warning("using the default variant of flag %r, which has no valid split", name)
            return default
        if user is None:
            user = attributes.get("targetingKey")
        return flag.variant_flag.variant_of(self._user(user), attributes, self._attribute)

    def _user(self, user: object) -> object:
        if type(user) in _JSON_SCALARS:
            return user
        if getattr(user, "is_anonymous", False) is True:  # all of Django's visitors print as "AnonymousUser"
            return None
        type_name = type(user).__qualname__
        if _is_record(user) and self._is_first_warning(type_name, "is a record"):
            _LOG.warning("a %s as `user` gets other flags whenever one of its fields changes. Pass its id", type_name)
        return self._scalar(user)

    def _attribute(self, attribute: object) -> object:
        if type(attribute) in _JSON_SCALARS:
            return attribute
        if _is_collection(attribute):
            return [self._scalar(_unwrapped(element)) for element in attribute]
        return self._scalar(attribute)

    def _scalar(self, given: object) -> object:
        """Convert a user or an attribute. One that would differ from request to request counts as absent."""
        if isinstance(given, Enum):
            given = given.value
        if type(given) in _JSON_SCALARS:
            return given
        if isinstance(given, bytes | bytearray):
            return given.decode(errors="backslashreplace")
        if not _ADDRESS.search(str(given)):
            return given
        type_name = type(given).__qualname__
        if self._is_first_warning(type_name, "prints as an address"):
            _LOG.warning("ignoring a %s in a flag's context: it prints as its memory address. Pass its id", type_name)
        return None

    def _is_first_warning(self, subject: str, problem: str) -> bool:
        if (subject, problem) in self._warned or len(self._warned) >= NAMES_MAX:
            return False
        self._warned.add((subject, problem))
        return True

    def _warn_if_unselected(self, name: str, flags: Export) -> None:
        name = _exported_name(name, flags)
        if not self._selector or name not in flags.flags or flags.is_selected(name, self._selector):
            return
        if self._is_first_warning(name, "is not selected"):
            _LOG.warning(
                "flag %r is outside select=%r, so its rollouts do not watch this program", name, self._selector
            )

    def _prepare(self, name: str, flags: Export, *, has_document: bool) -> _Check:
        check = _check_of(name, flags) if has_document else "is unknown, because no node has sent a value"
        self._warn_if_unselected(name, flags)
        if not isinstance(check, str):
            return check
        if self._is_first_warning(name, check):
            reason = None if has_document else self._why_no_document()
            if reason:
                check += f": {reason}"
            _LOG.warning("using the default of flag %r, which %s", name, check)
        return None


class FixedFlags(FlagReader):
    """A stand-in for `onevalue.watch()` in tests. Assign `value` to change the flags."""

    def __init__(self, value: Value) -> None:
        super().__init__()
        self.value = value
        self._copied: tuple[Value, Value] = None, None

    def _document(self) -> Value:
        given, copied = self._copied
        if given is not self.value:  # a test may have modified the objects that it shares with the last value
            given = self.value
            copied = deepcopy(given)
            self._copied = given, copied
        return copied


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


def _exported_name(name: str, flags: Export) -> str:
    if name.removeprefix(".") in flags.named:  # it wins over a key whose own name starts with a dot
        return name.removeprefix(".")
    return name


def _check_of(name: str, flags: Export) -> bool | FlagAudience | str:
    """Return a flag's value for all users, or its audience, or else why it has neither."""
    name = _exported_name(name, flags)
    flag = flags.flags.get(name)
    if flag is None:
        return f"is invalid: {flags.invalid[name]}" if name in flags.invalid else "does not exist"
    if flag.audience is not None:
        return flag.audience if flag.enabled else False
    if flag.kind is GROUP and (mistakes := near_misses(flag.source, flag.path)):
        return f"is not a flag: {mistakes[0]}"
    return _static_value(flag)


def _static_value(flag: ExportedFlag) -> bool | str:
    definition: Any = flag.definition
    match definition.get("targeting"):
        case _ if definition["state"] != "ENABLED":
            return "is null or DISABLED"
        case None:
            variant = definition["defaultVariant"]
        case {"if": [True, str(variant), *_]}:  # as `onevalue flag NAME off` writes it
            pass
        case _:
            return "has rules in flagd's format; those need an OpenFeature provider"
    value = definition["variants"].get(variant)
    return value if isinstance(value, bool) else "is not a boolean"
