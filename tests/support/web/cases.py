"""Fakes and assertions that tests of the HTTP API share."""

from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.journal.records import HistoryEntry
from onevalue.store.state import State
from tests.support.replication.node import member
from tests.support.store.journals import MemoryJournal
from tests.support.web.node import Response, WebNode, Wire


class FullJournal(MemoryJournal):
    def history(self, *_: object) -> Deferred[list[HistoryEntry]]:
        return fail(JournalError("/d/journal.sqlite: the disk has not answered for 10 s"))


class ProblemTestCase(SynchronousTestCase):
    def assert_problem(self, response: Response, status: int, about: str = "") -> None:
        """Check that the response is a problem document of RFC 9457."""
        assert response.status == status, response.body
        assert response.headers["content-type"] == "application/problem+json"
        problem = response.json
        assert problem["status"] == status
        assert (problem["type"], bool(problem["title"])) == ("about:blank", True)
        assert about in problem["detail"]


class Cluster:
    """A node with other members, whose states the test controls."""

    def __init__(self, *names: str, cluster_size: int | None = None, journal: MemoryJournal | None = None) -> None:
        self.node = WebNode(journal or MemoryJournal(on_disk=True), cluster_size=cluster_size)
        all_members = sorted(["n1", *names])
        self.node.replicator.members_changed([member(name) for name in all_members], self.node.context.now)
        for exchange in self.node.replicator.exchanges_to_start():
            self.node.replicator.failed(exchange, self.node.context.now)

    def put(self, query: str, body: bytes = b"7") -> Wire:
        return self.node.start_request("PUT", f"/v1/value{query}", body)

    def respond(self, held: State | None = None) -> int:
        """Respond for all members with a pending request, and return their number."""
        self.node.replicator.handle_timer(self.node.context.now)
        exchanges = [each for each in self.node.replicator.exchanges_to_start() if each.confirm]
        for exchange in exchanges:
            peer_state = held or self.node.replicator.request_for(exchange).state
            message = SyncMessage(exchange.contact.name, learning=False, state=peer_state, durable=True)
            self.node.replicator.responded(exchange, message, self.node.context.now)
        self.node.clock.advance(0)
        return len(exchanges)

    def wait(self, seconds: float) -> None:
        self.node.clock.advance(seconds)
        self.node.replicator.handle_timer(self.node.context.now)
        self.node.clock.advance(0)
