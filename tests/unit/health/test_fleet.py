"""`Fleet`: which hosts are expected, which are present, and which state each holds."""

from onevalue.common.membership.members import Status
from onevalue.common.types import Generation
from onevalue.health.checks import LocalHealth, evaluate
from onevalue.health.fleet import ALL_POLLED_MAX, FOLLOWING_S, RESPONSE_AGE_MAX_S, RESPONSES_KEPT_MAX
from onevalue.health.node_status import HostStatus
from onevalue.programs.reports.records import Report
from onevalue.programs.tally import Tally
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.fakes import make_member
from tests.support.features.fleet_node import FleetTestCase
from tests.support.golden import check_wording


class InSyncTests(FleetTestCase):
    def test_a_host_that_reports_the_tag_is_in_sync(self):
        old, new = self.store.current, self.write()
        assert [self.condition(name) for name in ("n1", "n2", "n3")] == ["has it", "unknown", "unknown"]
        self.receive("n2", old)
        self.receive("n3", new)
        assert [self.condition(name) for name in ("n1", "n2", "n3")] == ["has it", "behind", "has it"]
        self.receive("n2", new)
        assert self.condition("n2") == "has it"
        hosts = self.fleet.hosts()
        assert (hosts.have, hosts.behind, hosts.silent, hosts.count) == (3, [], [], 3)

    def test_a_newer_state_may_lack_what_was_written_here(self):
        self.receive("n2", self.write())
        later = State(Generation(9), 9, "n3")
        self.receive("n3", later)
        health = evaluate(LocalHealth(), self.fleet.hosts())
        assert health.text.startswith("2 of 3")
        check_wording(health.more)
        assert [(each.text, each.here) for each in health.problems] == [("n3 has a newer value than this node", True)]
        self.store.merge(later, Source.EVENT)
        assert (self.condition("n3"), self.fleet.hosts().ahead) == ("has it", [])

    def test_missing_a_write_that_all_others_have_is_a_problem(self):
        self.patch(self.node.replicator, "holds", lambda _: True)  # as of the last exchanges
        for name in ("n2", "n3"):
            self.receive(name, State(Generation(1), 9, "n3"))
        [problem] = evaluate(LocalHealth(), self.fleet.hosts()).problems
        assert problem.text == "n2 and n3 have a newer value than this node"

    def test_a_host_may_be_ahead_while_its_writes_keep_coming(self):
        self.receive("n2", self.write(origin="n3"))
        self.receive("n3", State(Generation(9), 9, "n3"))
        assert evaluate(LocalHealth(), self.fleet.hosts()).level == "good"
        self.clock.advance(FOLLOWING_S)
        assert self.fleet.hosts().ahead == ["n3"]

    def test_a_response_from_before_a_change_does_not_count(self):
        self.receive("n2", self.store.current)
        assert self.condition("n2") == "has it"
        self.clock.advance(1.0)
        self.write()
        assert self.fleet.hosts().silent == ["n2", "n3"]

    def test_the_origin_is_in_sync(self):
        self.write(origin="n3")
        assert self.condition("n3") == "has it"

    def test_sync_exchanges_count_too(self):
        self.patch(self.node.replicator, "holds", {"n2": True, "n3": False}.get)
        assert [self.condition(name) for name in ("n2", "n3")] == ["has it", "behind"]

    def test_conditions_are_unknown_while_learning(self):
        self.node.replicator.start(0.0, has_peers=True)
        assert self.condition("n2") == "unknown"

    def test_an_out_of_order_response_is_ignored(self):
        old, new = self.store.current, self.write()
        self.fleet.record("n2", HostStatus(new.tag), 10.0)
        self.fleet.record("n2", HostStatus(old.tag), 9.0)
        assert self.fleet.last_response("n2").status.tag == new.tag

    def test_a_malformed_tag_is_ignored(self):
        self.fleet.record("n2", HostStatus("x"), 10.0)
        assert self.fleet.last_response("n2") is None

    def test_responses_are_bounded_and_dropped_with_their_host(self):
        for number in range(RESPONSES_KEPT_MAX + 5):
            self.receive(f"m{number}", self.store.current)
        assert [self.fleet.last_response(name) is None for name in ("m0", f"m{RESPONSES_KEPT_MAX}")] == [False, True]
        self.set_peers("n1", "m1")
        assert [self.fleet.last_response(name) is None for name in ("m0", "m1")] == [True, False]


class HostsTests(FleetTestCase):
    def test_reported_problems_expire(self):
        self.receive("n1", self.store.current, problem="it is full")
        self.receive("n2", self.store.current, problem="it is full", warning="the value file of n2 is old: gone")
        assert self.fleet.hosts().stuck == {"n2": "it is full"}
        assert self.fleet.hosts().warnings == {"n2": "the value file of n2 is old: gone"}
        self.clock.advance(RESPONSE_AGE_MAX_S)
        assert (self.fleet.hosts().stuck, self.fleet.hosts().warnings) == ({}, {})
        self.receive("n2", self.store.current, problem="it is full")
        self.membership.set_members(make_member("n1"), make_member("n2", status=Status.FAILED, http="http:8080"))
        assert self.fleet.hosts().stuck == {}

    def suspect_n2(self):
        self.set_peers("n1", "n3", n2=make_member("n2", suspect=True, http="http:8080"))

    def test_a_stalled_host_is_only_reported_as_not_responding(self):
        failure = Report(self.store.current.value_tag, ok=False)
        self.receive(
            "n2", self.store.current, report=failure, problem="it is full", warning="program shop is 14 s behind"
        )
        self.receive("n3", self.store.current)
        self.clock.advance(1.0)
        self.suspect_n2()
        problems = evaluate(LocalHealth(), self.fleet.hosts()).problems
        assert [problem.text for problem in problems] == ["n2 is not responding, and may be down"]

    def test_the_overdue_programs_of_a_stalled_host_are_unknown(self):
        self.receive("n2", self.store.current, programs=Tally(connected=1, overdue=1, behind_s=14.0))
        self.clock.advance(1.0)
        self.suspect_n2()
        assert self.fleet.program_responses() == {}

    def test_a_suspect_that_responds_keeps_its_problems(self):
        self.suspect_n2()
        self.clock.advance(1.0)
        self.receive("n2", self.store.current, problem="it is full")
        assert self.fleet.hosts().stuck == {"n2": "it is full"}

    def test_a_program_failure_counts_while_its_value_is_current(self):
        self.receive(
            "n2", self.store.current, report=Report(self.store.current.value_tag, ok=False, reason="no database")
        )
        self.node.applied.take(Report(self.store.current.value_tag, ok=False))
        assert self.fleet.hosts().failing == {"n1": "", "n2": "no database"}
        self.write()
        assert self.fleet.hosts().failing == {}

    def test_other_programs_do_not_count(self):
        self.set_peers("n1", agent=make_member("agent"), down=make_member("gone", status=Status.FAILED))
        hosts = self.fleet.hosts()
        assert (hosts.count, hosts.down, self.condition("agent")) == (1, {}, "other")

    def test_down_and_left_hosts_have_durations(self):
        self.membership.lost_members = [make_member("n4", status=Status.FAILED, http="http:8080")]
        away = (
            make_member("n2", status=Status.FAILED, http="http:8080"),
            make_member("n3", status=Status.LEFT, http="http:8080"),
        )
        self.membership.set_members(make_member("n1", http="http:8080"), *away)
        self.clock.advance(60.0)
        hosts = self.fleet.hosts()
        assert (hosts.down, hosts.left, hosts.count) == ({"n2": 60.0, "n4": None}, {"n3": 60.0}, 3)
        assert [self.condition(name) for name in ("n2", "n3", "n4")] == ["down", "left", "down"]

    def test_only_sampled_hosts_count_in_a_large_fleet(self):
        names = [f"m{number}" for number in range(ALL_POLLED_MAX)]
        self.set_peers("n1", *names)
        self.clock.advance(1.0)
        state = self.write()
        assert (self.fleet.hosts().have, self.fleet.hosts().unasked) == (1, ALL_POLLED_MAX)
        self.fleet.sample = names[:2]
        self.receive("m0", state)
        self.receive("m7", State(Generation(0), 42))
        hosts = self.fleet.hosts()
        assert (hosts.have, hosts.silent, hosts.behind) == (2, ["m1"], ["m7"])
        assert (hosts.unasked, hosts.count) == (ALL_POLLED_MAX - 3, ALL_POLLED_MAX + 1)
