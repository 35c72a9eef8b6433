"""What `status` says about programs, and `dismiss --program`."""

from twisted.internet.defer import Deferred

from onevalue.features.rollouts.stages import begin_stage
from onevalue.programs.registry import FROZEN_AFTER_S
from onevalue.programs.reports.exec_watchers import NO_RUN
from onevalue.programs.streams.records import Ending, Traits
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import Stage
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.fakes import make_member


class ProgramTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node.membership.query = self.node.membership.query_itself
        self.programs = self.node.context.programs
        self.programs.connect("key", "api", "10.0.0.9", traits=Traits("shop", "web-3", 41))
        self.freeze_before(b'{"shop": 1}')

    def freeze_before(self, value):
        self.programs.confirm("key", self.programs.version)
        self.node.put(value)
        self.node.clock.advance(FROZEN_AFTER_S)

    def is_healthy(self):
        return self.run_("status", "--check")[0] == 0

    def dismiss(self, name="api"):
        return self.run_("dismiss", "--program", name)[0]

    def test_status_lists_the_application_and_its_frozen_program(self):
        out = self.run_("status", "--all")[1]
        assert "api (selects shop): 1 replica, 0 of 1 programs have the value" in out
        assert "api on web-3 (node n1): is frozen" in out
        assert "(pid 41)" in out

    def test_a_terminal_lists_the_programs_before_the_details(self):
        out = self.at_terminal("status", "--all")[1]
        assert out.index("not healthy") < out.index("(node n1): is frozen") < out.index("api (selects shop)")
        assert out.index("api (selects shop)") < out.index("uptime_s")

    def test_all_labels_the_nodes_and_a_pending_commit_plainly(self):
        out = self.at_terminal("status", "--all")[1]
        assert "\nnodes " in out
        assert "commit_pending" in out

    def test_status_says_that_no_program_is_connected(self):
        self.programs.disconnect("key", Ending.CLOSED)
        assert "none is connected; 1 recently disconnected\n" in self.run_("status")[1]

    def test_a_missing_program_that_has_the_value_may_miss_the_next_change(self):
        self.programs.confirm("key", self.programs.version)
        self.programs.disconnect("key", Ending.SILENT)
        assert "1 of 1 have the value; 1 of them may miss the next change: api on " in self.at_terminal("status")[1]
        self.node.put(b'{"shop": 2}')
        assert "0 of 1 have the value; api on " in self.at_terminal("status")[1]

    def test_a_dismissed_program_raises_no_alarm_but_still_lacks_the_value(self):
        assert self.dismiss() == 0
        assert self.is_healthy()
        assert b"\nonevalue_programs_overdue 0.0" in self.node.get("/metrics").body
        assert "0 of 1 have the value" in self.run_("status")[1]

    def test_the_next_freeze_raises_the_alarm_again(self):
        self.dismiss()
        self.freeze_before(b'{"shop": 2}')
        assert not self.is_healthy()

    def test_only_its_name_dismisses_a_program(self):
        assert self.dismiss("search") == 1
        assert self.dismiss("") == 2
        assert self.run_("dismiss", ".shop", "--program", "api")[0] == 2
        assert self.run_("dismiss")[0] == 0
        assert not self.is_healthy()

    def test_a_member_that_does_not_respond_fails_the_command(self):
        self.node.membership.set_members(*(make_member(name, http="http:8080") for name in ("n1", "n2")))
        status, _, err = self.run_("dismiss", "--program", "api")
        assert status == 1
        assert "no response from n2" in err

    def test_a_stuck_watcher_stays_dismissed_until_it_recovers(self):
        self.programs.report("id", ("api", ""), "hung", NO_RUN)
        self.dismiss()
        self.programs.report("id", ("api", ""), "hung", NO_RUN)
        assert self.is_healthy()
        assert self.programs.watchers.reporting(self.node.clock.seconds()) == {}
        for state in ("idle", "hung"):
            self.programs.report("id", ("api", ""), state)
        assert not self.is_healthy()

    def test_status_and_history_count_the_replicas_of_a_stage(self):
        start = Stamp(3.0, 3, self.node.store.writer)
        stage = Stage(("n1",), {"shop": 2}, "r1", start, frozenset({"a", "b", "@n1"}))
        Deferred.fromCoroutine(begin_stage(self.node.context.writer, stage))
        self.node.clock.advance(0)
        assert "on 1 of 1 nodes and 2 replicas since" in self.run_("status")[1]
        assert "rollout: on 1 host and 2 replicas" in self.at_terminal("history")[1]
