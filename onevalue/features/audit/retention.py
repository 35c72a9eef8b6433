"""Prune a full audit log so that one author cannot erase the entries of others.

Entries are grouped by owner: the author without `@host`, and one more group for all token changes. The largest group
loses its oldest entries. If no group is large, the oldest writes go, so that the log does not fill up with the entries
of authors who are long gone.
"""

# ruff: noqa: S608  # the statements are made of constants

import sqlite3

from onevalue.store.journal.sqlite.rows import has_table

LARGE_SHARE = 1 / 16  # the share of the log above which a group is pruned before all others
STEP_SHARE = 1 / 128  # the share of the log that is freed at a time, so that most writes need not prune
_OWNER = "CASE {0}.event WHEN 'action' THEN '@' ELSE substr({0}.author, 1, instr({0}.author || '@', '@') - 1) END"
_ADD = "ON CONFLICT (owner) DO UPDATE SET size = size + excluded.size"

# Triggers keep the sizes right. They are created when the log first fills, so they cost nothing until then.
_SCHEMA = (
    # An owner has no entries up to the position `pruned`, so its next scan starts there.
    "CREATE TABLE audit_owners (owner TEXT PRIMARY KEY, size INTEGER NOT NULL, pruned INTEGER NOT NULL) WITHOUT ROWID",
    f"INSERT INTO audit_owners SELECT {_OWNER.format('audit')}, size, 0 FROM audit WHERE true {_ADD}",
    f"""CREATE TRIGGER audit_added AFTER INSERT ON audit BEGIN
        INSERT INTO audit_owners VALUES ({_OWNER.format("new")}, new.size, 0) {_ADD}; END""",
    f"""CREATE TRIGGER audit_removed AFTER DELETE ON audit BEGIN
        UPDATE audit_owners SET size = size - old.size WHERE owner = {_OWNER.format("old")}; END""",
    "CREATE TABLE audit_pruned AS SELECT 0.0 AS time",
)

_OLDEST = f"""FROM audit NOT INDEXED WHERE position > :start AND position <= :end
    AND coalesce({_OWNER.format("audit")} = :owner, event != 'action')"""
_STEP_END = f"""SELECT position FROM (SELECT position, sum(size) OVER (ORDER BY position) AS freed {_OLDEST})
    WHERE freed >= :size LIMIT 1"""


def prune(connection: sqlite3.Connection, size_max: int) -> None:
    """Delete entries until the log fits, and record its new size in the newest entry."""
    if not has_table(connection, "audit_owners"):
        for statement in _SCHEMA:
            connection.execute(statement)
    [newest] = connection.execute("SELECT max(position) FROM audit").fetchone()
    while (total := connection.execute("SELECT sum(size) FROM audit_owners").fetchone()[0]) > size_max:
        owner, size, start = connection.execute("SELECT owner, max(size), pruned FROM audit_owners").fetchone()
        step = {"owner": owner, "start": start} if size > size_max * LARGE_SHARE else {"owner": None, "start": 0}
        step["end"] = newest - 1  # the newest entry always stays: it holds the log's position and size
        if found := connection.execute(_STEP_END, {**step, "size": size_max * STEP_SHARE}).fetchone():
            step["end"] = found[0]
        [time] = connection.execute(f"SELECT max(time) {_OLDEST}", step).fetchone()
        if time is None:
            break
        connection.execute(f"DELETE {_OLDEST}", step)
        connection.execute("UPDATE audit_owners SET pruned = :end WHERE owner = :owner", step)
        connection.execute("UPDATE audit_pruned SET time = max(time, ?)", (time,))
    connection.execute("DELETE FROM audit_owners WHERE size = 0")
    connection.execute("UPDATE audit SET start = ? - size WHERE position = ?", (total, newest))


def pruned_until(connection: sqlite3.Connection) -> float:
    """Return a time at or after that of every pruned entry; 0 if there is none."""
    start, time = connection.execute("SELECT start, time FROM audit ORDER BY position LIMIT 1").fetchone()
    times = [time if start else 0.0]  # a log that 0.3 has pruned has no other trace of that
    if has_table(connection, "audit_pruned"):
        times += connection.execute("SELECT time FROM audit_pruned").fetchone()
    return float(max(times))
