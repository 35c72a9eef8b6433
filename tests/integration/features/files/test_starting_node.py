"""A starting node writes its files, and announces them, only after its initial sync. The threads are real."""

from twisted.internet.defer import Deferred, inlineCallbacks

from onevalue.replication.sync_messages import SyncMessage
from tests.support.fakes import make_member
from tests.support.features.value_files import DirectoryTestCase, state
from tests.support.store.open_journal import HalfClock
from tests.support.web.node import WebNode


class StartingNodeTests(DirectoryTestCase):
    def setUp(self):
        super().setUp()
        stored = state(1, {"checkout": True})
        self.node = node = WebNode(state=stored, expects_others=True, value_file=self.path, clock=HalfClock())
        self.exchange = Deferred()
        node.exchange_states = lambda *_: self.exchange
        self.files = node.features[0]
        for service in (*self.files.copies, node.context.broadcaster):
            service.startService()
            self.addCleanup(service.stopService)
        node.membership.set_members(make_member("n1"), make_member("n2", http="http:8080"))
        node.clock.advance(0)

    @inlineCallbacks
    def test_the_stored_document_is_never_written(self):
        yield self.files.copies[0].stopService()  # this waits for any write
        assert self.names() == []

    @inlineCallbacks
    def test_a_script_is_notified_only_when_the_file_has_the_kill(self):
        written = self.files.written()
        self.exchange.callback(SyncMessage("n2", False, state(2, {"checkout": False})))
        yield written
        assert self.path.read_text() == '{"checkout":false}\n'
