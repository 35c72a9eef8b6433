"""Who last changed each key, when and why, according to this node's history.

The history is local, so the reason for a kill switch stays visible while the host that accepted it is down.
"""

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from typing import NamedTuple

from twisted.internet.defer import TimeoutError as LateError
from twisted.internet.interfaces import IReactorTime

from onevalue.common.errors import JournalError
from onevalue.document.diffs import differences, within_objects
from onevalue.document.paths import ABSENT, Path, is_within, prefixes
from onevalue.document.values import Value, is_same
from onevalue.flags.controls import flag_around, is_off_in
from onevalue.flags.schedules.changes import ScheduleChange
from onevalue.flags.shapes import SWITCH_FIELDS, Kind, kind_of
from onevalue.store.crdt.registers import changed_registers, value_at
from onevalue.store.journal.history.pages import PagedRead
from onevalue.store.journal.history.queries import HistoryRow, history_rows, place_of
from onevalue.store.journal.history.stored_values import HistoryValues
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_READ_SIZE_MAX, HistoryEntry
from onevalue.store.journal.sqlite.rows import skipping_damage
from onevalue.store.rollout_stage import plain
from onevalue.store.state import State, context_of
from onevalue.store.store import Source
from onevalue.web.key_facts.step_reasons import StepReasons
from onevalue.writing.kinds import EXPIRY_MESSAGE, is_cancellation, is_scheduled_step, is_undo

READ_TIME_MAX_S = 1.0
"""How long to wait for the journal. While the disk hangs, writes have authors, but no reasons."""

RETRY_AFTER_S = 5.0
"""How long to wait after a failed read, so that requests do not queue up behind a hanging disk."""

KEYS_READ_MAX = 2000
"""Older writes are not read once this many keys have one, because new writes wait for the journal meanwhile."""

UNCOVERED_WITHIN_S = 5.0  # nodes make a held raise shortly before the override expires
OVERLAP = 3  # states that are read again, because a write's author and message may arrive after its value


class LastWrite(NamedTuple):
    author: str
    time: float
    message: str = ""


_Writes = dict[Path, tuple[Value, LastWrite]]  # the value that a write gave each key, and that write
_Offs = dict[Path, LastWrite | None]  # the write that turned each flag off; None if it is on, or was created off


class LastWrites:
    """Reads the history when a request needs it, and afterwards only the states that are new.

    Attributes:
        changed: the keys for which the last `update` may have changed what is `recorded`.
    """

    def __init__(self, clock: IReactorTime, journal: Journal) -> None:
        self._clock = clock
        self._journal = journal
        self._writes: _Writes = {}
        self._offs: _Offs = {}
        self._step_reasons = StepReasons()
        self._generation: int | None = None
        self._document: Value = None
        self.changed: set[Path] = set()

    async def update(self, state: State) -> bool:
        """Catch up with the history up to this state. Return False if the journal failed or was too slow."""
        journal = self._journal
        is_complete = False
        changed: set[Path] = set()
        since = None
        unread = journal.history_max
        if self._generation is not None:
            since = min(state.generation, self._generation)
            unread = abs(state.generation - self._generation)
        with suppress(JournalError, LateError):
            if state.generation and journal.problem is None:
                await journal.when_durable(state).addTimeout(READ_TIME_MAX_S, self._clock)
            read = partial(_read_writes, since=since, limit=unread + OVERLAP, limit_max=journal.history_max)
            writes, offs, step_reasons = await journal.read_pages(read).addTimeout(READ_TIME_MAX_S, self._clock)
            # A large write is read again after each of the next OVERLAP writes, but changes no row again.
            writes = {path: entry for path, entry in writes.items() if entry != self._writes.get(path)}
            offs = {path: write for path, write in offs.items() if write != self._offs.get(path)}
            self._writes |= writes
            self._offs |= offs
            self._step_reasons.update(step_reasons)
            changed.update(writes, offs)
            self._generation = state.generation
            is_complete = True
        if self._document is not None:
            for difference in within_objects(differences(self._document, state.value)):
                changed.update(prefixes(difference.path))
        self._document = state.value
        for path in changed:
            self._forget_if_outdated(path)
        self.changed = changed
        return is_complete

    def _forget_if_outdated(self, path: Path) -> None:
        """Keep a write only while its key has its value. That way, the document bounds the memory."""
        current = value_at(self._document, path)
        self._step_reasons.forget_others(path, current)
        if current is ABSENT or not self._offs.get(path):
            self._offs.pop(path, None)
        if path in self._writes:
            value, write = self._writes.pop(path)
            if current is not ABSENT and is_same(current, value):
                self._writes[path] = current, write  # the document's object, so that the history's copy is freed

    def recorded(self, path: Path) -> tuple[LastWrite | None, LastWrite | None]:
        """Return what the history says about a key: its last write, and the one that turned it off."""
        _, write = self._writes.get(path, (None, None))
        return write, self._offs.get(path)

    def turned_off(self, state: State, path: Path) -> LastWrite | None:
        """Return the write that turned a flag off, whatever was edited in it afterwards. None if it never was on."""
        if write := self._offs.get(path):
            is_uncovering = write.message == EXPIRY_MESSAGE or is_undo(write.message)
            return _uncovered_kill(state, path) if is_uncovering else self._with_step_reason(path, write)
        switch = (*path, "enabled")
        if _exists(state, switch) and _is_older_than_switch(state, path, switch):
            return self.of(state, switch)
        return None

    def of(self, state: State, path: Path) -> LastWrite | None:
        """Return the last write of a key. If the history does not reach that far, its stamp has no message."""
        if path in self._writes:
            return self._with_step_reason(path, self._writes[path][1])
        stamps = context_of(state).stamps
        value = value_at(state.value, path)
        stamp = max(map(stamps.nearest, changed_registers(ABSENT, value, path) or [path]))
        return LastWrite(stamp.author or stamp.host, stamp.wall_time) if stamp.writer else None

    def _with_step_reason(self, flag: Path, write: LastWrite) -> LastWrite:
        reason = self._step_reasons.of_last_step(flag) if is_scheduled_step(write.message) else ""
        return write._replace(message=f"{reason} ({write.message})") if reason else write


def _uncovered_kill(state: State, flag: Path) -> LastWrite | None:
    """Return the write that keeps a flag off after a temporary "on" has expired or was undone. It has no message."""
    context = context_of(state)
    keys = [flag]
    if isinstance(value_at(state.value, flag), dict):
        keys = [(*flag, field) for field in SWITCH_FIELDS if _exists(state, (*flag, field))]
    overriding = [override.stamp for override in context.overrides if is_within(override.path, keys)]
    registers = [register for key in keys for register in changed_registers(ABSENT, value_at(state.value, key), key)]
    stamp = max(overriding or map(context.stamps.nearest, registers or [flag]))
    return LastWrite(stamp.author or stamp.host, stamp.wall_time) if stamp.writer else None


def _exists(state: State, path: Path) -> bool:
    return value_at(state.value, path) is not ABSENT


def _is_older_than_switch(state: State, flag: Path, switch: Path) -> bool:
    """Return whether a flag is known to have existed before the last write of its switch."""
    stamps = context_of(state).stamps
    switched = stamps.nearest(switch)
    fields = changed_registers(ABSENT, value_at(state.value, flag), flag)
    return any(stamps.nearest(field) < switched for field in fields)


def _read_writes(
    connection: sqlite3.Connection, since: int | None, limit: int, limit_max: int
) -> PagedRead[tuple[_Writes, _Offs, StepReasons]]:
    """Return the last change of each key and switch after the generation `since`. This runs in the journal's thread."""
    rows = yield from _newest_rows(connection, min(limit, limit_max))
    if since is not None and rows and rows[-1].header.state.generation > since:  # more writes have arrived meanwhile
        rows = yield from _newest_rows(connection, min(limit + rows[-1].header.state.generation - since, limit_max))
    rows = [row for row in rows if row.header.source is not Source.COPY]
    states = (row.header.state for row in reversed(rows))
    messages = {(state.origin, int(state.generation)): state.message for state in states}
    writes: _Writes = {}
    offs: _Offs = {}
    step_reasons = StepReasons()
    values = HistoryValues(connection)
    for entry, old, new in _changes_in(connection, rows, values):
        written: dict[Path, LastWrite] = {}
        flags: dict[Path, LastWrite] = {}
        for path in _written_keys(old, new):
            write = _write_of(entry, path, messages)
            flag = flag_around(new, path)
            # A flag has one row for all its fields, and only its switch is looked up by itself.
            written.update(dict.fromkeys(prefixes(path if path[-1:] == ("enabled",) else flag), write))
            if flag not in flags or path[-1] in SWITCH_FIELDS:  # a merge may also hold someone's edit of a label
                flags[flag] = write
            yield values.size  # a kill's commit must not wait until all keys of a large write are read
        for path, write in written.items():
            current, newest = writes.get(path) or (value_at(new, path), write)
            writes[path] = current, write if _uncovers(newest, write) else newest
        for flag, write in flags.items():
            step_reasons.add_older(flag, ScheduleChange(value_at(old, flag), value_at(new, flag)), write.message)
            yield values.size
        offs.update(_switchings(old, new, {flag: flags[flag] for flag in flags.keys() - offs.keys()}))
        if len(writes) > KEYS_READ_MAX:
            break
        yield values.size
    return writes, offs, step_reasons


def _uncovers(later: LastWrite, earlier: LastWrite) -> bool:
    """Return whether an expiry only shows the raise that its override has held."""
    is_prompt = later.time - earlier.time <= UNCOVERED_WITHIN_S
    return later.message == EXPIRY_MESSAGE and is_scheduled_step(earlier.message) and is_prompt


def _switchings(old: Value, new: Value, flags: dict[Path, LastWrite]) -> Iterator[tuple[Path, LastWrite | None]]:
    """Yield the entries of `_Offs` for the flags that one write has changed."""
    for flag, write in flags.items():
        if not is_off_in(new, flag) or value_at(old, flag) is ABSENT:
            yield flag, None
        elif not is_off_in(old, flag):
            yield flag, write


def _written_keys(old: Value, new: Value) -> Iterator[Path]:
    """Yield the keys that differ, and those in a new group. A new flag counts as one key."""
    found = [(path, value) for path, _, value in differences(old, new)]
    for path, value in found:
        yield path
        if kind_of(value, path) is Kind.GROUP:
            found += [((*path, name), child) for name, child in value.items()]


def _newest_rows(connection: sqlite3.Connection, limit: int) -> PagedRead[list[HistoryRow]]:
    rows = []
    for row in history_rows(connection, limit):
        rows.append(row)
        yield 0
    return sorted(rows, key=lambda row: place_of(row.header), reverse=True)


def _changes_in(
    connection: sqlite3.Connection, rows: Sequence[HistoryRow], values: HistoryValues
) -> Iterator[tuple[HistoryEntry, Value, Value]]:
    """Yield each entry with the value before and after it, newest first. End at a damaged one, or at the size limit."""
    with skipping_damage(connection):
        for row, earlier in zip_longest(rows, rows[1:]):
            if values.is_pruned(min(row.number, (earlier or row).number)):
                return
            new = plain(values.at(row.number))
            if earlier is not None:
                yield row.header, plain(values.at(earlier.number)), new
            elif row.header.state.count == 1:  # the first write
                yield row.header, None, new
            if values.size > HISTORY_READ_SIZE_MAX:
                return


def _write_of(entry: HistoryEntry, path: Path, messages: Mapping[tuple[str, int], str]) -> LastWrite:
    """Return the write that changed a key in a history entry, which may be a merge or follow a missed write."""
    for end in range(len(path), -1, -1):
        if (stamp := entry.changes.get(path[:end])) is not None:
            return _credited(stamp.author, stamp.host, stamp.time, messages.get((stamp.host, stamp.generation), ""))
    state = entry.state
    return _credited(state.author, state.origin, state.time, state.message)


def _credited(author: str, host: str, time: float, message: str) -> LastWrite:
    """A node drops a step by itself, although that write names whoever scheduled the step."""
    return LastWrite(host if is_cancellation(message) else author or host, time, message)
