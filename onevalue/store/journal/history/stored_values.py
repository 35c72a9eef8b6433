"""Store the values of the history, and rebuild them.

The column `value` has either text, which is a whole value, or a blob, which is a patch. A patch leads backwards: it
turns the value of the next row into that of its own row, and the current value into that of the newest row. An empty
blob changes nothing. So pruning the oldest rows needs no rewrite, and a rebuilt value shares with the current one all
that has not changed since. A row stays whole whenever the value log starts over, which bounds the cost of rebuilding.
"""

import json
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from math import inf

from onevalue.document.patches import make_patch
from onevalue.document.values import Value, canonical
from onevalue.store.journal.records import HistoryEntry
from onevalue.store.journal.sqlite.rows import JournalConnection, header_row, skipping_damage
from onevalue.store.journal.sqlite.stored_value import read_current, with_patches
from onevalue.store.rollout_stage import sharing_stage
from onevalue.store.state import State

ENTRIES_MIN = 4  # the newest entries, which stay however large they are
VALUES_KEPT_MAX = 8  # rebuilt values that a reader keeps, because it visits concurrent states out of order

_UNCHANGED = b""


def append_whole(connection: sqlite3.Connection, entries: Sequence[HistoryEntry]) -> None:
    for entry in entries:
        _insert(connection, entry, entry.state.text.decode())


def append_patches(connection: sqlite3.Connection, entries: Sequence[HistoryEntry], current: State) -> None:
    """Append entries, given the state that is current after them. Call `rebase_newest` first."""
    successors = [*(entry.state for entry in entries[1:]), current]
    for entry, successor in zip(entries, successors, strict=True):
        _insert(connection, entry, _patch(successor.whole, entry.state.whole))


def rebase_newest(connection: sqlite3.Connection, stored: State, successor: State | None) -> None:
    """Make the newest row independent of `stored`, which was current: relative to its `successor`, or else whole."""
    row = connection.execute(
        "SELECT id, value FROM history WHERE id = (SELECT max(id) FROM history) AND typeof(value) = 'blob'"
    ).fetchone()
    if row is None:
        return
    number, patch = row
    with skipping_damage(connection):  # a damaged entry must not block writes
        state = replace(stored, whole=with_patches(stored.whole, [patch])) if patch else stored
        row = number, state.text.decode() if successor is None else _patch(successor.whole, state.whole)
    connection.execute("UPDATE history SET value = ?2 WHERE id = ?1", row)


def has_unreadable_patch(connection: sqlite3.Connection) -> bool:
    """Look for damage without rebuilding any value. Only a read finds a patch that is valid, but wrong."""
    query = "SELECT 1 FROM history WHERE typeof(value) = 'blob' AND value != ? AND NOT json_valid(CAST(value AS TEXT))"
    return connection.execute(query, (_UNCHANGED,)).fetchone() is not None


def prune_to_size(connection: sqlite3.Connection) -> None:
    """Delete the oldest entries while the database exceeds its connection's `size_max`."""
    size_max = connection.size_max if isinstance(connection, JournalConnection) else inf
    oldest = "DELETE FROM history WHERE id = (SELECT min(id) FROM history) AND id <= (SELECT max(id) FROM history) - ?"
    while _used_size(connection) > size_max and connection.execute(oldest, (ENTRIES_MIN,)).rowcount:
        pass


class HistoryValues:
    """Rebuilds the values of history rows during one read. This is fastest from the newest row to the oldest.

    Attributes:
        size: the bytes that it has read so far.
    """

    def __init__(self, connection: sqlite3.Connection) -> None:
        self.size = 0
        self._connection = connection
        self._kept: dict[int, Value] = {}

    def at(self, number: int) -> Value:
        """Return the value of the row with this id. Damage makes it wrong, or raises as `with_patches` does."""
        if number not in self._kept:
            self._kept[number] = self._rebuild(number)
            if len(self._kept) > VALUES_KEPT_MAX:
                del self._kept[next(iter(self._kept))]
        return self._kept[number]

    def is_pruned(self, number: int) -> bool:
        """Return whether a commit between two pages has deleted a row. `at` would return a later row's value."""
        return not self._connection.execute("SELECT 1 FROM history WHERE id = ?", (number,)).fetchall()

    def _rebuild(self, number: int) -> Value:
        patches: list[bytes] = []
        # An open cursor would block checkpoints.
        with closing(self._connection.execute("SELECT id, value FROM history WHERE id >= ?", (number,))) as rows:
            for later, stored in rows:
                if later in self._kept:
                    base = self._kept[later]
                    break
                if not isinstance(stored, str | bytes):
                    raise sqlite3.DatabaseError("a value has the wrong type")
                self.size += len(stored)
                if isinstance(stored, str):
                    base = json.loads(stored)
                    break
                if stored != _UNCHANGED:
                    patches.append(stored)
            else:
                base = self._current()
        # The patch back from a rollout's end has a whole copy of the value. Comparing that would stall the reactor.
        return sharing_stage(with_patches(base, patches[::-1]))

    def _current(self) -> Value:
        state = read_current(self._connection)
        if state is None:
            raise sqlite3.DatabaseError("there is a history, but no current state")
        return state.whole


def _patch(successor: Value, value: Value) -> bytes:
    if successor is value:
        return _UNCHANGED
    patch = make_patch(successor, value)
    return _UNCHANGED if patch == {} else canonical(patch)


def _insert(connection: sqlite3.Connection, entry: HistoryEntry, value: str | bytes) -> None:
    connection.execute(
        "INSERT INTO history (value, source, tag, generation, origin, time) VALUES (?, ?, ?, ?, ?, ?)",
        (value, entry.source.value, entry.state.tag, *header_row(entry.state)),
    )


def _used_size(connection: sqlite3.Connection) -> int:
    query = (
        "SELECT (page_count - freelist_count) * page_size"
        " FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
    )
    return int(connection.execute(query).fetchone()[0])
