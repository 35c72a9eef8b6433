"""The requests that the agent engine sends to its Serf agent."""

from collections.abc import Sequence
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred

from onevalue.common.errors import AwayError, BusyError, LocalProtocolError
from onevalue.common.membership.members import QueryRequest
from onevalue.common.security.key_text import encode_key, fingerprint
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.client import DEDICATED_MAX, REQUESTS_MAX
from onevalue.gossip.agent.requests import QUERIES_MAX
from tests.support.gossip.fake_serf_agent import KEY, EngineTestCase


class RequestTests(EngineTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.start()

    def failure_of(self, asked: Deferred[Any], kind: type[Exception]) -> str:
        self.turn()
        return str(self.failureResultOf(asked, kind).value)

    def test_a_value_event_is_sent(self) -> None:
        self.engine.send_value_event(b"{}", self.engine.members())
        self.engine.relay_value_event(b"raw", self.engine.members())
        self.engine.copy_value_event(self.engine.members())
        self.turn()
        assert self.agent.bodies("event") == [rpc.Event("onevalue", b"{}", coalesce=False)]

    def test_a_value_event_without_an_agent_is_left_to_anti_entropy(self) -> None:
        self.agent.up = False
        self.agent.wire.end()
        self.turn()
        self.engine.send_value_event(b"{}", [])
        assert self.flushLoggedErrors() == []

    def test_a_value_event_that_the_agent_refuses_is_logged(self) -> None:
        lines: list[str] = []
        self.patch(self.engine._lines, "info", lambda line, **_: lines.append(line))
        self.agent.errors["event"] = "user event exceeds configured limit"
        self.engine.send_value_event(b"{}", [])
        self.turn()
        assert lines == ["the agent rejected an event or a query response: {why}"]
        self.agent.silent = ["event"]
        for _ in range(REQUESTS_MAX + 10):
            self.engine.send_value_event(b"{}", [])
        assert len(lines) == 1 + 10
        assert self.engine.problem() is None

    def test_a_user_event_is_sent_or_refused(self) -> None:
        sent = self.engine.send_event("deploy", b"v1", coalesce=True)
        self.turn()
        self.successResultOf(sent)
        assert self.agent.bodies("event") == [rpc.Event("deploy", b"v1", coalesce=True)]
        self.agent.errors["event"] = "user event exceeds configured limit"
        why = self.failure_of(self.engine.send_event("deploy", b"x" * 600, coalesce=False), LocalProtocolError)
        assert "the agent rejected the request: user event exceeds" in why

    def test_every_request_fails_while_the_agent_is_unavailable(self) -> None:
        self.agent.up = False
        self.agent.wire.end()
        self.turn()
        for asked in (
            self.engine.send_event("deploy", b"", coalesce=False),
            self.engine.force_leave("n3", prune=False),
            self.engine.query(QueryRequest("uptime")),
            self.engine.change_keys("list", b"", 0),
            self.engine.join(["10.0.0.9"]),
        ):
            assert "the agent is unavailable" in self.failure_of(asked, AwayError)

    def test_a_query_collects_acks_and_responses_until_it_is_done(self) -> None:
        request = QueryRequest("uptime", b"?", ["n2"], {"role": "web"}, ack=True, relay_factor=2, timeout_s=1.5)
        asked = self.engine.query(request)
        self.turn()
        body = rpc.Query("uptime", b"?", ("n2",), {"role": "web"}, True, 2, 1_500_000_000)
        assert self.agent.bodies("query") == [body]
        self.send_records(("n2", b"", rpc.ACK), ("n2", b"5 days", rpc.RESPONSE))
        self.assertNoResult(asked)
        self.send_records(("", b"", rpc.DONE))
        result = self.successResultOf(asked)
        assert (result.acks, result.answers) == (("n2",), (("n2", b"5 days"),))

    def test_a_query_ends_after_the_expected_number_of_responses(self) -> None:
        asked = self.engine.query(QueryRequest("uptime", ack=True, expected=2))
        self.turn()
        self.send_records(("n2", b"", rpc.ACK), ("n2", b"a", rpc.RESPONSE), ("n3", b"", rpc.ACK))
        self.assertNoResult(asked)
        self.send_records(("n3", b"b", rpc.RESPONSE), ("n4", b"c", rpc.RESPONSE), ("", b"", rpc.DONE))
        result = self.successResultOf(asked)
        assert (result.acks, result.answers) == (("n2", "n3"), (("n2", b"a"), ("n3", b"b")))
        with pytest.raises(LocalProtocolError, match="at least 1"):
            self.engine.query(QueryRequest("uptime", expected=0))

    def test_a_missing_response_does_not_count(self) -> None:
        """An agent may send acks and responses without a sender before a query ends."""
        asked = self.engine.query(QueryRequest("uptime", ack=True))
        self.turn()
        self.send_records(
            ("n2", b"", rpc.ACK), *[("", b"", rpc.ACK), ("", b"", rpc.RESPONSE)] * 100, ("", b"", rpc.DONE)
        )
        result = self.successResultOf(asked)
        assert (result.acks, result.answers) == (("n2",), ())

    def send_records(self, *records: tuple[str, bytes, str]) -> None:
        for sender, payload, kind in records:
            self.agent.wire.record("query", rpc.QueryRecord(sender, payload, kind))
        self.turn()

    def test_a_query_fails_when_the_agent_disconnects(self) -> None:
        asked = self.engine.query(QueryRequest("uptime"))
        self.turn()
        self.agent.wire.end()
        assert "unavailable" in self.failure_of(asked, AwayError)

    def test_a_query_that_is_cancelled_is_forgotten(self) -> None:
        asked = self.engine.query(QueryRequest("uptime"))
        self.turn()
        asked.cancel()
        self.failureResultOf(asked, CancelledError)
        self.send_records(("n2", b"", rpc.RESPONSE), ("", b"", rpc.DONE))
        assert self.engine.problem() is None

    def test_concurrent_queries_are_bounded(self) -> None:
        asked = [self.engine.query(QueryRequest("uptime")) for _ in range(QUERIES_MAX)]
        with pytest.raises(LocalProtocolError):
            self.engine.query(QueryRequest("uptime"))
        asked.pop().addErrback(lambda failure: failure.trap(CancelledError)).cancel()
        asked.append(self.engine.query(QueryRequest("uptime")))
        for each in asked:
            each.addErrback(lambda failure: failure.trap(AwayError))

    def test_a_rejected_query_reports_the_reason(self) -> None:
        self.agent.errors["query"] = "query exceeds limit"
        assert "query exceeds limit" in self.failure_of(self.engine.query(QueryRequest("x")), LocalProtocolError)

    def test_keys_are_listed_by_fingerprint(self) -> None:
        self.agent.replies["list-keys"] = rpc.KeyReply({"n2": "why"}, 3, 2, 1, {encode_key(KEY): 2})
        self.agent.errors["list-keys"] = "1/3 nodes reported failure"
        asked = self.engine.change_keys("list", b"", 0)
        self.turn()
        result = self.successResultOf(asked)
        assert (result.nodes, result.answers, result.errors) == (3, 2, 1)
        assert (result.messages, result.keys) == ({"n2": "why"}, {fingerprint(KEY): 2})

    def test_key_changes_use_a_separate_connection(self) -> None:
        """An agent handles the requests of one connection sequentially."""
        self.agent.replies["use-key"] = rpc.KeyReply({}, 3, 3, 0, None)
        asked = self.engine.change_keys("use", KEY, 0)
        self.turn()
        assert self.successResultOf(asked).complete
        assert self.agent.bodies("use-key") == [rpc.Key(encode_key(KEY))]
        assert [wire.open for wire in self.agent.wires] == [True, False]

    def test_side_connections_are_bounded(self) -> None:
        self.agent.silent = ["list-keys"]
        asked = [self.engine.change_keys("list", b"", 0) for _ in range(DEDICATED_MAX)]
        assert "in progress" in self.failure_of(self.engine.change_keys("list", b"", 0), BusyError)
        for each in asked:
            each.addErrback(lambda failure: failure.trap(AwayError))

    def test_an_agent_without_keys_refuses(self) -> None:
        self.agent.replies["list-keys"] = rpc.KeyReply()
        self.agent.errors["list-keys"] = "No keyring available (encryption not enabled)"
        asked = self.engine.change_keys("list", b"", 0)
        assert "encryption not enabled" in self.failure_of(asked, LocalProtocolError)

    def test_join_returns_the_number_of_nodes_that_responded(self) -> None:
        asked = self.engine.join(["10.0.0.9", "10.0.0.10"])
        self.turn()
        assert self.successResultOf(asked) == 1
        assert self.agent.bodies("join") == [rpc.Join(("10.0.0.9", "10.0.0.10"), replay=False)]

    def test_a_failed_member_is_forced_out_and_this_node_is_not(self) -> None:
        done = self.engine.force_leave("n3", prune=True)
        self.turn()
        self.successResultOf(done)
        assert self.agent.bodies("force-leave") == [rpc.ForceLeave("n3", prune=True)]
        self.failureResultOf(self.engine.force_leave("n1", prune=False), LocalProtocolError)

    def test_pending_requests_fail_when_the_node_stops(self) -> None:
        asked: Sequence[Deferred[Any]] = [
            self.engine.query(QueryRequest("uptime")),
            self.engine.change_keys("list", b"", 0),
        ]
        self.engine.stopService()
        self.turn()
        for each in asked:
            self.failureResultOf(each, AwayError)
        assert self.reactor.getDelayedCalls() == []
