"""Rollouts and failed programs in GET /v1/live."""

import json
from typing import Any

from twisted.internet.defer import succeed

from onevalue.common.membership.members import QueryResult
from onevalue.document.values import Value
from onevalue.features.web_ui.feed.poll_schedule import ASK_PAUSE_S
from onevalue.features.web_ui.feed.stream import PAUSE_S, REFRESH_INTERVAL_S
from onevalue.features.web_ui.feed.topics import VALUE_SENT_SIZE_MAX
from onevalue.programs.reports.records import Report
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from tests.support.features.live_feed import LiveTestCase

OLD: Value = {"release": "v1.2"}
NEXT: dict[str, Value] = {"release": "v1.3"}
CHANGED = [{"path": ".release", "old": '"v1.2"', "new": '"v1.3"'}]


class RolloutTests(LiveTestCase):
    def events_after(self, *values: Value) -> dict[str, Any]:
        wire = self.open_page()
        for value in values:
            self.settle(PAUSE_S)
            self.change(value)
        self.settle(PAUSE_S)
        self.settle(PAUSE_S)
        return dict(self.take_events(wire))

    def test_the_page_gets_the_old_value_and_the_rollout(self) -> None:
        state = self.events_after(OLD, staged(OLD, Stage(("n1", "n2"), NEXT)))["state"]
        assert state["text"] == '{"release":"v1.2"}'
        rollout = {"on": ["n1", "n2"], "text": '{"release":"v1.3"}', "differences": CHANGED, "differences_count": 1}
        assert {name: state["rollout"][name] for name in rollout} == rollout

    def test_only_the_diff_of_a_large_value_is_sent(self) -> None:
        large: dict[str, Value] = {"a": "x" * VALUE_SENT_SIZE_MAX}
        state = self.events_after({**NEXT, **large}, staged(OLD, Stage(("n1",), {**NEXT, **large})))["state"]
        assert "text" not in state
        assert state["rollout"].keys() == {"id", "started", "on", "differences", "differences_count"}

    def test_hosts_of_the_stage_are_marked(self) -> None:
        hosts = self.events_after(OLD, staged(OLD, Stage(("n1", "n2"), NEXT)))["hosts"]
        assert [member["in_stage"] for member in hosts["members"]] == [True, True, False]

    def test_the_history_describes_each_stage(self) -> None:
        stages = (staged(OLD, Stage(on, NEXT)) for on in (("n1",), ("n1", "n2")))
        states = self.events_after(OLD, *stages, NEXT)["history"]["states"]
        assert [each.get("rollout") for each in states[:4]] == ["on all hosts", "on 2 hosts", "on 1 host", None]
        assert [each["differences"] for each in states[:3]] == [CHANGED] * 3


class FailedRunTests(LiveTestCase):
    def respond(self, state: State, **reports: Report) -> None:
        responses = [
            (name, json.dumps({"tag": state.tag, "held_s": 0.0, "applied": report.to_json()}).encode())
            for name, report in reports.items()
        ]
        result = QueryResult((), responses, [self.clock.seconds()] * len(responses))
        self.patch(self.node.membership, "query", lambda _: succeed(result))

    def test_a_host_shows_why_a_program_failed_with_the_current_value(self) -> None:
        state = self.node.store.current
        good, old = Report(state.value_tag, ok=True), Report("0" * 16, ok=False, reason="old")
        self.respond(state, n2=Report(state.value_tag, ok=False, reason="no database"), n3=good)
        wire = self.open_page()
        self.settle(ASK_PAUSE_S)
        hosts = self.of_kind(wire, "hosts")[-1]
        assert [member.get("failed") for member in hosts["members"]] == ["no database", None, None]
        assert hosts["headline"]["text"] == "A program on n2 failed to apply the document: no database."
        self.respond(state, n2=old, n3=good)
        self.settle(3 * REFRESH_INTERVAL_S)
        assert all("failed" not in member for member in self.of_kind(wire, "hosts")[-1]["members"])

    def test_local_failures_need_no_poll(self) -> None:
        wire = self.open_page()
        self.node.applied.take(Report(self.node.store.here.value_tag, ok=False))
        self.settle(REFRESH_INTERVAL_S)
        assert self.of_kind(wire, "hosts")[-1]["members"][0]["failed"] == ""
