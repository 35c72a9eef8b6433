"""What this process has ever checked: names, types, boolean defaults and the names of attributes.

The facts only grow, and each step is atomic. So a check takes no lock, and any report can replace a lost one.
No user, value, result or count is kept.

A counter would need a lock, which makes the evaluation of a switch more than twice as slow.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from onevalue.client.flags.lookup import exported_name
from onevalue.common.protocol.usage_report import ATTRIBUTES_MAX, NAME_LENGTH_MAX, WantedType
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.shapes import GROUP

RECORDED_NAMES_MAX: Final = 10_000  # If a watch reads more names, its reports are partial.

MISSING_NAMES_MAX: Final = 1000
"""Names may be built from users, as in f"limits.{email}". Those must leave room for the names that exist.

Of further missing names, only the group is recorded.
"""

_WANTED_TYPES: Final[Mapping[type | None, WantedType]] = {
    bool: WantedType.BOOLEAN,
    str: WantedType.STRING,
    int: WantedType.INTEGER,
    float: WantedType.NUMBER,
    list: WantedType.OBJECT,
    dict: WantedType.OBJECT,
    None: WantedType.ANY,
}


class Call(NamedTuple):
    """One way of checking a name.

    Attributes:
        default: None unless it is a boolean.
        is_for_flag: whether it asks for a flag or a variant, and not for a setting.
    """

    type: WantedType
    default: bool | None
    is_for_flag: bool


class Checks:
    """The facts about one name.

    Attributes:
        keywords: the attributes, as Python passes them. It has one more than ATTRIBUTES_MAX if there were further ones.
        last_default: lets `enabled` see without a lookup that its call is known. At first, it is no caller's default.
        is_unselected: whether the OpenFeature provider has withheld the flag, because the selector omits it.
    """

    __slots__ = ("calls", "has_user", "is_unselected", "keywords", "last_default")

    def __init__(self) -> None:
        self.calls: set[Call] = set()
        self.has_user = False
        self.is_unselected = False
        self.keywords: set[str] = set()
        self.last_default: object = self.calls


class Recorder:
    """The facts of one watch.

    Attributes:
        flags: those that the program has last used.
        missing_in: the groups of the missing names that exceeded MISSING_NAMES_MAX.
        is_partial: whether the program also reads in ways that are not recorded.
        has_changed: whether the next report may differ from the last. The reporter resets it.
    """

    def __init__(self) -> None:
        self.by_name: dict[str, Checks] = {}
        self.flags = export(None)
        self.missing_in: set[str] = set()
        self.is_partial = False
        self.has_changed = False
        self._missing_count = 0

    def use(self, flags: Export) -> None:
        self.flags = flags
        self.has_changed = True

    def note_raw_read(self) -> None:
        if not self.is_partial:
            self.is_partial = True
            self.has_changed = True

    def note_unselected(self, name: str) -> None:
        checks = self.by_name.get(name)
        if checks is not None and not checks.is_unselected:
            checks.is_unselected = True
            self.has_changed = True

    def checks_of(self, name: str) -> Checks:
        """Return the facts about a name. Beyond a bound, the result is not kept."""
        if (checks := self.by_name.get(name)) is not None:
            return checks
        if not isinstance(name, str):  # the check itself deals with that
            return Checks()
        if exported_name(name, self.flags) not in self.flags.named:
            if self._missing_count >= MISSING_NAMES_MAX:
                self._note_missing_in(nearest_group(name, self.flags))
                return Checks()
            self._missing_count += 1
        if len(self.by_name) >= RECORDED_NAMES_MAX:
            self.note_raw_read()
            return Checks()
        return self.by_name.setdefault(name, Checks())

    def _note_missing_in(self, group: str) -> None:
        if group not in self.missing_in and len(self.missing_in) < MISSING_NAMES_MAX:
            self.missing_in.add(group)
            self.has_changed = True

    def record(self, checks: Checks, call: Call, user: object, attributes: Mapping[str, object]) -> None:
        if call not in checks.calls:
            checks.calls.add(call)
            self.has_changed = True
        if user is not None and not checks.has_user:
            checks.has_user = True
            self.has_changed = True
        for keyword, given in attributes.items():
            if given is not None and keyword not in checks.keywords and len(checks.keywords) <= ATTRIBUTES_MAX:
                checks.keywords.add(keyword)
                self.has_changed = True


_CALLS: Final = {
    (json_type, default, is_for_flag): Call(wanted, default, is_for_flag)
    for json_type, wanted in _WANTED_TYPES.items()
    for default in (None, False, True)
    for is_for_flag in (False, True)
}


def call_of(json_type: type | None, default: object, *, is_for_flag: bool) -> Call:
    """Return a prepared `Call`, because a new one would take longer than many checks."""
    return _CALLS[json_type, default if isinstance(default, bool) else None, is_for_flag]


def nearest_group(name: str, flags: Export) -> str:
    """Return the innermost existing group around a name; "" for the document."""
    group = name.removeprefix(".")[:NAME_LENGTH_MAX]
    while group := group.rpartition(".")[0]:
        flag = flags.named.get(group)
        if flag is not None and flag.kind is GROUP:
            break
    return group
