"""The routes of staged rollouts, and what each kind of read returns during one."""

import json
from typing import Any
from unittest.mock import ANY

from twisted.logger import capturedLogs, formatEvent

from onevalue.common.errors import JournalError
from onevalue.common.security.tokens import parse_tokens
from onevalue.common.types import Generation
from onevalue.document.values import VALUE_SIZE_DEFAULT, canonical, tag_of
from onevalue.features.rollouts.service import RETRY_S
from onevalue.programs.reports.host_status import SILENT_S
from onevalue.programs.reports.records import REASON_SIZE_MAX, Report
from onevalue.store.rollout_stage import ROLLOUT, Stage, staged
from onevalue.store.state import State
from onevalue.web.access import Access
from tests.support.features.rollout_node import NEXT, OLD, RolloutTestCase
from tests.support.store.journals import SlowJournal
from tests.support.web.node import WebNode


class StageTests(RolloutTestCase):
    def test_a_stage_is_stored_in_the_value(self) -> None:
        written = self.begin("n1", "n7")
        assert (written.status, written.json["generation"]) == (200, 6)
        stage = {"id": "r5", "start": ANY, "on": ["n1", "n7"], "next": NEXT, "from": tag_of(canonical(dict(OLD)))}
        assert self.value == {**OLD, ROLLOUT: stage}
        assert self.node.get("/v1/value").json["value"] == self.value

    def test_programs_on_a_host_of_the_stage_read_the_new_value(self) -> None:
        self.begin("n1")
        assert self.node.get("/get").body == self.node.get("/v1/value.json").body == canonical(dict(NEXT))
        assert self.node.get("/v1/value.json?pointer=/release").json == "v1.3"

    def test_programs_on_other_hosts_notice_nothing(self) -> None:
        before = self.node.get("/v1/value.json")
        self.begin("n2")
        after = self.node.get("/v1/value.json")
        assert (after.body, after.headers["etag"]) == (before.body, before.headers["etag"])
        assert self.node.get("/get").body == canonical(dict(OLD))

    def test_a_host_must_be_able_to_read_the_new_value(self) -> None:
        """Non-members and Serf agents cannot. One node is enough."""
        for hosts, status in (
            (["n7"], 409),
            (["agent"], 409),
            (["n2", "n7", "agent"], 200),
            (["n1"], 200),
        ):
            before = self.value
            assert self.begin(*hosts).status == status, hosts
            assert (self.value == before) == (status == 409)
            self.send("DELETE", "/v1/rollout")

    def test_an_unready_node_rejects_a_stage(self) -> None:
        """It may not know the members yet, and clients retry only after 503."""
        self.node.context.writer.close()
        assert self.begin("n7").status == 503

    def test_the_next_stage_keeps_the_old_value(self) -> None:
        self.begin("n1")
        self.add_hosts("n1", "n2")
        assert self.value[ROLLOUT]["on"] == ["n1", "n2"]
        assert self.value["release"] == "v1.2"

    def test_delete_rolls_back(self) -> None:
        self.begin("n1")
        assert self.send("DELETE", "/v1/rollout").json["value"] == OLD
        assert self.send("DELETE", "/v1/rollout").status == 404
        assert self.value == OLD

    def test_a_rollback_with_an_unknown_kind_is_refused(self) -> None:
        self.begin("n1")
        assert self.send("DELETE", "/v1/rollout?kind=AAA").status == 400
        assert ROLLOUT in self.value

    def test_conditions_hold_for_stages_too(self) -> None:
        tag = self.node.store.current.tag
        assert self.begin("n1", If_Match=f'"{tag}"').status == 200
        assert self.add_hosts("n1", "n2", If_Match=f'"{tag}"').status == 412
        assert self.send("DELETE", "/v1/rollout", If_Match=f'"{tag}"').status == 412

    def test_an_invalid_stage_is_rejected(self) -> None:
        stages: list[dict[str, Any]] = [{"on": ["n1"]}, {"on": [], "next": {}}, {"on": ["n1"], "next": 7}]
        for document in stages:
            assert self.send("PUT", "/v1/rollout", {"id": "r1", **document}).status == 400, document
        too_large = {"id": "r1", "on": ["n1"], "next": {"a": "x" * VALUE_SIZE_DEFAULT}}
        assert self.send("PUT", "/v1/rollout", too_large).status == 413
        self.node.put(b"43")
        refused = self.begin("n1")
        assert (refused.status, refused.json["current"]["value"]) == (409, 43)


class StoredWithoutIdTests(RolloutTestCase):
    """Releases before 0.14 could store a rollout without an id."""

    def setUp(self) -> None:
        stage = {"on": ["n1"], "next": NEXT, "from": tag_of(canonical(OLD))}
        self.node = WebNode(state=State(Generation(5), {**OLD, ROLLOUT: stage}, "n2", 12.5, "ann")).start_features()
        self.rollout = self.node.get("/v1/status").json["rollout"]

    def test_it_is_still_running(self) -> None:
        assert self.rollout["started"]["author"] == "ann"
        assert self.node.store.current.on("n1").value == NEXT
        assert self.node.store.current.on("n2").value == OLD

    def test_it_can_be_finished_after_another_write(self) -> None:
        assert self.send("PATCH", "/v1/value", {"checkout": False}).status == 200
        assert self.send("POST", "/v1/rollout/promote", {"id": self.rollout["id"]}).status == 200
        assert self.value == {**NEXT, "checkout": False}

    def test_it_can_be_rolled_back(self) -> None:
        assert self.send("DELETE", "/v1/rollout").status == 200
        assert self.value == OLD


class OrdinaryWriteTests(RolloutTestCase):
    def test_a_rollout_without_an_id_is_refused(self) -> None:
        for path in ("/v1/rollout", "/v1/rollout/dry-run"):
            refused = self.send("PUT", path, {"on": ["n1"], "next": NEXT})
            assert refused.status == 400
            assert "`id`" in refused.json["detail"]
        assert self.node.store.current.generation == 5

    def test_writing_its_new_value_completes_it(self) -> None:
        self.begin("n1")
        assert self.node.put(json.dumps(NEXT).encode()).status == 200
        assert self.value == NEXT

    def test_nobody_can_write_a_stage_as_a_value(self) -> None:
        """An old editor sends back the whole value that it read."""
        self.begin("n1")
        whole = self.value
        self.node.put(json.dumps({**whole, "release": "v1.1"}).encode())
        assert self.value == {"release": "v1.1"}
        self.send("PATCH", "/v1/value", {ROLLOUT: whole[ROLLOUT]})
        assert self.value == {"release": "v1.1"}

    def test_the_reserved_key_is_rejected_without_a_rollout(self) -> None:
        for ours in (7, None, {}, {"on": "n1", "next": {}, "from": ""}):
            document = {"a": 1, ROLLOUT: ours}
            refused = self.node.put(json.dumps(document).encode())
            assert (refused.status, "reserved" in refused.json["detail"], self.value) == (400, True, OLD)
        assert self.send("PATCH", "/v1/value", {ROLLOUT: 7}).status == 400
        assert self.send("PATCH", "/v1/value", {ROLLOUT: None}).status == 200
        assert self.send("PUT", "/v1/value?force=true", {"a": 1, ROLLOUT: 7}).json["value"] == {"a": 1}

    def test_a_program_cannot_give_the_new_value_to_all_hosts(self) -> None:
        self.begin("n1")
        assert self.node.put(b"{}", If_Match=f'"{self.node.store.here.tag}"').status == 412

    def test_an_undo_rolls_back_the_whole_rollout(self) -> None:
        self.begin("n1")
        self.add_hosts("n2")
        found = self.node.get("/v1/undo").json
        assert (found["value"], found["undoes"]["tag"]) == (OLD, self.node.store.current.tag)

    def test_an_undo_sorts_the_keys_of_its_value(self) -> None:
        self.node.put(b'{"b": 1, "a": 1}')
        self.node.put(b'{"b": 2, "a": 1}')
        found = self.node.get("/v1/undo").body
        assert b'"value": {"a":1,"b":1}}' in found

    def test_an_undo_never_restores_a_stage(self) -> None:
        self.begin("n1")
        self.node.put(json.dumps(NEXT).encode())
        assert self.node.get("/v1/undo").json["value"] == OLD


class ReportTests(RolloutTestCase):
    def test_a_program_that_has_ended_is_forgotten(self) -> None:
        """Otherwise every rollout would wait for its report."""
        for pause_s, forgotten in ((SILENT_S - 1, False), (SILENT_S, True)):
            self.report(self.value, ok=True)
            for value in (b"1", b"2"):
                assert self.node.put(value).status == 200
                self.node.clock.advance(pause_s)
            assert (self.node.applied.report is None) == forgotten

    def test_a_failure_with_the_new_value_rolls_back(self) -> None:
        self.begin("n1")
        self.report(NEXT, ok=False, reason="./apply.sh failed with status 1")
        self.node.clock.advance(0)
        assert self.value == OLD
        assert self.node.store.current.message == "rollout taken back: n1: ./apply.sh failed with status 1"

    def test_a_failure_reported_outside_the_stage_is_ignored_also_in_later_stages(self) -> None:
        self.begin("n2")
        assert self.report(NEXT, ok=False).status == 200
        self.node.clock.advance(RETRY_S)
        assert ROLLOUT in self.value
        self.add_hosts("n1", "n2")
        self.node.clock.advance(RETRY_S)
        assert ROLLOUT in self.value

    def test_an_earlier_failure_does_not_abort_a_stage_of_other_hosts(self) -> None:
        self.report(NEXT, ok=False)
        self.begin("n2")
        self.node.clock.advance(RETRY_S)
        assert ROLLOUT in self.value

    def test_with_tokens_only_an_authenticated_reason_enters_the_history(self) -> None:
        """Where anyone may read, a report without a token still aborts the rollout."""
        token, report = "w" * 16, {"etag": tag_of(canonical(dict(NEXT))), "ok": False, "reason": "call 555"}
        self.setUp(access=Access(parse_tokens(f"write {token}"), is_insecure=True))
        valid = {"Authorization": f"Bearer {token}"}
        for headers, is_recorded in (({}, False), ({"Authorization": "Bearer wrong"}, False), (valid, True)):
            self.report(NEXT, ok=True)
            assert self.begin("n1", **valid).status == 200
            with capturedLogs() as events:
                self.send("POST", "/v1/applied", report, **headers)
                self.node.clock.advance(0)
            assert self.value == OLD
            assert ("call 555" in self.node.store.current.message) is is_recorded
            assert any("call 555" in formatEvent(event) for event in events)

    def test_success_and_reports_about_other_values_change_nothing(self) -> None:
        self.begin("n1")
        for value, ok in ((NEXT, True), (OLD, False), ({}, False)):
            assert self.report(value, ok=ok).status == 200
            self.node.clock.advance(0)
            assert ROLLOUT in self.value

    def test_a_rollback_is_retried_while_the_disk_fails(self) -> None:
        journal = SlowJournal()
        self.node = WebNode(
            journal, State(Generation(5), staged(dict(OLD), Stage(("n1",), NEXT)), "n2")
        ).start_features()
        self.report(NEXT, ok=False)
        self.node.clock.advance(0)
        journal.commits[0].errback(JournalError("the disk is full"))
        assert ROLLOUT in self.value
        self.node.clock.advance(RETRY_S)
        journal.commits[1].callback(None)
        assert self.value == OLD

    def test_a_rollback_waits_for_a_pending_write_that_ends_the_rollout(self) -> None:
        journal = SlowJournal()
        self.node = WebNode(
            journal, State(Generation(5), staged(dict(OLD), Stage(("n1",), NEXT)), "n2")
        ).start_features()
        self.node.start_request("PUT", "/v1/value", b'{"release": "v1.4"}')
        self.node.clock.advance(0)
        self.report(NEXT, ok=False)
        self.node.clock.advance(0)
        journal.commits[0].errback(JournalError("the disk is full"))
        self.node.clock.advance(RETRY_S)
        journal.commits[1].callback(None)
        assert self.value == OLD

    def test_a_stopped_node_does_not_roll_back(self) -> None:
        self.begin("n1")
        for feature in self.node.features:
            for service in feature.services:
                service.stopService()
        self.report(NEXT, ok=False)
        self.node.clock.advance(RETRY_S)
        assert ROLLOUT in self.value

    def test_the_node_keeps_the_last_report_without_control_characters(self) -> None:
        self.report(OLD, ok=True)
        self.report(OLD, ok=False, reason="a\nb" + "ü" * REASON_SIZE_MAX)
        kept = self.node.applied.report
        assert kept == Report(tag_of(canonical(dict(OLD))), False, "a b" + "ü" * ((REASON_SIZE_MAX - 3) // 2))

    def test_a_report_must_name_a_value_and_an_outcome(self) -> None:
        for document in ({"ok": True}, {"etag": "x", "ok": True}, {"etag": "0" * 16}, {"etag": "0" * 16, "ok": 1}):
            assert self.send("POST", "/v1/applied", document).status == 400, document
        assert self.node.applied.report is None
