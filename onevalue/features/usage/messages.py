"""The JSON of a program's report, and of a record. Unknown fields are ignored, so later releases can add some.

A record has ages in seconds instead of times, because the clocks of nodes may differ.
The functions that parse raise RemoteProtocolError, with a message for the client.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.protocol.usage_report import (
    ATTRIBUTE_LENGTH_MAX,
    ATTRIBUTES_MAX,
    NAME_LENGTH_MAX,
    REPORTED_NAMES_MAX,
    WantedType,
)
from onevalue.features.usage.records import (
    ATTRIBUTE,
    DEFAULT,
    FACTS_PER_NAME_MAX,
    OUTDATED_PYTHON,
    TYPE,
    UNSELECTED,
    Fact,
    Facts,
    Mark,
    Merger,
    Record,
)
from onevalue.programs.streams.records import Application, bounded_selector, program_name

_AGE_MAX_S: Final = 2**40
_TYPES: Final = frozenset(WantedType)
_JSON_NAMES: Final = {str: "a string", bool: "true or false", list: "an array", dict: "an object"}

_FIELDS_OF_OUTDATED_PYTHON: Final = ["program", "select", "connected_s", "checks", "missing_in", "partial"]
"""No client of 0.15 has the field `version`. Only this order tells its Python client from Node.js and from hooks."""


class Report(NamedTuple):
    """`ended` is the id of the process if this is its last report, and otherwise ""."""

    application: Application
    record: Record
    ended: str


def parse_report(fields: object, now_s: int) -> Report:
    if not isinstance(fields, dict):
        raise RemoteProtocolError("a report must be a JSON object with the fields program and checks")
    program = _field(fields, "program", "")
    if not program:
        raise RemoteProtocolError("program is missing: it is the name of the program that reports")
    marks: dict[str, int] = {Mark.REPORT: now_s}
    if _field(fields, "partial", default=False):
        marks[Mark.PARTIAL] = now_s
    connected_s = now_s
    if fields.get("connected_s") is not None:
        connected_s = marks[Mark.CONNECTED] = now_s - parse_age(fields["connected_s"], "connected_s")
    missing_in = _names(fields, "missing_in")
    room = REPORTED_NAMES_MAX - len(missing_in)
    checks = _reported_checks(_field(fields, "checks", []), _facts_of_client(fields), room, now_s, connected_s)
    record = Record(marks, checks, dict.fromkeys(missing_in, now_s))
    return Report(_application(program, _field(fields, "select", "")), record, _field(fields, "ended", ""))


def _facts_of_client(fields: Mapping[str, object]) -> set[str]:
    if _field(fields, "version", ""):
        return set()
    is_python = [name for name in fields if name != "ended"] == _FIELDS_OF_OUTDATED_PYTHON
    return {OUTDATED_PYTHON} if is_python else set()


def _reported_checks(
    entries: list[object], of_client: set[str], room: int, now_s: int, connected_s: int
) -> dict[str, Facts]:
    merger = Merger()
    checks: dict[str, Facts] = {}
    for index, entry in enumerate(entries):
        place = f"checks[{index}]"
        if not isinstance(entry, dict) or entry.get("names") is None:
            raise RemoteProtocolError(f"{place} must be an object with the field names")
        names = _names(entry, "names", f"{place}.")
        room -= len(names)
        if room < 0:
            break
        texts = _reported_facts(entry, f"{place}.") | of_client
        facts = tuple(Fact(text, now_s, connected_s) for text in sorted(texts))
        for name in names:
            checks[name] = merger.merged_facts(checks[name], facts) if name in checks else facts
    if room < 0:
        raise RemoteProtocolError(f"a report may have at most {REPORTED_NAMES_MAX} names. Omit some, and set partial")
    return checks


def _reported_facts(entry: Mapping[str, object], place: str) -> set[str]:
    wanted = _field(entry, "type", WantedType.ANY.value, place)
    if wanted not in _TYPES:
        raise RemoteProtocolError(f"{place}type must be one of {', '.join(WantedType)}")
    facts = {TYPE + wanted}
    if entry.get("default") is not None:
        facts.add(DEFAULT + str(_field(entry, "default", default=False, place=place)).lower())
    if _field(entry, "unselected", default=False, place=place):
        facts.add(UNSELECTED)
    attributes = _names(entry, "attributes", place, ATTRIBUTE_LENGTH_MAX)
    if len(attributes) > ATTRIBUTES_MAX + 1:
        raise RemoteProtocolError(f'{place}attributes may have {ATTRIBUTES_MAX} names, and "*" for all others')
    return facts | {ATTRIBUTE + attribute for attribute in attributes}


def _application(program: str, selector: str) -> Application:
    return Application(program_name(program), bounded_selector(selector or None))


def _field[T](fields: Mapping[str, object], name: str, default: T, place: str = "") -> T:
    """Return a field that has the type of its default. Null counts as missing."""
    value = fields.get(name)
    if value is None:
        return default
    if not isinstance(value, type(default)):
        raise RemoteProtocolError(f"{place}{name} must be {_JSON_NAMES[type(default)]}")
    return value


def _names(fields: Mapping[str, object], name: str, place: str = "", length_max: int = NAME_LENGTH_MAX) -> list[str]:
    names: list[Any] = _field(fields, name, [], place)
    for item in names:
        if not isinstance(item, str) or len(item) > length_max:
            raise RemoteProtocolError(f"{place}{name} must have only strings of at most {length_max} characters")
    return names


def serialize_record(application: Application, record: Record, now_s: int) -> dict[str, object]:
    names_by_facts: dict[Facts, list[str]] = {}
    for name, facts in record.checks.items():
        names_by_facts.setdefault(facts, []).append(name)
    checks = []
    for facts, names in names_by_facts.items():
        ages = _ages({fact.text: fact.time_s for fact in facts}, now_s)
        connection_ages = _ages({fact.text: fact.connected_s for fact in facts}, now_s)
        checks.append({"names": names, "ages_s": ages, "connected_s": connection_ages})
    return {
        "program": application.name,
        "select": application.selector or "",
        "ages_s": _ages(record.marks, now_s),
        "checks": checks,
        "missing_in": _ages(record.missing_in, now_s),
    }


def _ages(times: Mapping[str, int], now_s: int) -> dict[str, int]:
    """An age stops at the greatest that `parse_age` accepts. Otherwise one report could make all pulls fail."""
    return {fact: min(max(0, now_s - time_s), _AGE_MAX_S - 1) for fact, time_s in times.items()}


def parse_record(fields: object, now_s: int) -> tuple[Application, Record]:
    match fields:
        case {"program": str(program), "select": str(selector), "checks": list(entries), "missing_in": dict(groups)}:
            marks = _required_times(fields, "ages_s", now_s)
            checks: dict[str, Facts] = {}
            for entry in entries:
                facts = _facts(entry, now_s)
                checks.update(dict.fromkeys(_names(entry, "names"), facts))
            return _application(program, selector), Record(marks, checks, _times(groups, now_s))
    raise RemoteProtocolError("a record must be an object with the fields program, select, checks and missing_in")


def _facts(entry: object, now_s: int) -> Facts:
    times = _required_times(entry, "ages_s", now_s)
    connections = _required_times(entry, "connected_s", now_s)
    return tuple(Fact(text, time_s, connections.get(text, time_s)) for text, time_s in sorted(times.items()))


def _required_times(fields: object, name: str, now_s: int) -> dict[str, int]:
    ages = fields.get(name) if isinstance(fields, dict) else None
    if not isinstance(ages, dict) or not 0 < len(ages) <= 2 * FACTS_PER_NAME_MAX:
        raise RemoteProtocolError(f"{name} must be an object of some facts")
    return _times(ages, now_s)


def serialize_oldest_streams(began_s: Mapping[Application, int], now_s: int) -> list[object]:
    return [[name, selector or "", max(0, now_s - time_s)] for (name, selector), time_s in began_s.items()]


def parse_oldest_streams(entries: list[Any], now_s: int) -> dict[Application, int]:
    began_s = {}
    for entry in entries:
        match entry:
            case [str(program), str(selector), age_s]:
                began_s[_application(program, selector)] = now_s - parse_age(age_s)
            case _:
                raise RemoteProtocolError("a stream must be a list of a program, its selector and an age")
    return began_s


def _times(ages: Mapping[str, object], now_s: int) -> dict[str, int]:
    if any(len(fact) > NAME_LENGTH_MAX for fact in ages):
        raise RemoteProtocolError(f"a fact may have at most {NAME_LENGTH_MAX} characters")
    return {fact: now_s - parse_age(age_s) for fact, age_s in ages.items()}


def parse_age(age_s: object, name: str = "an age") -> int:
    if type(age_s) is not int or not 0 <= age_s < _AGE_MAX_S:
        raise RemoteProtocolError(f"{name} must be a whole number of seconds")
    return age_s
