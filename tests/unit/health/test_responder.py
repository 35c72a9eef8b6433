"""How this node responds to the query `onevalue`."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.monitoring.problems import Problem
from onevalue.common.types import Generation
from onevalue.health.node_status import decode_host_status
from onevalue.health.responder import StatusResponder
from onevalue.programs.reports.records import Report
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.store.journals import FailingJournal
from tests.support.web.node import WebNode


class ResponderTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock, self.journal = Clock(), FailingJournal()
        self.node = WebNode(self.journal, serves=False)
        self.store = self.node.store
        self.own = StatusResponder(
            seconds=self.clock.seconds,
            store=self.store,
            replicator=self.node.replicator,
            applied=self.node.applied,
            journal=self.journal,
            health=self.node.health,
            program_count=self.node.context.program_count,
        )

    def test_reports_the_age_of_the_state(self) -> None:
        held = []
        for generation, pause_s in ((8, 0.0), (8, 2.5), (9, 0.25)):
            self.store.merge(State(Generation(generation), generation), Source.EVENT)
            self.clock.advance(pause_s)
            held.append(decode_host_status(self.own.respond(b"")).held_s)
        assert held == [0.0, 2.5, 0.25]

    def test_reports_a_disk_problem(self) -> None:
        problems = []
        for problem in ("the disk is full", None):
            self.journal.fail(problem)
            problems.append(decode_host_status(self.own.respond(b"")).problem)
        assert problems == ["the disk is full", ""]

    def test_reports_other_local_problems(self) -> None:
        self.node.health.checks.append(lambda: [Problem("the value file of n1 is old: no such folder", here=True)])
        assert decode_host_status(self.own.respond(b"")).warning == "the value file of n1 is old: no such folder"

    def test_only_nodes_with_problems_respond_to_the_problem_query(self) -> None:
        tag, newer = self.store.current.tag.encode(), State(Generation(9), 9).tag.encode()
        assert [self.own.serve_problem_query(asked) for asked in (tag, b"", b"\xff")] == [b"", b"", b""]
        assert decode_host_status(self.own.serve_problem_query(newer)).tag == self.store.current.tag
        self.journal.fail("the disk is full")
        assert decode_host_status(self.own.serve_problem_query(tag)).problem == "the disk is full"
        self.journal.fail(None)
        self.node.applied.take(Report(self.store.here.value_tag, ok=False, reason="no database"))
        assert decode_host_status(self.own.serve_problem_query(tag)).report.reason == "no database"

    def test_a_diverged_node_responds_to_the_problem_query(self) -> None:
        self.store.merge(State(Generation(9), "here"), Source.EVENT)
        rival, older = (State(Generation(generation), "there").tag.encode() for generation in (9, 8))
        assert decode_host_status(self.own.serve_problem_query(rival)).tag == self.store.current.tag
        assert self.own.serve_problem_query(older) == b""
        self.clock.advance(1.0)
        assert decode_host_status(self.own.serve_problem_query(older)).tag == self.store.current.tag
