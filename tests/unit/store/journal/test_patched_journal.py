"""The journal stores patches, and behaves like that of 0.13, which stores each state of a small document whole."""

import json
import random
import sqlite3
from contextlib import closing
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
from onevalue.store.journal.sqlite.stored_value import read_current
from onevalue.store.journal.sqlite.tables import read_contents
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.lab.releases import commit_of, module_of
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


class Release13:
    """Writes and reads a journal with the code of 0.13."""

    def __init__(self):
        release = commit_of("0.13")
        self.file = module_of(release, "store.journal.sqlite.database")
        self._records = module_of(release, "store.journal.records")
        self._queries = module_of(release, "store.journal.history.queries")
        self._state = module_of(release, "store.state").State
        self._source = module_of(release, "store.store").Source

    def write(self, connection, transaction, history_max=1000):
        entries = []
        for entry in transaction.entries:
            state = entry.state
            own = self._state(state.generation, state.whole, state.origin, state.time, state.author)
            entries.append(self._records.HistoryEntry(own, self._source(entry.source.value)))
        self.file.write(connection, self._records.Transaction(entries, replaces=transaction.replaces), history_max)

    def tags(self, connection):
        return [entry.state.tag for entry in read_whole(self._queries.read_history(connection, 1000))]


class PropertyTests(SynchronousTestCase):
    def setUp(self):
        self.patch(stored_values, "CHAIN_SIZE_MIN", 0)  # so that short histories have whole rows too

    @pytest.mark.slow
    def test_patches_and_whole_states_give_the_same_journal(self):
        for seed in range(10):
            self.compare(seed)

    def compare(self, seed):
        """The journal is upgraded, rolled back and upgraded again, while the reference stays with 0.13."""
        release = Release13()
        rng = random.Random(seed)
        history_max = rng.choice((0, 1, 7, 1000, 1000))
        upgraded_steps = {*range(rng.randrange(10), 40), *range(rng.randrange(40, 50), 70)}
        states = [State(Generation(0), {"padding": "x" * 4000})]
        journal = self.enterContext(closing(release.file.connect_to_memory()))
        reference = self.enterContext(closing(release.file.connect_to_memory()))
        for step in range(70):
            transaction = Transaction(random_entries(rng, states), replaces=rng.random() < 0.03)
            end = "ROLLBACK" if rng.random() < 0.1 else "COMMIT"
            release.write(reference, transaction, history_max)
            write = sqlite_file.write if step in upgraded_steps else release.write
            journal.current = None  # as after a restart
            write(journal, transaction, history_max)
            reference.execute(end)
            journal.execute(end)
            assert facts(read_current(journal)) == facts(read_current(reference))
            assert facts(read_contents(journal).changed) == facts(read_contents(reference).changed)
            bound = rng.randint(0, states[-1].generation)
            assert listing(journal, 5, bound) == listing(reference, 5, bound)
        assert read_contents(journal).format == 3
        assert read_contents(reference).format == 2
        assert listing(journal, 1000, None) == listing(reference, 1000, None)
        assert release.tags(journal) == release.tags(reference)
        for connection in (journal, reference):
            assert patched_listing(connection, 1000, GENERATION_MAX) == listing(reference, 1000, GENERATION_MAX)

    @pytest.mark.slow
    def test_a_damaged_value_or_spare_costs_no_state(self):
        for seed in range(3):
            for column in ("value", "spare"):
                for damage in (b"{", b'{"a": "wrong"}', b"", '{"a": "wrong"}', 5):
                    self.check_each_row(seed, column, damage)

    def check_each_row(self, seed, column, damage):
        journal = memory(self)
        rng = random.Random(seed)
        states = [State(Generation(0), {"padding": "x" * 1500})]
        for _ in range(12):
            sqlite_file.write(journal, Transaction(random_entries(rng, states)))
            sqlite_file.commit(journal)
        commit(journal, large(states[-1].generation + 100, {"last": True}))
        intact = listing(journal, 1000, GENERATION_MAX)
        assert not journal.has_damaged_history
        for (number,) in journal.execute("SELECT id FROM history").fetchall():
            journal.execute("BEGIN")
            journal.execute(f"UPDATE history SET {column} = ? WHERE id = ?", (damage, number))
            assert listing(journal, 1000, GENERATION_MAX) == intact
            assert patched_listing(journal, 1000, GENERATION_MAX) == intact
            journal.execute("ROLLBACK")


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
        self.patch(stored_values, "CHAIN_SIZE_MIN", 5000)
        value = toggle(self.journal, flags(10), range(1, 201))
        values = stored_values.HistoryValues(self.journal)
        values.at(1)
        assert values.size < 2 * len(canonical(value))

    def test_a_small_document_is_rarely_stored_whole(self):
        toggle(self.journal, flags(10), range(1, 201))
        assert not self.journal.execute("SELECT id FROM history WHERE typeof(value) = 'text'").fetchall()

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

    def test_a_small_document_is_stored_as_patches_too(self):
        value = flags(100)
        for generation in range(1, 21):
            value = with_key(value, ("flag_0", "enabled"), generation)
            commit(self.journal, State(Generation(generation), value))
        [(size,)] = self.journal.execute("SELECT sum(length(value)) FROM history")
        assert size < len(canonical(value))

    def test_a_probe_of_the_disk_keeps_the_schema_version(self):
        commit(self.journal, large(1, flags(4)))
        commit(self.journal)
        assert self.journal.execute("PRAGMA user_version").fetchone() == (3,)

    def test_a_wrong_patch_in_the_newest_row_costs_no_state(self):
        assert self.generations_after("value = CAST('{\"flag_9\": 1}' AS BLOB)", 5) == [7, 6, 5, 4, 3, 2, 1]

    def test_an_unreadable_patch_blocks_no_write(self):
        assert self.generations_after("value = CAST('{' AS BLOB), tag = '5-0'", 5) == [7, 6]

    def test_a_spare_replaces_a_wrong_patch_and_the_damage_is_noted(self):
        assert self.generations_after("value = CAST('{}' AS BLOB)", 3) == [7, 6, 5, 4, 3, 2, 1]
        assert self.journal.has_damaged_history

    def test_a_damaged_tag_costs_only_its_own_state(self):
        assert self.generations_after("tag = '3-0'", 3) == [7, 6, 5, 4, 2, 1]

    def test_a_damaged_generation_is_not_passed_on(self):
        self.generations_after("generation = 300", 3)
        assert patched_listing(self.journal, 100, GENERATION_MAX) == listing(self.journal, 100, GENERATION_MAX)

    def generations_after(self, damage, generation):
        """Damage a row when the history has five, write twice more, and list the history."""
        value = toggle(self.journal, flags(50), range(1, 6))
        self.journal.execute(f"UPDATE history SET {damage} WHERE generation = {generation}")
        toggle(self.journal, value, [6, 7])
        return [entry.state.generation for entry in read_whole(read_history(self.journal, 100))]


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
        self.path.unlink()
        Release13().file.open_file(self.path)
        with closing(sqlite_file.connect(self.path)) as connection:
            connection.execute("PRAGMA cache_size=1")  # so that uncommitted pages reach the log
            connection.set_trace_callback(look)
            for generation in range(1, 7):
                value = with_key(value, ("flag_0", "enabled"), generation)
                state = large(generation, value)
                commit(connection, state)
                committed.append(state)
            connection.set_trace_callback(None)
        assert {expected for _, expected in found} == set(committed[:-1])
        for opened, expected in found:
            assert opened == expected
