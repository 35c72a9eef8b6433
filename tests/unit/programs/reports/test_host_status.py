"""The summary of the reports of several `watch --exec` programs on one host."""

from onevalue.programs.reports.exec_watchers import LATE_AFTER_S
from tests.support.features.rollout_node import NEXT, OLD, RolloutTestCase


class WatcherReportTests(RolloutTestCase):
    def setUp(self):
        super().setUp()
        self.finish("shop")
        self.finish("search")

    def beat(self, name, **fields):
        return self.send("POST", "/v1/heartbeat", {"id": name, "program": name, "state": "idle", **fields})

    def finish(self, name, **fields):
        assert self.beat(name, etag=self.node.store.here.value_tag, **fields).status == 200

    def begin_and_finish_shop(self):
        self.begin("n1")
        self.report(NEXT, ok=True)
        self.finish("shop")

    def test_a_stage_waits_for_each_watcher(self):
        self.begin_and_finish_shop()
        assert self.node.applied.verdict is None
        self.finish("search")
        assert self.node.applied.verdict.ok

    def test_a_watcher_that_falls_silent_during_the_stage_is_awaited(self):
        self.begin_and_finish_shop()
        self.node.clock.advance(10 * LATE_AFTER_S)
        assert self.node.applied.verdict is None

    def test_a_watcher_that_was_silent_before_the_stage_is_not_awaited(self):
        self.node.clock.advance(LATE_AFTER_S + 1)
        self.begin_and_finish_shop()
        assert self.node.applied.verdict.ok

    def test_a_stopped_watcher_is_not_awaited(self):
        self.begin_and_finish_shop()
        self.beat("search", state="stopped")
        assert self.node.applied.verdict.ok

    def test_a_restarted_watcher_is_awaited_in_place_of_the_old_one(self):
        self.begin_and_finish_shop()
        self.beat("search", id="new", state="busy", etag="")
        assert self.node.applied.verdict is None
        self.finish("search", id="new")
        assert self.node.applied.verdict.ok

    def test_a_watcher_that_does_not_report_its_runs_is_not_awaited(self):
        self.beat("search", state="busy")
        self.begin_and_finish_shop()
        assert self.node.applied.verdict.ok

    def test_a_failure_in_a_heartbeat_withholds_the_success_but_cannot_roll_back(self):
        self.begin_and_finish_shop()
        self.finish("search", failure="no database")
        assert self.node.applied.verdict is None
        assert self.node.applied.failure_of(self.node.store.current.stage.id) is None

    def test_a_watcher_that_has_succeeded_may_then_fail_for_another_key(self):
        self.send("PUT", "/v1/rollout", {"id": "r1", "on": ["n1"], "next": NEXT})
        self.finish("shop")
        self.finish("search")
        self.send("PATCH", "/v1/value", {"search": "broken"})
        self.finish("search", failure="no database")
        assert self.node.applied.verdict.ok

    def test_a_success_does_not_hide_the_failure_of_another_watcher(self):
        self.finish("search", failure="no database")
        self.report(OLD, ok=True)
        assert self.node.applied.report.reason == "no database"

    def test_a_malformed_etag_is_refused(self):
        assert self.beat("shop", etag="x" * 300).status == 400
