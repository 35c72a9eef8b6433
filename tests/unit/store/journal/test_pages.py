"""Commits go between the pages of a long read of the history."""

import json

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.journal.history import pages
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.storage import MemoryStorage
from tests.support.web.node import WebNode

HISTORY_MAX = 30


class SteppedStorage(MemoryStorage):
    """Each read waits for `step`."""

    def __init__(self):
        super().__init__(HISTORY_MAX)
        self.reads = []

    def read(self, reading):
        self.reads.append(Deferred().addCallback(super().read))
        self.reading = reading
        return self.reads[-1]

    def step(self):
        self.reads.pop().callback(self.reading)


class PagesTests(SynchronousTestCase):
    def setUp(self):
        self.patch(pages, "PAGE_ROWS_MAX", 10)
        self.storage = SteppedStorage()
        self.addCleanup(self.storage.close)
        self.node = WebNode(Journal(self.storage, Clock()))
        for _ in range(HISTORY_MAX):
            self.write()

    def write(self):
        document = {"count": self.node.store.current.generation + 1}
        assert self.node.request("PUT", "/v1/value", json.dumps(document).encode()).status == 200

    def get_beside_writes(self, path):
        """Return the response, and the number of pages. A write before each later page prunes the oldest entry."""
        wire = self.node.start_request("GET", path)
        self.storage.step()
        count = 1
        while self.storage.reads:
            if count < 3:
                self.write()
            self.storage.step()
            count += 1
        self.node.clock.advance(0)
        [response] = wire.take_responses()
        assert response.status == 200, response.body
        return json.loads(response.body), count

    def test_the_history_keeps_its_values_and_loses_only_pruned_entries(self):
        response, _ = self.get_beside_writes("/v1/history")
        assert [entry["value"]["count"] for entry in response["history"]] == [*range(HISTORY_MAX, 2, -1)]

    def test_the_commands_and_the_web_ui_read_in_pages(self):
        for path in ("/v1/history?patches=yes", "/v1/page/keys"):
            assert self.get_beside_writes(path)[1] >= 3

    def test_an_undo_knows_the_writes_between_its_pages(self):
        response, count = self.get_beside_writes("/v1/undo")
        assert count > 3
        assert response["value"] == {"count": HISTORY_MAX + 1}

    def test_large_values_end_a_page_early(self):
        self.patch(pages, "PAGE_SIZE_MAX", 1)
        assert self.get_beside_writes("/v1/history?limit=5")[1] >= 5
