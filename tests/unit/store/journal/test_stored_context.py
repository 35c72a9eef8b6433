"""The causal context in the journal."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.crdt.merging import merge
from onevalue.store.journal.records import HistoryEntry, Transaction
from onevalue.store.journal.sqlite import database as sqlite_file
from onevalue.store.journal.sqlite.stored_context import with_stored_context
from onevalue.store.store import Source
from tests.lab.releases import PREVIOUS, module_of
from tests.support.store.writes import EMPTY, received, write

KEYS = 100


class StoredContextTests(SynchronousTestCase):
    def setUp(self):
        self.connection, self.state = sqlite_file.connect_to_memory(), EMPTY
        self.addCleanup(self.connection.close)
        self.commit({"debug": True}, for_s=60.0)
        for number in range(KEYS):
            self.commit({f"k{number}": 0})

    def commit(self, patch, **options):
        self.state = write(self.state, patch, "ann", self.state.time + 1, **options)
        sqlite_file.write(self.connection, Transaction(entries=(HistoryEntry(self.state, Source.SET),)))
        sqlite_file.commit(self.connection)

    def stored(self):
        return with_stored_context(self.connection, self.state.changed(context=None), lambda _: None)

    def select(self, query):
        return self.connection.execute(query).fetchone()[0]

    def test_it_is_read_back_after_every_kind_of_write(self):
        for patch in ({"k1": 1}, {"k2": None}, {"k2": {"a": 1}}, {"k2": {"b": 1}}, dict.fromkeys(self.state.value, 5)):
            self.commit(patch)
            assert (self.stored().context, self.stored().digest) == (self.state.context, self.state.digest)

    def test_a_state_from_a_peer_replaces_the_log(self):
        self.state = received(write(write(self.state, {"k1": None}, "bob"), {"k2": 2}, "bob"))
        self.commit({"k3": 3})
        assert self.stored().digest == self.state.digest

    def test_a_write_stores_only_its_own_stamps_and_the_log_is_bounded(self):
        sizes = []
        for number in range(3 * KEYS):
            self.commit({"k1": number})
            sizes.append(self.select("SELECT length(stamps) FROM stamp_log ORDER BY entries DESC"))
        assert sum(size > 300 for size in sizes) <= 5
        assert self.select("SELECT count(*) FROM stamp_log") <= KEYS
        assert self.select("SELECT length(context) FROM context") < 500

    def test_a_damaged_log_costs_only_the_stamps(self):
        self.connection.execute("DELETE FROM stamp_log WHERE entries = (SELECT max(entries) FROM stamp_log)")
        stored = self.stored()
        assert (stored.context.overrides, stored.context.versions) == (self.state.context.overrides, {"ann": KEYS + 1})
        assert stored.view.stamp(("k1",))[1:3] == (KEYS + 1, "")

    def test_a_damaged_log_keeps_the_conflicts(self):
        self.state = merge(write(self.state, {"k1": 1}, "bob"), write(self.state, {"k1": 2}, "cy"))
        self.commit({"k2": 1})
        self.connection.execute("DELETE FROM stamp_log")
        assert [conflict.path for conflict in self.stored().context.conflicts] == [("k1",)]

    def test_the_previous_release_reads_it(self):
        state = module_of(PREVIOUS, "store.state").state_from_json(json.loads(self.state.json))
        older = module_of(PREVIOUS, "store.journal.sqlite.stored_context")
        stored = older.with_stored_context(self.connection, state, on_damage=self.fail)
        assert stored.digest == self.state.digest
