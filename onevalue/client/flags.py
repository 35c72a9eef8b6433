"""Evaluate feature flags and read settings in the program, from a document in memory (docs/guides/feature-flags.md)."""

import logging
import marshal
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sized
from copy import deepcopy
from enum import Enum
from typing import TYPE_CHECKING, Any, TypeGuard, TypeVar, overload

from onevalue.client.lookup import (
    NoDocumentError,
    UnusableFlagError,
    check_of,
    constant_of,
    converted,
    exported_name,
    flag_of,
    json_type_of,
)
from onevalue.document.values import Value
from onevalue.flags.audiences.flag_audience import FlagAudience
from onevalue.flags.export import Export, export
from onevalue.flags.exported_flag import ExportedFlag

NAMES_MAX = 10_000  # maximum number of flag names that are cached, and for which a warning is logged
_LOG = logging.getLogger("onevalue")
_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+>")  # as in <shop.User object at 0x7f5c>
_FIELD = re.compile(r"([\w.<>]+\()?\w+=[^=]")
_JSON_SCALARS = {str, int, float, bool, type(None)}

_Result = TypeVar("_Result")
_Check = bool | FlagAudience | None  # None selects the caller's default
_Prepared = tuple[Value, Export, dict[str, _Check]]


class FlagReader(ABC):
    """The type of every watch, and of `FixedFlags`. Use it to annotate code that reads flags.

    It is thread-safe: all that derives from a document is one tuple.
    """

    if TYPE_CHECKING:  # each subclass has it in another form

        @property
        def value(self) -> Any:
            """The whole document."""

    def __init__(self, selector: str | None = None) -> None:
        self._selector = selector
        self._prepared: _Prepared = None, export(None), {}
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
            _, flags, checks = self._prepare_document(current)
        try:
            check = checks[name]
        except KeyError:
            check = self._prepare(name, None if current is None else flags)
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
        flag = flags.flags.get(exported_name(name, flags))
        if flag is None or flag.variant_flag is None:
            if flag is not None and self._is_first_warning(name, "has no split"):
                _LOG.warning("using the default variant of flag %r, which has no valid split", name)
            return default
        if user is None:
            user = attributes.get("targetingKey")
        return flag.variant_flag.variant_of(self._user(user), attributes, self._attribute)

    @overload
    def get(self, name: str, /, default: bool) -> bool: ...  # as in `dict.get`
    @overload
    def get(self, name: str, /, default: int) -> int: ...
    @overload
    def get(self, name: str, /, default: float) -> float: ...
    @overload
    def get(self, name: str, /, default: str) -> str: ...
    @overload
    def get(self, name: str, /, default: list[Any]) -> list[Any]: ...
    @overload
    def get(self, name: str, /, default: dict[str, Any]) -> dict[str, Any]: ...
    @overload
    def get(self, name: str, /, default: None = None) -> Any: ...

    def get(self, name: str, /, default: object = None) -> object:
        """Return a setting such as "shop.limits.rps", which has the type of `default` unless that is None.

        Return `default`, and log a warning once, if the key is missing, has another type, or depends on the user.
        A list or an object is a copy, whose elements are not checked.

        Raises:
            TypeError: `default` has no JSON type.
        """
        wanted = json_type_of(default)
        try:
            return self._look_up(name, self._export(), lambda flag: converted(constant_of(flag), wanted))
        except UnusableFlagError:
            return default

    def _look_up(self, name: str, flags: Export | None, evaluate: Callable[[ExportedFlag], _Result]) -> _Result:
        """Evaluate the flag with this name. If the caller must use its default, log why and raise UnusableFlagError."""
        try:
            return evaluate(self._flag(name, flags))
        except UnusableFlagError as error:
            self._warn_of_default(name, error)
            raise

    def _flag(self, name: str, flags: Export | None) -> ExportedFlag:
        if flags is None:
            raise NoDocumentError
        self._warn_if_unselected(name, flags)
        return flag_of(name, flags)

    def _export(self) -> Export | None:
        """Return the flags of the current document; None if there is none yet."""
        return self._export_of(self._document())

    def _export_of(self, current: Value) -> Export | None:
        document, flags, _ = self._prepared
        if current is not document:
            _, flags, _ = self._prepare_document(current)
        return None if current is None else flags

    def _prepare_document(self, document: Value) -> _Prepared:
        _, before, _ = self._prepared
        prepared: _Prepared = (document, export(document, before), {})
        self._prepared = prepared
        return prepared

    def _user(self, user: object) -> object:
        if type(user) in _JSON_SCALARS:
            return user
        if getattr(user, "is_anonymous", False) is True:  # all of Django's visitors print as "AnonymousUser"
            return None
        class_name = type(user).__qualname__
        if _is_record(user) and self._is_first_warning(class_name, "is a record"):
            _LOG.warning("a %s as `user` gets other flags whenever one of its fields changes. Pass its id", class_name)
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
        class_name = type(given).__qualname__
        if self._is_first_warning(class_name, "prints as an address"):
            _LOG.warning("ignoring a %s in a flag's context: it prints as its memory address. Pass its id", class_name)
        return None

    def _is_first_warning(self, subject: str, problem: str) -> bool:
        if (subject, problem) in self._warned or len(self._warned) >= NAMES_MAX:
            return False
        self._warned.add((subject, problem))
        return True

    def _warn_if_unselected(self, name: str, flags: Export) -> None:
        name = exported_name(name, flags)
        if not self._selector or name not in flags.flags or flags.is_selected(name, self._selector):
            return
        if self._is_first_warning(name, "is not selected"):
            _LOG.warning(
                "flag %r is outside select=%r, so its rollouts do not watch this program", name, self._selector
            )

    def _prepare(self, name: str, flags: Export | None) -> _Check:
        try:
            return self._look_up(name, flags, check_of)
        except UnusableFlagError:
            return None

    def _warn_of_default(self, name: str, error: UnusableFlagError) -> None:
        problem = str(error)
        if not self._is_first_warning(name, problem):
            return
        if isinstance(error, NoDocumentError) and (reason := self._why_no_document()):
            problem += f": {reason}"
        _LOG.warning("using the default of flag %r, which %s", name, problem)


class FixedFlags(FlagReader):
    """A stand-in for `onevalue.watch()` in tests. Assign or modify `value` to change the flags."""

    value: Any = None

    def __init__(self, value: Any) -> None:
        super().__init__()
        self.value = value
        self._copied: tuple[bytes, Value] = b"", None

    def _document(self) -> Value:
        last_fingerprint, copied = self._copied
        value = self.value
        fingerprint = _fingerprint(value)
        if fingerprint != last_fingerprint:
            copied = deepcopy(value)  # an export takes an object that it has seen before to be unchanged
            self._copied = fingerprint, copied
        return copied


def _fingerprint(value: Any) -> bytes:
    """Return bytes that change with the value. Unlike `==`, they distinguish 1 from True."""
    try:
        return marshal.dumps(value, 2)  # later versions depend on reference counts
    except ValueError:  # it has a subclass, such as OrderedDict
        return ascii(value).encode()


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
