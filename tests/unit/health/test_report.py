"""What `HealthReport` gathers about this node."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import EVENT_NAME, Member, Status, UserEvent
from onevalue.common.monitoring.problems import Problem
from onevalue.common.types import Generation
from onevalue.health.checks import ObservedProblem
from onevalue.health.report import ISOLATED_AFTER_S, MISSED_AFTER_S, RESTART_SHOWN_S
from onevalue.replication.events.payloads import encode_event
from onevalue.store.state import State
from tests.support.fakes import make_member
from tests.support.golden import check_wording
from tests.support.store.journals import FailingJournal
from tests.support.web.node import WALL_TIME_S, WebNode


class IsolatedTests(SynchronousTestCase):
    def why(self, *others, contact_s=0.5, expects=True, learning=False):
        node = WebNode(serves=False, expects_others=expects)
        node.membership.contact_s = contact_s
        node.membership.set_members(
            make_member("n1"), *(make_member(f"m{number}", status=status) for number, status in enumerate(others))
        )
        if learning:
            node.replicator.start(0.0, has_peers=True)
        return node.health.isolated() or ""

    def test_a_node_with_live_peers_is_not_isolated(self):
        assert self.why(Status.ALIVE, Status.FAILED) == ""
        assert self.why(Status.ALIVE, contact_s=ISOLATED_AFTER_S) == ""
        assert "11 s" in self.why(Status.ALIVE, contact_s=ISOLATED_AFTER_S + 1)

    def test_a_node_whose_peers_have_failed_is_isolated(self):
        check_wording(self.why(Status.FAILED, Status.LEFT))
        assert self.why(Status.LEFT, contact_s=9999.0) == ""
        assert self.why(contact_s=99999.0) == ""

    def test_a_node_that_never_joined_is_isolated(self):
        assert "alone" in self.why(contact_s=None)
        assert self.why(contact_s=None, expects=False) == ""

    def lone_node(self, *join, **more):
        node = WebNode(join=join, **more)
        node.membership.contact_s = None
        return node

    def test_a_node_that_joins_only_its_own_address_is_meant_to_be_alone(self):
        node = self.lone_node("127.0.0.1", "127.0.0.1:7946")
        assert node.health.isolated() is None
        assert node.get("/v1/value?max_stale=5").status == 200

    def test_a_name_another_address_or_the_cluster_size_expects_others(self):
        assert self.lone_node("localhost").health.isolated()
        assert self.lone_node("127.0.0.1", "127.0.0.1:7947").health.isolated()
        assert self.lone_node("127.0.0.1", cluster_size=2).health.isolated()

    def test_a_cluster_of_one_is_meant_to_be_alone_while_its_name_leads_to_it(self):
        node = self.lone_node("localhost", cluster_size=1)
        assert node.health.isolated(), "the name has not resolved yet"
        node.membership.resolved_names = {"localhost": [("127.0.0.1", 7946)]}
        assert node.health.isolated() is None
        assert node.get("/v1/value?max_stale=5").status == 200
        node.membership.resolved_names = {"localhost": [("127.0.0.1", 7946), ("127.0.0.1", 7947)]}
        assert node.health.isolated()

    def test_its_own_name_is_not_enough_without_a_cluster_size_of_one(self):
        for size in (None, 2):
            node = self.lone_node("localhost", cluster_size=size)
            node.membership.resolved_names = {"localhost": [("127.0.0.1", 7946)]}
            assert node.health.isolated()

    def test_a_cluster_size_of_one_is_not_enough_with_another_join_address(self):
        assert self.lone_node("127.0.0.1:7947", cluster_size=1).health.isolated()

    def test_a_learning_node_is_not_isolated(self):
        assert self.why(contact_s=None, learning=True) == ""
        assert self.why(Status.FAILED, contact_s=None, learning=True) == ""

    def test_lost_members_count_as_failed_peers(self):
        node = WebNode(serves=False)
        assert node.health.isolated() is None
        node.membership.lost_members = [make_member("n2", status=Status.FAILED)]
        check_wording(node.health.isolated())
        node.membership.set_members(make_member("n1"), make_member("n2"))
        node.membership.lost_members, node.membership.contact_s = [], 0.5
        assert node.health.isolated() is None


class LocalHealthTests(SynchronousTestCase):
    def test_disk_checks_and_engine_are_evaluated_each_time(self):
        journal = FailingJournal()
        node = WebNode(journal, serves=False)
        assert (node.health.health().level, node.health.warning()) == ("good", "")
        journal.fail("the disk is full")
        problems = [Problem("the value file of n1 is old: no such folder", here=True), Problem("a voter is down")]
        node.health.checks.append(lambda: problems)
        assert [problem.text for problem in node.health.health().problems] == [
            "the disk of n1 is not writable: the disk is full",
            "the value file of n1 is old: no such folder",
            "a voter is down",
        ]
        assert node.health.warning() == "the value file of n1 is old: no such folder"
        problems.clear()
        journal.fail(None)
        node.membership.reported_problem = "The Serf agent is away."
        assert [problem.text for problem in node.health.health().problems] == ["The Serf agent is away"]

    def test_an_observed_problem_of_another_host_is_passed_on_but_is_not_this_hosts(self):
        node = WebNode(serves=False)
        node.health.checks.append(lambda: [ObservedProblem("n3 does not respond to n1")])
        assert node.health.warning() == "n3 does not respond to n1"
        assert [each.here for each in node.health.health().problems] == [False]

    def test_a_node_reports_that_peers_cannot_reach_it(self):
        node = WebNode(serves=False)
        node.membership.out_of_reach = "others do not reach n1 at 10.0.0.1:7946"
        assert node.health.health().problems[0].text == node.health.warning() == node.membership.out_of_reach

    def test_an_unfetchable_state_is_reported_with_its_source(self):
        node = WebNode(serves=False)

        def see(n2: Member) -> None:
            node.membership.set_members(make_member("n1"), n2)
            node.replicator.members_changed(node.membership.members(), node.clock.seconds())

        see(make_member("n2", "10.0.0.2", http="http:8080"))
        event = encode_event(State(Generation(7), "x" * 5000, "n2", 12.5))
        node.replicator.receive_events([UserEvent(EVENT_NAME, event, b"", relay_wanted=False)], node.clock.seconds())
        assert node.health.missed() is None
        node.clock.advance(MISSED_AFTER_S)
        missed = node.health.missed()
        assert node.health.health().problems[0].text == node.health.warning() == missed
        assert "generation 7 of n2" in missed
        assert missed.endswith("http://10.0.0.2:8080")
        check_wording(missed)
        see(make_member("n2", http="-"))
        check_wording(node.health.missed())
        see(make_member("n2", http="-", status=Status.FAILED))
        assert node.health.missed() is None

    def test_a_stopping_or_learning_node_rejects_writes(self):
        node = WebNode(serves=False)
        node.replicator.start(0.0, has_peers=True)
        assert node.health.health().level == "wait"
        node = WebNode(serves=False)
        node.context.writer.close()
        [problem] = node.health.health().problems
        assert problem.text.endswith(node.context.writer.not_ready)
        check_wording(problem.text)

    def test_a_restart_is_shown_briefly_if_there_was_a_value(self):
        for written_s, after_s, is_news in [
            (WALL_TIME_S - 60, 1.0, True),
            (WALL_TIME_S - 60, RESTART_SHOWN_S, False),
            (0.0, 1.0, False),
            (WALL_TIME_S + 1, 2.0, False),
        ]:
            node = WebNode(state=State(Generation(3), 7, "n1", written_s), serves=False)
            node.clock.advance(after_s)
            assert (node.health.here().up_s is not None) is is_news
