"""Test `FleetPoller`: which hosts it queries, when it stops, and that callers share a query."""

import json
from unittest.mock import Mock

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import BusyError
from onevalue.common.membership.members import QueryResult
from onevalue.health.checks import LocalHealth, evaluate
from onevalue.health.fleet import ALL_POLLED_MAX
from onevalue.health.node_status import HostStatus
from onevalue.health.poller import NAMES_SIZE_MAX
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.fakes import make_member
from tests.support.web.node import WebNode, logged_errors


class PollerTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.node = WebNode(clock=self.clock, serves=False)
        self.membership, self.poller = self.node.membership, self.node.context.poller
        self.set_peers("n1", "n2", "n3")

    def set_peers(self, *names):
        self.membership.set_members(*(make_member(name, http="http:8080") for name in names))

    def respond(self, **tags):
        responses = [(name, json.dumps({"tag": tag, "held_s": 0.0}).encode()) for name, tag in tags.items()]
        result = QueryResult((), responses, [self.clock.seconds()] * len(responses))

        def query(request):
            self.membership.queries.append(request)
            return succeed(result)

        self.patch(self.membership, "query", query)

    def settle(self, time_max_s=1.0):
        return Deferred.fromCoroutine(self.poller.settle(time_max_s))

    def test_a_poll_ends_with_the_last_response(self):
        self.membership.set_members(*self.membership.members(), make_member("agent"))
        tag = self.node.store.current.tag
        self.respond(n2=tag, n3=tag)
        self.successResultOf(self.settle())
        [request] = self.membership.queries
        assert (request.name, request.expected) == ("onevalue", 3)
        assert self.node.fleet.hosts().have == 3

    def test_a_single_node_sends_no_query(self):
        self.set_peers("n1")
        self.successResultOf(self.settle())
        assert self.membership.queries == []

    def test_lagging_hosts_are_polled_again(self):
        tag = self.node.store.current.tag
        self.respond(n2=tag)
        settling = self.settle()
        self.assertNoResult(settling)
        self.clock.advance(0.02)
        self.assertNoResult(settling)
        assert len(self.membership.queries) == 2
        self.respond(n2=tag, n3=tag)
        self.clock.advance(0.04)
        self.successResultOf(settling)

    def test_a_lagging_host_cannot_prolong_the_wait(self):
        self.respond(n2=self.node.store.current.tag)
        settling = self.settle()
        self.clock.pump([0.01] * 100)
        self.successResultOf(settling)
        assert len(self.membership.queries) < 10

    def test_a_write_during_the_wait_for_a_dead_host_leaves_the_others_in_sync(self):
        query = self.membership.query_result = Deferred()
        early = [("n2", json.dumps({"tag": self.node.store.current.tag}).encode())]
        settling = self.settle()
        self.clock.advance(1.0)
        self.node.store.merge(State(1, {"sale": False}), Source.EVENT)
        self.respond(n2=self.node.store.current.tag)
        query.callback(QueryResult((), early, [self.clock.seconds() - 1.0]))
        self.successResultOf(settling)
        assert self.node.fleet.hosts().silent == ["n3"]
        assert self.membership.queries[-1].expected == 2, "the last poll does not wait for n3"

    def problems_after_n2_has_missed_a_poll(self, time_max_s):
        tag = self.node.store.current.tag
        self.node.fleet.record("n2", HostStatus(tag, warning="program shop is 14 s behind"), self.clock.seconds())
        self.clock.advance(5.0)
        self.respond(n3=tag)
        self.successResultOf(self.poller.ask(time_max_s))
        return [problem.text for problem in evaluate(LocalHealth(), self.node.fleet.hosts()).problems]

    def test_a_host_that_misses_a_poll_is_neither_quoted_nor_healthy(self):
        assert self.problems_after_n2_has_missed_a_poll(1.0) == ["n2 has not reported its state"]

    def test_a_poll_that_ends_early_proves_nothing(self):
        assert self.problems_after_n2_has_missed_a_poll(0.1) == ["program shop is 14 s behind"]

    def test_concurrent_callers_share_a_query(self):
        ended = []
        self.membership.query_result = Deferred(ended.append)
        one, other = self.poller.ask(), self.poller.ask()
        assert len(self.membership.queries) == 1
        one.cancel()
        self.failureResultOf(one, CancelledError)
        assert ended == []
        other.cancel()
        self.failureResultOf(other, CancelledError)
        assert len(ended) == 1
        self.membership.query_result = Deferred()
        self.assertNoResult(self.poller.ask())
        assert len(self.membership.queries) == 2

    def test_a_failed_query_is_harmless(self):
        for error, logged in ((BusyError("64 queries are under way"), 0), (ZeroDivisionError(), 1)):
            self.patch(self.membership, "query", Mock(side_effect=error))
            self.successResultOf(self.poller.ask())
            assert len(logged_errors(self, ZeroDivisionError)) == logged

    def test_a_large_fleet_is_sampled_for_state_and_fully_queried_for_problems(self):
        names = [f"host-{number}.shop.example" for number in range(2 * ALL_POLLED_MAX)]
        self.set_peers("n1", *names)
        self.respond()
        self.poller.ask()
        some, problem = self.membership.queries
        assert set(some.nodes) <= set(names)
        assert 20 <= len(some.nodes) == some.expected
        assert sum(map(len, some.nodes)) < NAMES_SIZE_MAX
        assert (problem.name, problem.payload) == ("onevalue-trouble", self.node.store.current.tag.encode())
        assert self.node.fleet.hosts().silent == sorted(some.nodes)
