"""The journal's file: its contents and their order, and the damage that stops a start."""

import itertools
import os
import random
import shutil
import sqlite3
import stat
import tempfile
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from unittest import mock

import pytest
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.common.files.data_directory import lock_directory, restrict_writes
from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.values import VALUE_MAX, VALUE_MIN, Value
from onevalue.store.journal.history import queries as history_queries
from onevalue.store.journal.records import (
    HISTORY_MAX_DEFAULT,
    HISTORY_READ_SIZE_MAX,
    PEERS_MAX,
    Contents,
    HistoryEntry,
    LamportClocks,
    Peer,
    Transaction,
)
from onevalue.store.journal.sqlite import database as sqlite_file
from onevalue.store.journal.sqlite.database import FILE_NAME
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.environment.unprivileged import as_nobody
from tests.support.store.journals import read_whole

PAGE_SIZE = 4096


def state(generation: int, value: Value = 0, origin: str = "n1", time: float = 1.5) -> State:
    return State(Generation(generation), value, origin, time)


def write(
    path: Path,
    states: Sequence[State] = (),
    peers: Sequence[Peer] | None = None,
    clocks: LamportClocks | None = None,
    history_max: int = HISTORY_MAX_DEFAULT,
    *,
    source: Source = Source.SET,
) -> None:
    entries = [HistoryEntry(each, source) for each in states]
    with closing(sqlite_file.connect(path)) as connection:
        sqlite_file.write(connection, Transaction(entries, peers, clocks), history_max)
        connection.commit()


def read_generation(path: Path) -> int:
    current = sqlite_file.open_file(path).state
    assert current is not None
    return current.generation


def read_history(path: Path) -> list[HistoryEntry]:
    with closing(sqlite_file.connect(path)) as connection:
        return read_whole(history_queries.read_history(connection, 2 * HISTORY_MAX_DEFAULT))


class DirectoryTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        """Create an empty directory."""
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.path = self.directory / FILE_NAME


class PersistenceTests(DirectoryTestCase):
    def test_a_new_file_holds_nothing(self) -> None:
        assert sqlite_file.open_file(self.path) == Contents(None, (), None)

    def test_directory_and_file_are_private(self) -> None:
        directory = self.directory / "deep" / "er"
        os.close(lock_directory(directory))
        sqlite_file.open_file(directory / FILE_NAME)
        assert oct(directory.stat().st_mode)[-3:] == "700"
        assert oct((directory / FILE_NAME).stat().st_mode)[-3:] == "600"

    def test_a_committed_state_survives_reopening(self) -> None:
        sqlite_file.open_file(self.path)
        table: list[State] = [
            state(0, VALUE_MIN),
            state(1, VALUE_MAX, "", 0.0),
            state(2, -1, "knoten-\u00e4\u20ac\U0001f600"),
            state(3, 5, "bytes \udcff and half a pair \ud800"),
            state(4, None),
            state(5, {"b": [1, 2.5, True], "a": "\u00e4\0"}),
            state(GENERATION_MAX, VALUE_MAX, "x" * 256, 2.0**53 - 1),
        ]
        for want in table:
            write(self.path, [want])
            got = sqlite_file.open_file(self.path).state
            assert got is not None
            assert (got, got.origin, got.time) == (want, want.origin, want.time)

    def test_the_current_state_is_monotonic(self) -> None:
        states = [state(1, 9), state(2, -5), state(2, 3), state(2, "text")]
        for number, order in enumerate(itertools.permutations(states)):
            for together in (False, True):
                path = self.directory / f"{number}-{together}"
                sqlite_file.open_file(path)
                for batch in [order] if together else [[each] for each in order]:
                    write(path, batch)
                assert sqlite_file.open_file(path).state == state(2, "text")

    def test_the_history_has_the_accepted_states_newest_first(self) -> None:
        sqlite_file.open_file(self.path)
        learned = [state(1), state(3), state(2), state(3)]
        write(self.path, learned, source=Source.EVENT)
        write(self.path, [state(2), state(4)])
        assert [entry.state for entry in read_history(self.path)] == [state(4), state(3), state(2), state(1)]
        assert [entry.source.value for entry in read_history(self.path)] == ["set", "event", "set", "event"]
        assert read_generation(self.path) == 4

    def test_the_file_records_when_the_value_last_changed(self) -> None:
        sqlite_file.open_file(self.path)
        changes: list[tuple[Value, int]] = [(0, 1), (1, 2), (1, 2), ({"a": 1}, 4), (1, 5), (1, 5), (1, 5)]
        for generation, (value, changed) in enumerate(changes, 1):
            write(self.path, [state(generation, value)])
            assert sqlite_file.open_file(self.path).changed == state(changed, value)
        write(self.path, history_max=2)
        assert sqlite_file.open_file(self.path).changed == state(6, 1)
        write(self.path, history_max=0)
        assert sqlite_file.open_file(self.path).changed is None

    def test_the_newest_thousand_are_kept(self) -> None:
        sqlite_file.open_file(self.path)
        write(self.path, [state(generation) for generation in range(HISTORY_MAX_DEFAULT + 20)])
        write(self.path, [state(HISTORY_MAX_DEFAULT + 20)])
        generations = [entry.state.generation for entry in read_history(self.path)]
        assert generations == list(range(HISTORY_MAX_DEFAULT + 20, 20, -1))

    def test_the_history_limit_is_configurable(self) -> None:
        sqlite_file.open_file(self.path)
        write(self.path, [state(generation) for generation in range(10)])
        write(self.path, clocks=LamportClocks(1, 2, 3), history_max=3)
        assert [entry.state.generation for entry in read_history(self.path)] == [9, 8, 7]
        for history_max, kept in [(0, []), (0, []), (2, [12]), (2, [13, 12]), (2, [14, 13])]:
            write(self.path, [state(read_generation(self.path) + 1)], history_max=history_max)
            assert [entry.state.generation for entry in read_history(self.path)] == kept

    def test_a_read_stops_at_the_size_limit(self) -> None:
        sqlite_file.open_file(self.path)
        size = HISTORY_READ_SIZE_MAX // 4
        write(self.path, [state(generation, "x" * size) for generation in range(1, 9)])
        assert [entry.state.generation for entry in read_history(self.path)] == [8, 7, 6, 5]

    def test_a_read_skips_entries_that_no_spare_can_replace(self) -> None:
        sqlite_file.open_file(self.path)
        write(self.path, [state(generation, "text") for generation in range(1, 9)])
        damages = ["value = '7'", "value = '\"te'", "value = CAST(X'22ff22' AS TEXT)", "source = 'x'", "origin = 5"]
        with closing(sqlite_file.connect(self.path)) as connection:
            for generation, damage in enumerate(damages, 2):
                connection.execute(f"UPDATE history SET {damage} WHERE generation = {generation}")
        assert [entry.state.generation for entry in read_history(self.path)] == [8, 7, 4, 3, 2, 1]

    def test_an_empty_transaction_still_writes(self) -> None:
        sqlite_file.open_file(self.path)
        with closing(sqlite_file.connect(self.path)) as connection:
            sqlite_file.write(connection, Transaction())
            connection.commit()
            assert self.path.with_name(f"{FILE_NAME}-wal").stat().st_size > PAGE_SIZE
        assert sqlite_file.open_file(self.path) == Contents(None, (), None)

    def test_a_rollback_leaves_no_trace(self) -> None:
        sqlite_file.open_file(self.path)
        with closing(sqlite_file.connect(self.path)) as connection:
            sqlite_file.write(connection, Transaction([HistoryEntry(state(7), Source.SET)]))
            # no commit: as after a rollback that failed
            sqlite_file.write(connection, Transaction([HistoryEntry(state(5), Source.SET)]))
            connection.commit()
        assert sqlite_file.open_file(self.path).state == state(5)

    def test_peers_and_clocks_are_replaced_whole(self) -> None:
        sqlite_file.open_file(self.path)
        peers = (Peer("b\udcff", "::1", 7946, "http:8080"), Peer("a", "127.0.0.1", 1))
        clocks = LamportClocks(2**64 - 1, 0, 5)
        write(self.path, [], [Peer("old", "10.0.0.1", 1)], LamportClocks(1, 2, 3))
        write(self.path, [], peers, clocks)
        write(self.path, [state(1)])
        assert sqlite_file.open_file(self.path) == Contents(state(1), peers, clocks, state(1))

    def test_a_bounded_number_of_peers_is_kept(self) -> None:
        sqlite_file.open_file(self.path)
        peers = [Peer(str(number), "127.0.0.1", number) for number in range(PEERS_MAX + 1)]
        write(self.path, [], peers)
        assert sqlite_file.open_file(self.path).peers == tuple(peers[:PEERS_MAX])

    def test_a_commit_is_flushed_to_disk(self) -> None:
        """FULL (2) syncs each commit. macOS also needs the drive's cache flushed."""
        sqlite_file.open_file(self.path)
        with closing(sqlite_file.connect(self.path)) as connection:
            asked = [connection.execute(f"PRAGMA {name}").fetchone()[0] for name in ("synchronous", "fullfsync")]
        assert asked == [2, 1]


def with_migrations(steps):
    return mock.patch.multiple(sqlite_file, MIGRATIONS=steps, READABLE_FORMAT=len(steps), PATCH_FORMAT=len(steps))


class MigrationTests(DirectoryTestCase):
    def test_an_older_file_is_migrated(self) -> None:
        sqlite_file.open_file(self.path)
        write(self.path, [state(3)])
        steps = (*sqlite_file.MIGRATIONS, ("CREATE TABLE more (a)",))
        with with_migrations(steps):
            assert sqlite_file.open_file(self.path).state == state(3)
        with closing(sqlite_file.connect(self.path)) as connection:
            assert connection.execute("SELECT count(*) FROM more").fetchone() == (0,)
            assert connection.execute("PRAGMA user_version").fetchone() == (len(steps),)

    def test_a_file_of_the_first_schema_keeps_its_peers(self) -> None:
        with with_migrations(sqlite_file.MIGRATIONS[:1]), pytest.raises(JournalError):
            sqlite_file.open_file(self.path)  # which made it, and cannot read it by today's columns
        with closing(sqlite_file.connect(self.path)) as connection, connection:
            connection.execute("INSERT INTO peers (name, address, port) VALUES (?, ?, ?)", (b"n2", b"10.0.0.2", 7946))
            connection.commit()
        assert sqlite_file.open_file(self.path).peers == (Peer("n2", "10.0.0.2", 7946),)

    def test_a_migration_that_fails_changes_nothing(self) -> None:
        sqlite_file.open_file(self.path)
        write(self.path, [state(3)])
        steps = (*sqlite_file.MIGRATIONS, ("CREATE TABLE more (a)", "CREATE TABLE current (a)"))
        with with_migrations(steps), pytest.raises(JournalError) as error:
            sqlite_file.open_file(self.path)
        assert str(self.path) in str(error.value)
        assert sqlite_file.open_file(self.path).state == state(3)

    def test_a_file_that_another_program_has_open_is_refused(self) -> None:
        sqlite_file.open_file(self.path)
        with closing(sqlite3.connect(self.path)) as other:
            other.execute("SELECT * FROM current").fetchall()
            steps = (*sqlite_file.MIGRATIONS, ("CREATE TABLE more (a)",))
            with (
                with_migrations(steps),
                mock.patch.dict(sqlite_file.CONNECTION_OPTIONS, timeout=0.0),
                pytest.raises(JournalError) as error,
            ):
                sqlite_file.open_file(self.path)
        assert "Another program has it open" in str(error.value)
        assert "have room" not in str(error.value)

    def test_an_interrupted_start_is_harmless(self) -> None:
        for name in (".new", ".new-journal", ".new-wal"):
            self.path.with_name(FILE_NAME + name).write_bytes(b"half")
        sqlite_file.open_file(self.path)
        assert [each.name for each in self.directory.iterdir()] == [FILE_NAME]


class RefusalTests(DirectoryTestCase):
    def setUp(self) -> None:
        super().setUp()
        sqlite_file.open_file(self.path)
        write(self.path, [state(generation, generation) for generation in range(500)])

    def assert_refused(self, *words: str) -> None:
        before = {each.name: each.read_bytes() for each in sorted(self.directory.iterdir())}
        with pytest.raises(JournalError) as error:
            sqlite_file.open_file(self.path)
        for word in (str(self.path), *words):
            assert word in str(error.value)
        assert {each.name: each.read_bytes() for each in sorted(self.directory.iterdir())} == before

    def test_garbage_is_refused(self) -> None:
        self.path.write_bytes(random.Random(1).randbytes(3 * PAGE_SIZE))
        self.assert_refused("damaged", "move it away")

    def test_an_empty_file_is_refused(self) -> None:
        """SQLite would take it for a new database, but a journal is never empty."""
        self.path.write_bytes(b"")
        self.assert_refused("damaged", "empty")

    def test_a_truncated_file_is_refused(self) -> None:
        whole = self.path.read_bytes()
        for size in (1, 99, 100, 1000, PAGE_SIZE, 2 * PAGE_SIZE, 5 * PAGE_SIZE + 7, len(whole) - PAGE_SIZE):
            self.path.write_bytes(whole[:size])
            self.assert_refused("damaged")

    def test_a_page_of_zeros_is_refused(self) -> None:
        whole = self.path.read_bytes()
        assert len(whole) > 8 * PAGE_SIZE
        for start in range(0, len(whole), PAGE_SIZE):
            self.path.write_bytes(whole[:start] + bytes(PAGE_SIZE) + whole[start + PAGE_SIZE :])
            self.assert_refused("damaged")

    def test_a_changed_value_is_refused(self) -> None:
        for damage in ("'498'", "CAST(X'22ff22' AS TEXT)"):
            with closing(sqlite_file.connect(self.path)) as connection:
                connection.execute(f"UPDATE current SET value = {damage}")
            self.assert_refused("damaged", "tag")

    def test_damage_beside_a_log_leaves_both_alone(self) -> None:
        connection = sqlite_file.connect(self.path)
        self.addCleanup(connection.close)
        sqlite_file.write(connection, Transaction([HistoryEntry(state(1000), Source.SET)]))
        connection.commit()
        crashed = self.directory / "crashed"
        crashed.mkdir()
        for name in (FILE_NAME, f"{FILE_NAME}-wal"):
            (crashed / name).write_bytes((self.directory / name).read_bytes())
        self.directory, self.path = crashed, crashed / FILE_NAME
        assert sqlite_file.open_file(self.path).state == state(1000)
        whole = self.path.read_bytes()
        [(page,)] = connection.execute("SELECT rootpage FROM sqlite_master WHERE name = 'peers'")  # not in the log
        self.path.write_bytes(whole[: (page - 1) * PAGE_SIZE] + bytes(PAGE_SIZE) + whole[page * PAGE_SIZE :])
        self.assert_refused("damaged")

    def test_a_log_without_its_file_is_refused(self) -> None:
        """A new file would adopt the pages of the old log."""
        self.path.rename(self.path.with_name(f"{FILE_NAME}-wal"))
        self.assert_refused("is missing")

    def test_the_file_of_another_program_is_refused(self) -> None:
        self.path.unlink()
        with closing(sqlite3.connect(self.path)) as connection:
            connection.execute("CREATE TABLE current (a)")
        self.assert_refused("another program")

    def test_a_newer_schema_is_refused(self) -> None:
        with closing(sqlite_file.connect(self.path)) as connection:
            connection.execute(f"PRAGMA user_version={len(sqlite_file.MIGRATIONS) + 1}")
        self.assert_refused("schema version", "newer")

    def test_a_path_that_is_not_a_file_is_refused(self) -> None:
        self.path.unlink()
        self.path.mkdir()
        with pytest.raises(JournalError) as error:
            sqlite_file.open_file(self.path)
        assert str(self.path) in str(error.value)


class LockTests(DirectoryTestCase):
    def test_a_directory_is_locked_once(self) -> None:
        lock = lock_directory(self.directory)
        with pytest.raises(JournalError) as error:
            lock_directory(self.directory)
        assert f"{self.directory}: in use by another" in str(error.value)
        os.close(lock)
        os.close(lock_directory(self.directory))

    def test_a_directory_that_cannot_be_created_is_refused(self) -> None:
        self.path.write_text("in the way")
        with pytest.raises(JournalError) as error:
            lock_directory(self.path)
        assert str(self.path) in str(error.value)

    def test_an_unwritable_directory_is_refused(self) -> None:
        self.directory.chmod(0o555)
        with pytest.raises(JournalError) as error, as_nobody():
            lock_directory(self.directory)
        assert str(self.directory) in str(error.value)
        assert "permissions" in str(error.value)

    def test_our_directory_loses_write_access_for_others(self) -> None:
        for mode, fixed_mode in [(0o777, 0o755), (0o770, 0o750), (0o755, 0o755), (0o700, 0o700)]:
            self.directory.chmod(mode)
            assert restrict_writes(self.directory) is None
            assert stat.S_IMODE(self.directory.stat().st_mode) == fixed_mode

    def test_a_shared_directory_is_left_unchanged(self) -> None:
        self.directory.chmod(0o1777)
        assert f"{self.directory}: other users can write" in str(restrict_writes(self.directory))
        assert stat.S_IMODE(self.directory.stat().st_mode) == 0o1777

    def test_a_directory_of_another_user_is_left_unchanged(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("only root can have a folder of another user here")
        self.directory.chmod(0o777)
        with as_nobody():
            assert "belongs to user 0" in str(restrict_writes(self.directory))
        assert stat.S_IMODE(self.directory.stat().st_mode) == 0o777

    def test_a_file_that_is_not_readable_is_refused(self) -> None:
        sqlite_file.open_file(self.path)
        self.directory.chmod(0o755)
        self.path.chmod(0)
        with pytest.raises(JournalError) as error, as_nobody():
            sqlite_file.open_file(self.path)
        assert str(self.path) in str(error.value)
