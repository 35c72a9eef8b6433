"""Store the rows of features, such as the ledger of tokens, with a checksum for each.

The checksums have their own table, because journals from before 0.10 have the rows without such a column. Triggers give
each row an entry there, whose checksum is NULL until it is known. A flipped bit fires no trigger, so a row without any
entry has a damaged key.
"""

import re
import sqlite3
from collections.abc import Callable, Sequence

from onevalue.store.journal.records import Damage, Row
from onevalue.store.journal.sqlite.checksums import checksum_of
from onevalue.store.journal.sqlite.rows import has_table

ROW_FAULT = re.compile(r".* (order for|value in) feature_(rows|checksums)\b.*")
"""The findings of SQLite's quick_check that concern single rows of these tables. A node can start without those."""

_SCHEMA = (
    """CREATE TABLE IF NOT EXISTS feature_rows (
        feature TEXT NOT NULL, key TEXT NOT NULL, text TEXT NOT NULL, PRIMARY KEY (feature, key)
    ) WITHOUT ROWID""",
    """CREATE TABLE feature_checksums (
        feature TEXT NOT NULL, key TEXT NOT NULL, checksum INTEGER, PRIMARY KEY (feature, key)
    ) WITHOUT ROWID""",
    "INSERT INTO feature_checksums SELECT feature, key, NULL FROM feature_rows",
    """CREATE TRIGGER feature_row_written AFTER INSERT ON feature_rows BEGIN
        INSERT OR REPLACE INTO feature_checksums VALUES (new.feature, new.key, NULL);
    END""",
    """CREATE TRIGGER feature_row_deleted AFTER DELETE ON feature_rows BEGIN
        DELETE FROM feature_checksums WHERE feature = old.feature AND key = old.key;
    END""",
)


def write_feature_rows(connection: sqlite3.Connection, rows: Sequence[Row]) -> None:
    """Add, replace and delete rows. The tables are created on demand."""
    if rows and not has_table(connection, "feature_checksums"):
        for statement in _SCHEMA:
            connection.execute(statement)
    for row in rows:
        if row.text:
            connection.execute("INSERT OR REPLACE INTO feature_rows VALUES (?, ?, ?)", row)
            entry = row.feature, row.key, checksum_of(*row)
            connection.execute("INSERT OR REPLACE INTO feature_checksums VALUES (?, ?, ?)", entry)
        else:
            connection.execute("DELETE FROM feature_rows WHERE feature = ? AND key = ?", row[:2])


def read_feature_rows(
    connection: sqlite3.Connection, on_damage: Callable[[Damage], None] = lambda _: None
) -> tuple[Row, ...]:
    """Return the rows that are intact or unchecked."""
    if not has_table(connection, "feature_rows"):
        return ()
    rows = [Row(*map(str, row)) for row in connection.execute("SELECT feature, key, text FROM feature_rows")]
    if not has_table(connection, "feature_checksums"):
        return tuple(rows)
    # Not a join: one damaged key can mislead the search for others.
    entries = set(connection.execute("SELECT feature, key, checksum FROM feature_checksums"))
    usable = []
    for row in rows:
        is_unchecked = (row.feature, row.key, None) in entries
        if is_unchecked or (row.feature, row.key, checksum_of(*row)) in entries:
            usable.append(row)
    if not len(usable) == len(rows) == len(entries):
        on_damage(Damage.ROWS)
    return tuple(usable)


def has_unchecked_rows(connection: sqlite3.Connection) -> bool:
    if not has_table(connection, "feature_checksums"):
        return has_table(connection, "feature_rows")
    return connection.execute("SELECT 1 FROM feature_checksums WHERE checksum IS NULL").fetchone() is not None


def rebuild_feature_rows(connection: sqlite3.Connection) -> None:
    """Drop the damaged rows, and give all others a checksum. A DELETE may not find a row whose key is damaged."""
    rows = read_feature_rows(connection)
    connection.execute("DROP TABLE feature_rows")
    connection.execute("DROP TABLE IF EXISTS feature_checksums")
    write_feature_rows(connection, rows)
