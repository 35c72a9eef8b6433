"""Decide what a report says. A name that does not exist may have been built from a user, so few of those are sent."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from onevalue.client.flags.lookup import exported_name
from onevalue.client.usage.recorder import Call, Checks, Recorder, nearest_group
from onevalue.common.protocol.usage_report import (
    ATTRIBUTE_LENGTH_MAX,
    ATTRIBUTES_MAX,
    NAME_LENGTH_MAX,
    OTHER_ATTRIBUTES,
    REPORT_SIZE_MAX,
    REPORTED_NAMES_MAX,
    WantedType,
)
from onevalue.flags.audiences.buckets import USER
from onevalue.flags.audiences.python_arguments import attributes_from

UNKNOWN_PER_GROUP_MAX: Final = 10
UNKNOWN_MAX: Final = 100
UNKNOWN_LENGTH_MAX: Final = 100

_FRAME_SIZE_MAX: Final = 8192  # of the fields besides the names and their entries
_IDENTIFIER: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*(\.[A-Za-z_][A-Za-z0-9_-]*)*")
_ATTRIBUTE: Final = re.compile(r"(?!\d)[\w$][\w$.-]*")


class _Entry(NamedTuple):
    type: WantedType
    default: bool | None
    attributes: tuple[str, ...]
    is_unselected: bool

    def with_names(self, names: list[str]) -> dict[str, object]:
        fields: dict[str, object] = {"type": self.type, "default": self.default, "attributes": self.attributes}
        if self.is_unselected:
            fields["unselected"] = True
        return {**fields, "names": names}


def contents_of(recorder: Recorder) -> dict[str, object]:
    """Return the fields `checks`, `missing_in` and `partial`. Other threads may be recording meanwhile."""
    flags = recorder.flags
    contents = _Contents()
    unknown_counts: Counter[str] = Counter()
    for given, checks in recorder.by_name.copy().items():
        calls = checks.calls.copy()
        name = exported_name(given, flags)
        if name in flags.named:
            contents.add(name, _entries(calls, checks))
            continue
        name = name.removeprefix(".")
        group = nearest_group(name, flags)
        flag_calls = [call for call in calls if call.is_for_flag]
        has_room = unknown_counts[group] < UNKNOWN_PER_GROUP_MAX and unknown_counts.total() < UNKNOWN_MAX
        if flag_calls and has_room and _looks_like_identifier(name):
            unknown_counts[group] += 1
            contents.add(name, _entries(flag_calls, checks))
        else:
            contents.add_missing_in(group)
    for group in recorder.missing_in.copy():
        contents.add_missing_in(group)
    return {
        "checks": [entry.with_names(names) for entry, names in contents.names.items()],
        "missing_in": sorted(contents.missing_in),
        "partial": recorder.is_partial or contents.is_cut,
    }


class _Contents:
    """Collects names within the limits of a report."""

    def __init__(self) -> None:
        self.names: dict[_Entry, list[str]] = {}
        self.missing_in: set[str] = set()
        self.is_cut = False
        self._count = 0
        self._size = _FRAME_SIZE_MAX

    def add(self, name: str, entries: Iterable[_Entry]) -> None:
        for entry in entries:
            if entry not in self.names:
                self._size += len(json.dumps(entry.with_names([]))) + len(", ")
            if self._makes_room_for(name):
                self.names.setdefault(entry, []).append(name)

    def add_missing_in(self, group: str) -> None:
        if group not in self.missing_in and self._makes_room_for(group):
            self.missing_in.add(group)

    def _makes_room_for(self, name: str) -> bool:
        self._count += 1
        self._size += len(json.dumps(name)) + len(", ")
        if len(name) > NAME_LENGTH_MAX or self._count > REPORTED_NAMES_MAX or self._size > REPORT_SIZE_MAX:
            self.is_cut = True
            return False
        return True


def _looks_like_identifier(name: str) -> bool:
    return len(name) <= UNKNOWN_LENGTH_MAX and _IDENTIFIER.fullmatch(name) is not None


def _entries(calls: Iterable[Call], checks: Checks) -> Iterator[_Entry]:
    attributes = _attributes_of(checks)
    for wanted, default in sorted({(call.type, call.default) for call in calls}, key=str):
        yield _Entry(wanted, default, attributes, checks.is_unselected)


def _attributes_of(checks: Checks) -> tuple[str, ...]:
    passed = set(attributes_from(dict.fromkeys(checks.keywords.copy())))
    if checks.has_user:
        passed.add(USER)
    sent = sorted(filter(_looks_like_attribute, passed))[:ATTRIBUTES_MAX]
    if len(sent) < len(passed):
        sent.append(OTHER_ATTRIBUTES)
    return tuple(sent)


def _looks_like_attribute(name: object) -> bool:
    return isinstance(name, str) and len(name) <= ATTRIBUTE_LENGTH_MAX and _ATTRIBUTE.fullmatch(name) is not None
