"""GET /v1/live: the events that a page gets, how often, and that nothing is done while no page is open."""

import json
from typing import Any

import jsonschema_rs
import pytest
from twisted.internet.defer import Deferred, succeed

from onevalue.common.errors import BusyError
from onevalue.common.membership.members import MemberEvent, QueryRequest, QueryResult, Status
from onevalue.common.security.tokens import parse_tokens
from onevalue.common.types import Generation
from onevalue.features.web_ui.feed.poll_schedule import ASK_PAUSE_S, ASK_SOON_S
from onevalue.features.web_ui.feed.polled_hosts import REPORT_AGE_MAX_S
from onevalue.features.web_ui.feed.stream import BEAT_INTERVAL_S, PAUSE_S, PREAMBLE, REFRESH_INTERVAL_S
from onevalue.features.web_ui.feed.topics import VALUE_SENT_SIZE_MAX
from onevalue.health.programs.applications import FROZEN, NOT_CONFIRMED
from onevalue.programs.reports.records import Report
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.views.hosts import MEMBERS_LISTED_MAX, MEMBERS_PER_TURN
from onevalue.web.watch.event_stream import HEARTBEAT, UNSENT_SIZE_MAX
from tests.support.fakes import TurnClock, make_member
from tests.support.features.live_feed import KINDS, LIVE, LiveTestCase, events
from tests.support.store.journals import FailingJournal
from tests.support.web.node import LAST_CHUNK, WALL_TIME_S, StalledWire, WebNode, logged_errors, unchunked


def conditions(payload: dict[str, Any]) -> list[str]:
    return [member["condition"] for member in payload["members"]]


class StreamTests(LiveTestCase):
    def test_the_latest_event_of_each_topic_comes_first(self) -> None:
        wire = self.node.dial(LIVE)
        self.settle()
        head, _, body = wire.take_bytes().partition(b"\r\n\r\n")
        assert b"Content-Type: text/event-stream" in head
        content = unchunked(body)
        assert content.startswith(PREAMBLE)
        found = dict(events(content))
        assert found["access"] == {"write": True, "author": "", "signed_in": False}
        assert found["hosts"]["version"] == "1.2.3"
        assert found["state"] == {
            "has_keys": False,
            "generation": 0,
            "tag": self.node.store.current.tag,
            "origin": "",
            "time": 0.0,
            "size": 2,
            "text": "42",
            "lost": [],
            "temporary": [],
            "dropped_raises": [],
            "left_off": [],
        }
        assert found["hosts"]["name"] == "n1"
        assert [member["name"] for member in found["hosts"]["members"]] == ["n1", "n2", "n3"]
        assert [state["generation"] for state in found["history"]["states"]] == [0]
        assert found["history"]["events"][0]["kind"] == "started"

    def test_a_second_page_gets_all_topics_immediately(self) -> None:
        self.open_page()
        wire = self.node.dial(LIVE)
        assert sorted(dict(events(unchunked(wire.take_bytes().partition(b"\r\n\r\n")[2])))) == sorted(KINDS)

    def test_a_change_is_sent(self) -> None:
        wire = self.open_page()
        self.settle(PAUSE_S)
        wire.take_bytes()
        state = self.change({"a": 2**60}, "n2")
        self.settle()
        found = dict(self.take_events(wire))
        assert (found["state"]["text"], found["state"]["tag"]) == ('{"a":1152921504606846976}', state.tag)
        assert found["history"]["states"][0]["differences"] == [
            {"path": ".", "old": "42", "new": '{"a":1152921504606846976}'}
        ]

    def test_rapid_changes_are_coalesced(self) -> None:
        wire = self.open_page()
        for value in range(100):
            self.change(value)
            self.settle(0.01)
        self.settle(PAUSE_S)
        states = self.of_kind(wire, "state")
        assert 2 <= len(states) <= 5
        assert states[-1]["text"] == "99"

    def test_an_unchanged_topic_is_not_resent(self) -> None:
        self.node.membership.query_result = Deferred()
        wire = self.open_page()
        self.settle(PAUSE_S)
        wire.take_bytes()
        for _ in range(3):
            self.settle(BEAT_INTERVAL_S)
        content = unchunked(wire.take_bytes())
        assert (content.count(HEARTBEAT) >= 3, content.replace(HEARTBEAT, b"")) == (True, b"")

    def test_members_and_events_are_sent(self) -> None:
        wire = self.open_page()
        self.settle(PAUSE_S)
        wire.take_bytes()
        self.node.membership.set_members(make_member("n1"), make_member("n2", status=Status.FAILED))
        self.node.membership.emit_member_event(MemberEvent("failed", "member failed: n2", "n2"))
        self.settle()
        found = dict(self.take_events(wire))
        assert conditions(found["hosts"]) == ["down", "has it"]
        assert found["history"]["events"][0]["text"] == "member failed: n2"
        assert "No other node is reachable" in found["hosts"]["headline"]["text"]

    def test_a_host_that_is_down_still_counts(self) -> None:
        """Count a host that only the journal remembers. Do not count a Serf agent, which never has the value."""
        for cluster_size, hosts in [(None, 4), (5, 5)]:
            node = WebNode(clock=self.clock, cluster_size=cluster_size)
            node.membership.lost_members = [make_member("n4", status=Status.FAILED, http="http:8080")]
            node.membership.set_members(*(make_member(name, http="http:8080") for name in ("n1", "n2", "n3")))
            node.membership.set_members(
                make_member("agent", status=Status.FAILED),
                make_member("n1", http="http:8080"),
                make_member("n2", http="http:8080"),
                make_member("n3", http="http:8080", status=Status.FAILED),
            )
            self.clock.advance(300.0)
            wire = node.dial(LIVE)
            self.settle()
            [payload] = self.of_kind_after_head(wire, "hosts")
            assert payload["expected"] == hosts
            assert "2 nodes are down: n3 for 5 min and n4." in payload["headline"]["more"]
            assert [each["name"] for each in payload["members"]] == ["agent", "n3", "n4", "n1", "n2"]
            since = node.context.wall_clock() - 300.0
            assert [each["since"] for each in payload["members"]] == [None, round(since), None, None, None]

    def test_an_unavailable_agent_is_reported(self) -> None:
        wire = self.open_page()
        self.node.membership.reported_problem = "The Serf agent is away."
        self.settle(REFRESH_INTERVAL_S)
        assert dict(self.take_events(wire))["hosts"]["headline"]["text"] == "The Serf agent is away."

    def test_a_page_learns_what_its_token_allows(self) -> None:
        self.node.context.access.tokens = parse_tokens("write some-token-of-tests-1 ann\nread some-token-of-tests-2")
        for token, access in {
            b"some-token-of-tests-1": {"write": True, "author": "ann", "signed_in": True},
            b"some-token-of-tests-2": {"write": False, "author": "", "signed_in": True},
        }.items():
            wire = self.node.dial(LIVE[:-2] + b"Authorization: Bearer " + token + b"\r\n\r\n")
            assert self.of_kind_after_head(wire, "access") == [access]

    def test_a_reason_that_arrives_later_is_sent(self) -> None:
        wire = self.open_page()
        state = self.change(7)
        self.settle(PAUSE_S)
        wire.take_bytes()
        self.node.store.merge(state.changed(author="ann"), Source.NOTIFY)
        self.settle(PAUSE_S)
        found = dict(self.take_events(wire))
        assert (found["state"]["author"], found["history"]["states"][0]["author"]) == ("ann", "ann")

    def test_a_restart_is_reported_if_there_was_a_value_before(self) -> None:
        started = State(Generation(3), 7, "n1", WALL_TIME_S - 3600)
        for state, more in ((started, "This node restarted 10 s ago."), (None, "")):
            node = WebNode(clock=TurnClock(), state=state)
            self.clock, node.replicator.holds = node.clock, lambda _: True
            node.membership.set_members(make_member("n1", http="http:8080"))
            node.clock.advance(10.0)
            wire = node.dial(LIVE)
            self.settle()
            assert self.of_kind_after_head(wire, "hosts")[0]["headline"]["more"] == more

    def test_becoming_ready_and_disk_problems_are_events(self) -> None:
        journal = FailingJournal()
        self.node = WebNode(journal, clock=self.clock)
        self.node.replicator.start(self.clock.seconds(), has_peers=True)
        self.settle(1.0)
        self.node.replicator.addresses_tried(self.clock.seconds(), no_peers=True)
        journal.fail("the disk is full")
        happened = self.node.context.wall_clock()
        self.settle(60.0)
        wire = self.node.dial(LIVE)
        self.settle()
        [payload] = self.of_kind_after_head(wire, "history")
        assert [event["kind"] for event in payload["events"]] == ["disk", "ready", "started"]
        assert all(abs(event["time"] - happened) < 1.0 for event in payload["events"][:2])
        journal.fail(None)
        self.settle(PAUSE_S)
        found = dict(self.take_events(wire))
        assert found["history"]["events"][0]["kind"] == "recovered"
        assert found["hosts"]["not_ready"] is None

    def test_a_head_request_does_not_stream(self) -> None:
        [response] = self.node.dial(LIVE.replace(b"GET", b"HEAD")).take_responses(head=True)
        assert (response.status, response.headers["content-type"]) == (200, "text/event-stream")
        assert self.node.site.traffic.watchers == 0

    def test_an_error_in_one_topic_does_not_block_the_others(self) -> None:
        wire = self.open_page()
        self.settle(PAUSE_S)
        wire.take_bytes()
        self.patch(self.node.membership, "problem", lambda: 1 / 0)
        self.change(7)
        self.settle(REFRESH_INTERVAL_S)
        assert len(logged_errors(self, ZeroDivisionError)) >= 1
        assert "state" in dict(self.take_events(wire))


class DescriptionTests(LiveTestCase):
    def test_each_event_is_described(self) -> None:
        self.node.put(b'{"a": 1}')
        self.change(staged({"a": 1}, Stage(("n2",), {"a": 2})))
        self.node.applied.take(Report(self.node.store.here.value_tag, ok=False))
        self.node.membership.set_members(make_member("n1", http="http:8080"), make_member("n2", status=Status.FAILED))
        wire = self.node.dial(LIVE)
        self.settle()
        description = self.node.get("/v1/openapi.json").json
        live = description["paths"]["/v1/live"]["get"]["responses"]["200"]["content"]["text/event-stream"]["schema"]
        assert list(live["x-events"]) == KINDS
        for kind, payload in events(unchunked(wire.take_bytes().partition(b"\r\n\r\n")[2])):
            name = live["x-events"][kind]["$ref"].rpartition("/")[2]
            schema = {**description["components"]["schemas"][name], "components": description["components"]}
            assert list(jsonschema_rs.validator_for(schema).iter_errors(payload)) == []
            assert payload.keys() <= schema["properties"].keys()


class BoundTests(LiveTestCase):
    def test_a_slow_page_gets_the_latest_event_of_each_topic(self) -> None:
        wire = self.node.connect(kind=StalledWire)
        assert isinstance(wire, StalledWire)
        self.node.send(wire, LIVE)
        self.settle()
        for value in range(200):
            self.change(value)
            self.settle(0.1)
        most = len(json.dumps(dict(events(unchunked(self.rest(wire)))).get("history", {})))
        assert wire.unsent() <= UNSENT_SIZE_MAX + 2 * most
        self.change(1000)
        self.settle(PAUSE_S)
        found = events(unchunked(self.rest(wire)))
        assert dict(found)["state"]["text"] == "1000"
        assert len([kind for kind, _ in found if kind == "state"]) == 1

    @staticmethod
    def rest(wire: StalledWire) -> bytes:
        data = b""
        while more := wire.drain():
            data += more
        return data.partition(b"\r\n\r\n")[2] if data.startswith(b"HTTP/") else data

    def test_pages_and_watchers_share_one_limit(self) -> None:
        node = WebNode(connections_max=5, clock=TurnClock())
        wires = [node.dial(LIVE.replace(b"live", kind), "127.0.0.1") for kind in (b"live", b"live", b"watch", b"live")]
        refused = node.get("/v1/live")
        assert (refused.status, refused.headers["retry-after"]) == (503, "5")
        for wire in wires:
            wire.lose()
        assert node.site.traffic.watchers == 0
        assert logged_errors(self) == []

    def test_nothing_is_done_while_no_page_is_open(self) -> None:
        calls = len(self.clock.getDelayedCalls())
        self.change()
        self.node.membership.emit_member_event(MemberEvent("failed", "member failed: n2", "n2"))
        self.settle(60.0)
        assert (len(self.clock.getDelayedCalls()), self.node.membership.queries) == (calls, [])
        wires = [self.open_page(), self.node.dial(LIVE)]
        self.settle(ASK_SOON_S)
        asked = len(self.node.membership.queries)
        for wire in wires:
            wire.lose()
        assert self.node.site.traffic.watchers == 0
        assert len(self.clock.getDelayedCalls()) == calls
        self.change()
        self.settle(60.0)
        assert len(self.node.membership.queries) == asked == 1
        assert len(self.clock.getDelayedCalls()) == calls

    def test_streams_end_when_tokens_change_or_the_node_stops(self) -> None:
        wire = self.open_page()
        wire.take_bytes()
        self.node.site.end_waiting()
        assert wire.take_bytes().endswith(LAST_CHUNK)

    def test_a_large_value_is_left_out(self) -> None:
        wire = self.open_page()
        self.settle(1.0)
        wire.take_bytes()
        self.change("x" * VALUE_SENT_SIZE_MAX)
        self.settle()
        [state] = self.of_kind(wire, "state")
        assert state["size"] == VALUE_SENT_SIZE_MAX + 2
        assert "text" not in state

    def test_unhealthy_members_are_listed_first(self) -> None:
        members = [make_member(f"m{number:04}") for number in range(1000)]
        members[700] = make_member("m0700", status=Status.FAILED)
        members[900] = make_member("m0900", suspect=True)
        self.node.membership.set_members(make_member("n1"), *members)
        polled_at: list[int] = []
        rtt_s = self.node.membership.rtt_s

        def counted(one: str, other: str) -> float | None:
            polled_at[-1] += 1
            return rtt_s(one, other)

        self.patch(self.node.membership, "rtt_s", counted)
        wire = self.node.dial(LIVE)
        for _ in range(60):
            polled_at.append(0)
            self.clock.turn()
        [payload] = self.of_kind_after_head(wire, "hosts")
        assert [member["name"] for member in payload["members"][:3]] == ["m0700", "m0900", "n1"]
        assert (len(payload["members"]), payload["count"]) == (MEMBERS_LISTED_MAX, 1001)
        assert 0 < max(polled_at) <= MEMBERS_PER_TURN
        self.settle(60.0)
        assert self.node.membership.queries == []


class InSyncTests(LiveTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.asked: list[str] = []
        self.report_tags()

    def report_tags(self, **tags: tuple[str, float]) -> None:
        payloads = [(name, json.dumps({"tag": tag, "held_s": held}).encode()) for name, (tag, held) in tags.items()]

        def query(request: QueryRequest) -> Deferred[QueryResult]:
            self.asked.append(request.name)
            return succeed(QueryResult((), payloads, [self.clock.seconds()] * len(payloads)))

        self.patch(self.node.membership, "query", query)

    def events_after_all_respond(self) -> dict[str, Any]:
        wire = self.open_page()
        self.settle(ASK_PAUSE_S + 1)
        state = self.change(7, "n1")
        self.report_tags(n2=(state.tag, 0.0), n3=(state.tag, 0.0))
        self.settle(ASK_PAUSE_S)
        self.settle(PAUSE_S)
        return dict(self.take_events(wire))

    def test_all_hosts_are_polled_after_a_change(self) -> None:
        found = self.events_after_all_respond()
        assert conditions(found["hosts"]) == ["has it"] * 3
        assert found["history"]["states"][0]["spread_s"] is not None
        assert list(dict.fromkeys(self.asked)) == ["onevalue"]

    def test_with_two_nodes_propagation_is_measured_from_the_origin(self) -> None:
        self.node.membership.set_members(*(make_member(name, http="http:8080") for name in ("n1", "n2")))
        wire = self.open_page()
        self.settle(ASK_PAUSE_S + 1)
        state = self.change(7, "n2")
        self.settle(PAUSE_S)
        found = dict(self.take_events(wire))
        assert conditions(found["hosts"]) == ["has it"] * 2
        assert found["history"]["states"][0]["spread_s"] is None
        repoll_after_s = PAUSE_S + ASK_PAUSE_S
        self.report_tags(n2=(state.tag, 0.2 + repoll_after_s))
        self.node.membership.round_trips["n1", "n2"] = 0.1  # of which the response takes half
        self.settle(ASK_PAUSE_S)
        self.settle(PAUSE_S)
        assert self.of_kind(wire, "history")[-1]["states"][0]["spread_s"] == pytest.approx(0.25, abs=0.01)

    def keep_writing(self, duration_s, responding=("n2", "n3")):
        """Write five times a second. These hosts receive each write at once."""
        for _ in range(round(5 * duration_s)):
            state = self.change(self.node.store.current.generation, "n1")
            self.report_tags(**dict.fromkeys(responding, (state.tag, 0.0)))
            self.settle(0.1)
            self.settle(0.1)

    def busy_page(self):
        wire = self.open_page()
        self.keep_writing(2 * ASK_PAUSE_S)
        wire.take_bytes()
        return wire

    def test_hosts_that_keep_up_with_a_steady_writer_stay_in_sync(self) -> None:
        wire = self.busy_page()
        self.keep_writing(3 * ASK_PAUSE_S)
        found = self.of_kind(wire, "hosts")
        assert {hosts["have"] for hosts in found} == {3}
        assert found[-1]["generation"] > found[0]["generation"]

    def write_slowly(self, count):
        """Write every 1.8 s, so that most writes come between two polls."""
        for _ in range(count):
            self.keep_writing(0.2)
            for _ in range(8):
                self.settle(0.2)

    def test_nodes_that_keep_up_with_a_slow_writer_stay_in_sync(self) -> None:
        wire = self.open_page()
        self.write_slowly(3)
        wire.take_bytes()
        self.write_slowly(5)
        assert {hosts["have"] for hosts in self.of_kind(wire, "hosts")} == {3}

    def test_nodes_stay_in_sync_while_a_program_freezes(self) -> None:
        wire = self.busy_page()
        programs = self.node.context.programs
        programs.connect("stream", "api", "10.0.0.9")
        programs.confirm("stream", programs.version)
        self.write_slowly(6)
        found = self.of_kind(wire, "hosts")
        assert {hosts["have"] for hosts in found} == {3}
        assert found[-1]["programs"]["overdue"] == 1
        assert found[-1]["programs"]["have"] == 0

    def test_a_notification_without_a_change_of_members_keeps_the_count(self) -> None:
        wire = self.busy_page()
        self.change("next", "n1")
        self.node.membership.set_members(*self.node.membership.members())
        self.settle(PAUSE_S)
        assert {hosts["have"] for hosts in self.of_kind(wire, "hosts")} <= {3}

    def test_a_pending_receipt_is_not_a_fault(self) -> None:
        wire = self.busy_page()
        programs = self.node.context.programs
        programs.connect("stream", "api", "10.0.0.9")
        programs.confirm("stream", programs.version)
        self.write_slowly(20)
        found = [hosts for hosts in self.of_kind(wire, "hosts") if hosts["programs"]["lacking"]]
        faulty = {hosts["programs"]["lacking"][0]["why"]: hosts["faulty_programs"] for hosts in found}
        assert faulty == {NOT_CONFIRMED: [], FROZEN: [0]}

    def test_a_poll_that_a_write_has_outdated_is_repeated_at_once(self) -> None:
        self.busy_page()
        self.asked.clear()
        self.keep_writing(ASK_PAUSE_S + PAUSE_S, responding=["n2"])
        assert len(self.asked) > 2

    def test_a_host_that_stops_responding_is_shown_despite_a_steady_writer(self) -> None:
        wire = self.busy_page()
        self.keep_writing(REPORT_AGE_MAX_S + PAUSE_S, responding=["n2"])
        assert conditions(self.of_kind(wire, "hosts")[-1])[-1] == "unknown"

    def test_a_failed_host_is_shown_at_once_despite_a_steady_writer(self) -> None:
        wire = self.busy_page()
        self.node.membership.set_members(make_member("n1"), make_member("n2", status=Status.FAILED))
        self.settle(PAUSE_S)
        assert conditions(self.of_kind(wire, "hosts")[-1]) == ["down", "has it"]

    def test_the_last_of_many_writes_is_counted(self) -> None:
        wire = self.busy_page()
        state = self.change("last", "n1")
        for _ in range(round(2 * ASK_PAUSE_S / PAUSE_S)):
            self.settle(PAUSE_S)
        hosts = self.of_kind(wire, "hosts")[-1]
        assert (hosts["generation"], hosts["have"]) == (state.generation, 1)

    def test_a_host_that_is_behind_is_shown_and_polled_again(self) -> None:
        wire = self.open_page()
        self.change(7, "n1")
        self.report_tags(n2=("0-0000000000000000", 5.0))
        self.settle(ASK_PAUSE_S)
        asked = len(self.asked)
        self.settle(PAUSE_S)
        assert conditions(self.of_kind(wire, "hosts")[-1]) == ["behind", "has it", "unknown"]
        self.settle(ASK_PAUSE_S)
        assert len(self.asked) == asked + 1

    def test_propagation_time_is_independent_of_the_poll_time(self) -> None:
        """Do not measure by exchanges: they do not say since when a member has the state."""
        self.patch(self.node.replicator, "holds", lambda _: True)
        wire = self.open_page()
        self.change(7, "n1")
        for _ in range(8):
            self.settle(ASK_PAUSE_S)
        assert self.of_kind(wire, "history")[-1]["states"][0]["spread_s"] is None

    def test_serf_agents_are_not_waited_for(self) -> None:
        self.node.membership.set_members(*self.node.membership.members(), make_member("agent"))
        found = self.events_after_all_respond()
        assert conditions(found["hosts"]) == ["has it", "other", "has it", "has it"]
        assert found["history"]["states"][0]["spread_s"] is not None

    def test_a_failed_poll_is_retried_at_the_usual_time(self) -> None:
        def busy(_: object) -> None:
            raise BusyError("64 queries are under way already")

        self.patch(self.node.membership, "query", busy)
        self.open_page()
        self.settle(30.0)
        assert logged_errors(self) == []
