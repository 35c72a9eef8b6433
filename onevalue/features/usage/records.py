"""What is known about one application: the last time of each fact.

Records merge by maximum, so any node takes any report, in any order, and a report can only add.
Times are whole seconds of this process's monotonic clock. Messages and the file carry ages, so no wall clock counts.

Time alone cannot tell a running process from one that a deployment has just replaced. So each fact also has the latest
time at which a process that reported it has connected. If the application's oldest open stream began later, only ended
processes had the fact.
"""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from typing import Final, NamedTuple

from onevalue.common.protocol.usage_report import OTHER_ATTRIBUTES, RECENT_S

KEPT_S: Final = 90 * 86400
UNKNOWN_KEPT_S: Final = 86400  # for a name that does not exist

FACTS_PER_NAME_MAX: Final = 64  # Further attributes become `*`.

_NAME_OVERHEAD_SIZE: Final = 100  # roughly the bytes of a string and its slot in a dict
_RECORD_OVERHEAD_SIZE: Final = 1000

TYPE: Final = "type:"
DEFAULT: Final = "default:"
ATTRIBUTE: Final = "attribute:"
UNSELECTED: Final = "unselected"
"""The facts about a name: "type:boolean", "default:true", "attribute:plan", or that the program cannot receive it."""

OUTDATED_PYTHON: Final = "outdated_python"
"""A fact about a name: the Python client of 0.15 evaluates it."""

CONNECTION_SLACK_S: Final = 3
"""Two times of one connection differ by less, although they are rounded at each node that they pass."""


class Fact(NamedTuple):
    """One fact about a name.

    Attributes:
        time_s: when it was last reported.
        connected_s: the latest time at which a process that has reported it began its stream. If all open streams
            began later, no running process has the fact.
    """

    text: str
    time_s: int
    connected_s: int


type Facts = tuple[Fact, ...]
"""They are sorted. Most names of an application share a few of these tuples."""


class Mark(StrEnum):
    """The facts about an application as a whole."""

    REPORT = "report"
    CONNECTED = "connected"  # the latest `Fact.connected_s` that a report has stated
    JOB = "job"  # a process has begun and ended while a namesake with another selector was running
    STREAM = "stream"  # a process that has promised to report
    PARTIAL = "partial"  # some of its checks are not in the record
    SILENT = "silent"  # a reader that does not report
    SILENT_BROWSER = "silent_browser"  # likewise, but it gets only the keys in `browser_flags`


@dataclass(frozen=True)
class Record:
    """It is never modified, so a thread may read it.

    Attributes:
        missing_in: the groups in which the application reads names that do not exist, and that it does not send.
    """

    marks: Mapping[str, int] = field(default_factory=dict)
    checks: Mapping[str, Facts] = field(default_factory=dict)
    missing_in: Mapping[str, int] = field(default_factory=dict)

    @cached_property
    def size(self) -> int:
        """An estimate of its memory in bytes."""
        size = _RECORD_OVERHEAD_SIZE + sum(map(_size_of, self.checks)) + sum(map(_size_of, self.missing_in))
        return size + sum(map(_size_of_facts, set(self.checks.values())))

    def with_marks(self, marks: Mapping[str, int]) -> Record:
        """Keep `size`, which marks do not change, and which takes milliseconds to compute."""
        record = replace(self, marks=marks)
        vars(record)["size"] = self.size
        return record

    @property
    def last_s(self) -> int:
        """When the application was last seen. It must have a mark."""
        return max(self.marks.values())


def _size_of(name: str) -> int:
    return _NAME_OVERHEAD_SIZE + len(name.encode())


def _size_of_facts(facts: Facts) -> int:
    return sum(2 * _size_of(fact.text) for fact in facts)


def last_check_s(facts: Facts) -> int:
    return max(fact.time_s for fact in facts)


def times_of(facts: Facts, kind: str) -> dict[str, int]:
    """Return the facts of one kind, such as TYPE, without that prefix."""
    return {fact.text.removeprefix(kind): fact.time_s for fact in facts if fact.text.startswith(kind)}


def current(facts: Facts, kind: str) -> list[str]:
    """Return the facts of one kind that the last checks had. Older ones come from code that has been replaced."""
    since_s = last_check_s(facts) - RECENT_S
    return [fact for fact, time_s in times_of(facts, kind).items() if time_s >= since_s]


def of_running_processes(facts: Facts, running_since_s: int | None) -> Facts:
    """Drop the facts that only ended processes had. `running_since_s` is when the oldest open stream began."""
    if running_since_s is None:
        return facts
    return tuple(fact for fact in facts if is_since(fact.connected_s, running_since_s))


def is_since(connected_s: int, since_s: int) -> bool:
    return connected_s >= since_s - 2 * CONNECTION_SLACK_S


class Merger:
    """Merges records or facts. It does the work once for all names that share their facts.

    Args:
        slack_s: a time must be this much later to count. An age that comes back from another node looks a little
            younger, and would otherwise circulate indefinitely.

    Attributes:
        has_new_fact: whether a fact was added, or has returned after a pause.
        has_new_process: whether a fact has come from a later connection.
    """

    def __init__(self, slack_s: int = 0) -> None:
        self.has_new_fact = False
        self.has_new_process = False
        self._slack_s = slack_s
        self._results: dict[tuple[Facts, Facts], Facts] = {}

    def merged(self, old: Record, new: Record) -> Record:
        marks = self._latest(old.marks, new.marks)
        if Mark.CONNECTED in old.marks and Mark.CONNECTED in new.marks:
            marks[Mark.CONNECTED] = self._later_connection(old.marks[Mark.CONNECTED], new.marks[Mark.CONNECTED])
        if not new.checks and not new.missing_in:
            return old.with_marks(marks)
        checks = dict(old.checks)
        for name, facts in new.checks.items():
            checks[name] = self.merged_facts(checks.get(name, ()), facts)
        return Record(marks, checks, self._latest(old.missing_in, new.missing_in))

    def merged_facts(self, old: Facts, new: Facts) -> Facts:
        result = self._results.get((old, new))
        if result is None:
            by_text = {fact.text: fact for fact in old}
            for fact in new:
                is_extra = fact.text not in by_text and len(by_text) >= FACTS_PER_NAME_MAX
                text = ATTRIBUTE + OTHER_ATTRIBUTES if is_extra and fact.text.startswith(ATTRIBUTE) else fact.text
                by_text[text] = self._merged_fact(by_text.get(text), fact._replace(text=text))
            result = tuple(sorted(by_text.values()))
            self._results[old, new] = result
        return result

    def _merged_fact(self, old: Fact | None, new: Fact) -> Fact:
        if old is None:
            self.has_new_fact = True
            return new
        connected_s = self._later_connection(old.connected_s, new.connected_s)
        return Fact(old.text, self._later(old.time_s, new.time_s), connected_s)

    def _later_connection(self, old_s: int, new_s: int) -> int:
        if new_s <= old_s + CONNECTION_SLACK_S:
            return old_s
        self.has_new_process = True
        return new_s

    def _latest(self, old: Mapping[str, int], new: Mapping[str, int]) -> dict[str, int]:
        times = dict(old)
        for name, time_s in new.items():
            times[name] = self._later(times.get(name), time_s)
        return times

    def _later(self, old_s: int | None, new_s: int) -> int:
        if old_s is None or new_s > old_s + RECENT_S:
            self.has_new_fact = True
        if old_s is None or new_s > old_s + self._slack_s:
            return new_s
        return old_s


def expired(record: Record, now_s: int, existing: Container[str] | None) -> Record:
    """Return a record without its old facts. `existing` has the names of the document; None if that is unknown."""
    remaining: dict[Facts, Facts] = {}
    checks = {}
    for name, facts in record.checks.items():
        if facts not in remaining:
            remaining[facts] = tuple(fact for fact in facts if fact.time_s >= now_s - KEPT_S)
        is_unknown = existing is not None and name not in existing
        if remaining[facts] and not (is_unknown and now_s - last_check_s(facts) > UNKNOWN_KEPT_S):
            checks[name] = remaining[facts]
    return Record(_since(record.marks, now_s - KEPT_S), checks, _since(record.missing_in, now_s - UNKNOWN_KEPT_S))


def _since(times: Mapping[str, int], since_s: int) -> dict[str, int]:
    return {fact: time_s for fact, time_s in times.items() if time_s >= since_s}


def trimmed(record: Record, size_max: int, now_s: int, existing: Container[str]) -> Record:
    """Drop names until a record fits, and mark it as partial. Unknown names go first, and then old ones.

    The order does not depend on exact times, so repeated reports and other nodes keep the same names.
    """

    def rank(name: str) -> tuple[bool, bool, str]:
        return name not in existing, now_s - last_check_s(record.checks[name]) > UNKNOWN_KEPT_S, name

    size = _RECORD_OVERHEAD_SIZE
    checks: dict[str, Facts] = {}
    counted: set[Facts] = set()
    for name in sorted(record.checks, key=rank):
        facts = record.checks[name]
        size += _size_of(name)
        if facts not in counted:
            counted.add(facts)
            size += _size_of_facts(facts)
        if size > size_max:
            break
        checks[name] = facts
    return replace(record, marks={**record.marks, Mark.PARTIAL: record.last_s}, checks=checks, missing_in={})
