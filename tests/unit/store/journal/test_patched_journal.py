"""The journal of a large document stores patches, and behaves like one that stores whole states."""

import json
import random
import sqlite3
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.patches import apply_patch
from onevalue.document.paths import with_key
from onevalue.document.values import canonical
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.journal.history import stored_values
from onevalue.store.journal.history.queries import read_history, read_patched_history
from onevalue.store.journal.records import HistoryEntry, Transaction
from onevalue.store.journal.sqlite import database as sqlite_file
from onevalue.store.journal.sqlite.stored_value import read_current, stores_patches
from onevalue.store.journal.sqlite.tables import read_contents
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.store.journals import read_whole

LARGE = CausalContext(is_large=True)
LEAVES = (None, True, False, 0, 1, 1.0, -0.0, "", "ä", [], [1], [0, 1, []], [None], {}, {"a": None}, {"a": {"b": 1}})


def large(generation, value):
    return State(Generation(generation), value, "n1", 1.5, context=LARGE)


def commit(connection, *states, history_max=1000):
    sqlite_file.write(connection, Transaction([HistoryEntry(state, Source.SET) for state in states]), history_max)
    sqlite_file.commit(connection)


def flags(count):
    return {f"flag_{number}": {"enabled": True, "description": "x" * 160} for number in range(count)}


def toggle(connection, value, generations):
    """Turn one flag off per generation, and return the last value."""
    for generation in generations:
        value = with_key(value, (f"flag_{generation % len(value)}", "enabled"), generation)
        commit(connection, large(generation, value))
    return value


def used_size(connection):
    [(pages,)] = connection.execute("SELECT page_count - freelist_count FROM pragma_page_count, pragma_freelist_count")
    return pages * 4096


def edited(value, rng, depth=0):
    if isinstance(value, list) and rng.random() < 0.7:
        start = rng.randint(0, len(value))
        return [*value[:start], *rng.choices(LEAVES, k=rng.randint(0, 2)), *value[start + rng.randint(0, 2) :]]
    if not isinstance(value, dict) or rng.random() < (0.2 if depth else 0.01):
        return rng.choice(LEAVES) if depth or rng.random() < 0.5 else {"padding": "x" * rng.randrange(6000)}
    name = rng.choice("abc")
    if rng.random() < 0.15:
        return {key: item for key, item in value.items() if key != name}
    return {**value, name: edited(value.get(name), rng, depth + 1)}


def random_entries(rng, states):
    """Return the entries of one transaction: mostly successors, some concurrent, late or unchanged."""
    entries = []
    for _ in range(rng.choice((1, 1, 1, 2, 4))):
        base = rng.choice(states[-rng.choice((1, 1, 1, 4)) :])
        value = base.whole if rng.random() < 0.1 else edited(base.whole, rng)
        if rng.random() < 0.1:
            value = json.loads(canonical(value))  # fetched whole, so it shares nothing
        states.append(State(Generation(base.generation + 1), value, rng.choice("xy"), rng.random(), rng.choice("pq")))
        entries.append(HistoryEntry(states[-1], rng.choice((Source.SET, Source.SET, Source.EVENT, Source.VOTE))))
    return sorted(entries, key=lambda entry: entry.state)


def facts(state):
    return state and (canonical(state.whole), state.tag, state.origin, state.time, state.author)


def listing(connection, limit, max_generation):
    return [(facts(entry.state), entry.source) for entry in read_whole(read_history(connection, limit, max_generation))]


def patched_listing(connection, limit, max_generation):
    newest, earlier, _ = read_whole(read_patched_history(connection, limit, max_generation))
    entries = [newest] if newest else []
    for row, patch in earlier:
        whole = entries[-1].state.whole
        entries.append(row.with_value(apply_patch(whole, json.loads(patch)) if patch else whole))
    return [(facts(entry.state), entry.source) for entry in entries]


def memory(test):
    return test.enterContext(closing(sqlite_file.connect_to_memory()))


class RolloutTests(SynchronousTestCase):
    def test_the_two_documents_of_a_past_rollout_share_their_unchanged_keys(self):
        connection = memory(self)
        old = {"shop": flags(3), "release": "v1"}
        new = {**old, "release": "v2"}
        commit(connection, large(1, staged(old, Stage(("n1",), new))))
        commit(connection, large(2, new))
        past = read_whole(read_history(connection, 2))[-1].state
        assert past.newest == new
        assert past.newest["shop"] is past.value["shop"]


class PropertyTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_patches_and_whole_states_give_the_same_journal(self):
        for seed in range(10):
            self.compare(memory(self), seed)

    def compare(self, journal, seed):
        rng = random.Random(seed)
        history_max = rng.choice((0, 1, 7, 1000, 1000))
        marked_from = rng.randrange(10)
        states = [State(Generation(0), {"padding": "x" * 4000})]
        with closing(sqlite_file.connect_to_memory()) as reference:
            for step in range(70):
                whole = Transaction(random_entries(rng, states), replaces=rng.random() < 0.03)
                entries = whole.entries
                if step >= marked_from:
                    entries = [replace(entry, state=entry.state.changed(context=LARGE)) for entry in entries]
                fails = rng.random() < 0.1
                for connection, transaction in ((reference, whole), (journal, replace(whole, entries=entries))):
                    sqlite_file.write(connection, transaction, history_max)
                    connection.execute("ROLLBACK" if fails else "COMMIT")
                if rng.random() < 0.2:
                    journal.current = None  # as after a restart
                assert facts(read_current(journal)) == facts(read_current(reference))
                assert facts(read_contents(journal).changed) == facts(read_contents(reference).changed)
                bound = rng.randint(0, states[-1].generation)
                assert listing(journal, 5, bound) == listing(reference, 5, bound)
            assert stores_patches(journal)
            assert not stores_patches(reference)
            assert listing(journal, 1000, None) == listing(reference, 1000, None)
            for connection in (journal, reference):
                assert patched_listing(connection, 1000, GENERATION_MAX) == listing(reference, 1000, GENERATION_MAX)


class StorageTests(SynchronousTestCase):
    def setUp(self):
        self.journal = memory(self)

    def test_a_small_change_takes_little_room(self):
        value = toggle(self.journal, flags(500), [1])
        before = used_size(self.journal)
        toggle(self.journal, value, range(2, 102))
        assert (used_size(self.journal) - before) / 100 < 1000

    def test_the_log_starts_over_when_it_outgrows_the_value(self):
        value = toggle(self.journal, flags(20), range(1, 101))
        [(log_size,)] = self.journal.execute("SELECT sum(length(text)) FROM value_log")
        assert log_size < 2 * len(canonical(value))

    def test_an_old_state_is_rebuilt_without_reading_all_later_ones(self):
        value = toggle(self.journal, flags(10), range(1, 201))
        values = stored_values.HistoryValues(self.journal)
        values.at(1)
        assert values.size < 2 * len(canonical(value))

    def test_an_old_state_shares_what_has_not_changed(self):
        value = toggle(self.journal, flags(100), range(1, 11))
        [oldest] = read_whole(read_history(self.journal, 1, 1))
        assert oldest.state.whole["flag_50"] is value["flag_50"]

    def test_a_read_has_a_write_and_its_predecessor_however_large(self):
        toggle(self.journal, flags(100), range(1, 11))
        assert [entry.state.generation for entry in read_whole(read_history(self.journal, 100, 7, size_max=1))] == [
            7,
            6,
            5,
        ]

    def test_writes_that_changed_nothing_do_not_fill_a_read(self):
        value = flags(100)
        commit(self.journal, *(large(generation, value) for generation in range(1, 31)))
        assert len(read_whole(read_history(self.journal, 100, size_max=2 * len(canonical(value))))) == 30

    def test_large_changes_are_pruned_by_size(self):
        self.journal.size_max = 500_000
        for generation in range(1, 31):
            commit(self.journal, large(generation, {"text": f"{generation:02}" * 20_000}))
        kept = [entry.state.generation for entry in read_whole(read_history(self.journal, 100))]
        assert used_size(self.journal) <= self.journal.size_max
        assert len(kept) > stored_values.ENTRIES_MIN
        assert kept == list(range(30, 30 - len(kept), -1))

    def test_the_schema_of_the_last_release_stays_until_the_first_large_state(self):
        commit(self.journal, State(Generation(1), flags(3)))
        assert self.journal.execute("PRAGMA user_version").fetchone() == (2,)
        commit(self.journal, large(2, flags(4)))
        assert self.journal.execute("PRAGMA user_version").fetchone() == (3,)

    def test_a_probe_of_the_disk_keeps_the_schema_version(self):
        commit(self.journal, large(1, flags(4)))
        commit(self.journal)
        assert self.journal.execute("PRAGMA user_version").fetchone() == (3,)

    def test_a_wrong_patch_hides_older_states(self):
        self.check_damaged_history(b'{"flag_9": 1}')

    def test_an_unreadable_patch_blocks_no_write(self):
        self.check_damaged_history(b"{")

    def check_damaged_history(self, damage):
        value = toggle(self.journal, flags(50), range(1, 6))
        self.journal.execute("UPDATE history SET value = ? WHERE generation = 5", (damage,))
        toggle(self.journal, value, [6, 7])
        assert [entry.state.generation for entry in read_whole(read_history(self.journal, 100))] == [7, 6]


class FileTests(SynchronousTestCase):
    def setUp(self):
        self.path = Path(self.enterContext(TemporaryDirectory()), sqlite_file.FILE_NAME)
        sqlite_file.open_file(self.path)

    def test_the_mark_survives_a_restart(self):
        with closing(sqlite_file.connect(self.path)) as connection:
            value = toggle(connection, flags(50), range(1, 6))
        state = sqlite_file.open_file(self.path).state
        assert state == large(5, value)
        assert state.is_large

    def test_a_log_with_a_wrong_patch_stops_a_start(self):
        self.check_damaged_log("{}")

    def test_a_log_with_an_unreadable_patch_stops_a_start(self):
        self.check_damaged_log("[1, 2]")

    def check_damaged_log(self, damage):
        with closing(sqlite_file.connect(self.path)) as connection:
            toggle(connection, flags(50), range(1, 6))
            connection.execute(
                "UPDATE value_log SET text = ? WHERE size = (SELECT max(size) FROM value_log)", (damage,)
            )
        with pytest.raises(JournalError, match="is damaged"):
            sqlite_file.open_file(self.path)

    def test_a_copy_at_any_statement_opens_with_every_committed_write(self):
        """A killed process leaves the files as they are. This covers the change of format, and a new log."""
        copy = self.path.parent / "copy" / self.path.name
        copy.parent.mkdir()
        committed = [None]
        found = []

        def look(_statement):
            for file in self.path.parent.glob(f"{self.path.name}*"):
                copy.with_name(file.name).write_bytes(file.read_bytes())
            try:
                found.append((sqlite_file.open_file(copy).state, committed[-1]))
            except (JournalError, sqlite3.Error) as error:  # SQLite would swallow it
                found.append((error, committed[-1]))

        value = flags(3)
        with closing(sqlite_file.connect(self.path)) as connection:
            connection.execute("PRAGMA cache_size=1")  # so that uncommitted pages reach the log
            connection.set_trace_callback(look)
            for generation in range(1, 7):
                value = with_key(value, ("flag_0", "enabled"), generation)
                state = large(generation, value) if generation > 1 else State(Generation(1), value)
                commit(connection, state)
                committed.append(state)
            connection.set_trace_callback(None)
        assert {expected for _, expected in found} == set(committed[:-1])
        for opened, expected in found:
            assert opened == expected
