"""The queries that read and write the journal's tables. sqlite_file.py owns the file and its transactions."""

import sqlite3
from collections.abc import Sequence
from contextlib import suppress

from onevalue.store.journal.records import (
    HISTORY_READ_SIZE_MAX,
    PEERS_MAX,
    Contents,
    HistoryEntry,
    LamportClocks,
    Peer,
    Transaction,
)
from onevalue.store.journal.sqlite_rows import (
    changes_in,
    credits_in,
    from_blob,
    has_table,
    layers_in,
    read_feature_rows,
    row_of,
    state_in,
    to_blob,
    write_annotations,
    write_credits,
    write_feature_rows,
)
from onevalue.store.journal.stored_context import with_stored_context, write_context
from onevalue.store.state import State
from onevalue.store.store import Source

TEXT_TABLES = ("vote", "home", "countdown", "enforced")
"""The Transaction fields that are each stored as one string in a table of their own, which is created on demand."""

COPIED = "CREATE TABLE IF NOT EXISTS copied (one INTEGER PRIMARY KEY CHECK (one = 1), last INTEGER NOT NULL)"
"""Table for the id of the last history entry from a copied journal. Set when a lower state replaces the copied one."""


def read_contents(connection: sqlite3.Connection) -> Contents:
    peers = connection.execute("SELECT name, address, port, http FROM peers ORDER BY id LIMIT ?", (PEERS_MAX,))
    clocks = connection.execute("SELECT member, event, query FROM clocks").fetchone()
    state = read_current(connection)
    return Contents(
        state=None if state is None else with_stored_context(connection, credits_in(connection)(state)),
        peers=tuple(
            Peer(from_blob(name), from_blob(addr), int(port), from_blob(http)) for name, addr, port, http in peers
        ),
        clocks=LamportClocks(*(int(time) for time in clocks)) if clocks else None,
        changed=_read_changed(connection),
        rows=read_feature_rows(connection),
        **{name: _read_text(connection, name) for name in TEXT_TABLES},
    )


def read_current(connection: sqlite3.Connection) -> State | None:
    row = connection.execute("SELECT generation, value, origin, time, tag FROM current").fetchone()
    return state_in(row) if row else None


def _read_text(connection: sqlite3.Connection, name: str) -> str:
    row = has_table(connection, name) and connection.execute(f"SELECT {name} FROM {name}").fetchone()  # noqa: S608  # a constant
    return str(row[0]) if row else ""


def _read_changed(connection: sqlite3.Connection) -> State | None:
    row = connection.execute(
        "SELECT generation, value, origin, time, tag FROM history WHERE value = (SELECT value FROM current) AND id >"
        " coalesce((SELECT id FROM history WHERE value != (SELECT value FROM current) ORDER BY id DESC LIMIT 1), 0)"
        " ORDER BY id LIMIT 1"
    ).fetchone()
    with suppress(sqlite3.DatabaseError, ValueError):  # a damaged entry is not essential
        return credits_in(connection)(state_in(row)) if row else None
    return None


def read_history(connection: sqlite3.Connection, limit: int, max_generation: int | None = None) -> list[HistoryEntry]:
    """Return the newest accepted states, newest first: at most `limit`, or HISTORY_READ_SIZE_MAX bytes of values.

    With `max_generation`, skip the later states, except those of a copied journal. Damaged entries are left out.
    """
    credit_of = credits_in(connection)
    changes_of = changes_in(connection)
    layers_of = layers_in(connection)
    entries: list[HistoryEntry] = []
    size = 0
    is_copy = has_table(connection, "copied")
    copied = connection.execute("SELECT coalesce(max(last), 0) FROM copied").fetchone()[0] if is_copy else 0
    query = "SELECT source, generation, value, origin, time, tag FROM history WHERE id = ?"
    for number in _history_ids(connection, limit, max_generation, copied):
        [(source, *row)] = connection.execute(query, (number,))
        with suppress(sqlite3.DatabaseError, ValueError):
            arrived_by = Source.COPY if number <= copied else Source(source)
            state = state_in(row)
            entries.append(HistoryEntry(credit_of(state), arrived_by, changes_of(state) or {}, layers_of(state)))
        size += len(str(row[1]).encode())
        if size >= HISTORY_READ_SIZE_MAX:
            break
    # Gossip may have delivered a newer write before the voters confirmed a local one.
    return sorted(entries, key=lambda entry: (entry.source is not Source.COPY, entry.state.generation), reverse=True)


def _history_ids(connection: sqlite3.Connection, limit: int, max_generation: int | None, copied: int) -> list[int]:
    """Select the rows by id, so that SQLite never sorts their values. `copied` is the last id of a copied journal."""
    if max_generation is None:
        rows = connection.execute("SELECT id FROM history ORDER BY id DESC LIMIT ?", (limit,))
    else:
        rows = connection.execute(
            "SELECT id FROM history WHERE generation <= :generation OR id <= :copied"
            " ORDER BY id > :copied DESC, generation DESC, id DESC LIMIT :limit",
            {"generation": max_generation, "copied": copied, "limit": limit},
        )
    return [number for (number,) in rows]


def write_tables(connection: sqlite3.Connection, transaction: Transaction, history_max: int) -> None:
    if transaction.replaces and transaction.entries:
        _discard_current(connection, transaction.entries[-1].state)
    write_credits(connection, _write_entries(connection, transaction.entries))
    write_context(connection, [entry.state for entry in transaction.entries])
    write_annotations(connection, transaction.entries)
    # Prune even without new entries, because `history_max` may have been lowered.
    connection.execute("DELETE FROM history WHERE id <= (SELECT max(id) FROM history) - ?", (history_max,))
    if not history_max and has_table(connection, "copied"):
        connection.execute("DELETE FROM copied")  # ids restart at 1 in an empty history
    if transaction.peers is not None:
        _write_peers(connection, transaction.peers[:PEERS_MAX])
    if transaction.clocks is not None:
        clocks = transaction.clocks
        times = (str(clocks.member), str(clocks.event), str(clocks.query))
        connection.execute("INSERT OR REPLACE INTO clocks VALUES (1, ?, ?, ?)", times)
    write_feature_rows(connection, transaction.rows)
    for name in TEXT_TABLES:
        if (text := getattr(transaction, name)) is not None:
            columns = f"one INTEGER PRIMARY KEY CHECK (one = 1), {name} TEXT NOT NULL"
            connection.execute(f"CREATE TABLE IF NOT EXISTS {name} ({columns})")
            connection.execute(f"INSERT OR REPLACE INTO {name} VALUES (1, ?)", (text,))  # noqa: S608  # a constant


def _write_entries(connection: sqlite3.Connection, entries: Sequence[HistoryEntry]) -> list[State]:
    """Store the greatest state as the current one, and append the accepted states to the history.

    A state from another node counts as accepted if it sorts above all earlier states. A local write is always accepted,
    even if a greater state arrived in the meantime. A write decided by voters is accepted too, unless gossip has
    already delivered it.

    Returns:
        The states whose author and message must be saved. A concurrent write with the same tag as a stored state but a
            different origin or time is excluded, so that the stored author is kept.
    """
    current: State | None = None
    credited: list[State] = []
    others: list[State] = []
    for entry in entries:
        if current is not None:
            is_above = current < entry.state
        else:
            is_above = _is_above_current(connection, entry.state)
        if is_above:
            current = entry.state
        if is_above or entry.source is Source.SET or (entry.source is Source.VOTE and not _is_known(connection, entry)):
            connection.execute(
                "INSERT INTO history (generation, value, origin, time, tag, source) VALUES (?, ?, ?, ?, ?, ?)",
                (*row_of(entry.state), entry.source.value),
            )
        (credited if is_above or entry.source in {Source.SET, Source.VOTE} else others).append(entry.state)
    if current is not None:
        connection.execute("INSERT OR REPLACE INTO current VALUES (1, ?, ?, ?, ?, ?)", row_of(current))
    stored = connection.execute("SELECT origin, time, tag FROM current").fetchone() if others else None
    return credited + [state for state in others if row_of(state)[2:] == stored]


def _discard_current(connection: sqlite3.Connection, state: State) -> None:
    """Delete the stored current state so that `state` can replace it. The history keeps the deleted state.

    Do nothing if `state` is the stored state, or is at generation 0.
    """
    if state.generation and connection.execute("DELETE FROM current WHERE tag != ?", (state.tag,)).rowcount:
        connection.execute(COPIED)
        connection.execute("INSERT OR REPLACE INTO copied SELECT 1, coalesce(max(id), 0) FROM history")


def _is_known(connection: sqlite3.Connection, entry: HistoryEntry) -> bool:
    """Return whether the history already has this consensus-decided write. Each generation has only one such write."""
    known = connection.execute("SELECT 1 FROM history WHERE generation = ?", (entry.state.generation,))
    return known.fetchone() is not None


def _is_above_current(connection: sqlite3.Connection, state: State) -> bool:
    """Return whether `state` sorts above the stored state, whose value is read only if the generations are equal."""
    row = connection.execute("SELECT generation FROM current").fetchone()
    if row is not None and row[0] == state.generation:
        found = read_current(connection)
        return found is None or found < state
    return row is None or row[0] < state.generation


def _write_peers(connection: sqlite3.Connection, peers: Sequence[Peer]) -> None:
    connection.execute("DELETE FROM peers")
    connection.executemany(
        "INSERT INTO peers (name, address, port, http) VALUES (?, ?, ?, ?)",
        [(to_blob(peer.name), to_blob(peer.address), peer.port, to_blob(peer.http)) for peer in peers],
    )
