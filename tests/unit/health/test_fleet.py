"""Test `Fleet`: which hosts should be there, which are, and what each of them holds."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.members import Status
from onevalue.common.types import Generation
from onevalue.health.checks import LocalHealth, judge
from onevalue.health.fleet import ALL_ASKED_MAX, FOLLOWING_S, HEARD_MAX, HEARD_TIME_MAX_S
from onevalue.health.node_status import HostStatus
from onevalue.store.reports import Report
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.fakes import make_member
from tests.support.web_node import WebNode


class FleetTestCase(SynchronousTestCase):
    """A node among others."""

    def setUp(self):
        self.clock = Clock()
        self.node = WebNode(clock=self.clock, serves=False)
        self.fleet, self.membership, self.store = self.node.fleet, self.node.membership, self.node.store
        self.meet("n1", "n2", "n3")

    def meet(self, *names, **more):
        """Let these members be there."""
        self.membership.set_members(*(make_member(name, http="http:8080") for name in names), *more.values())

    def write(self, value=7, origin="n1"):
        """Let a new state come."""
        state = State(Generation(self.store.current.generation + 1), value, origin, 12.5)
        assert self.store.merge(state, Source.EVENT)
        return state

    def hear(self, name, state, **more):
        """Let a host say that it holds a state."""
        self.fleet.hear(name, HostStatus(state.tag, **more), self.clock.seconds())

    def condition(self, name):
        """Return how a member is."""
        [found] = [member for member in self.fleet.members() if member.name == name]
        return self.fleet.condition(found)


class HoldingTests(FleetTestCase):
    """Who has the newest state."""

    def test_a_host_that_names_the_state_has_it(self):
        old, new = self.store.current, self.write()
        assert [self.condition(name) for name in ("n1", "n2", "n3")] == ["has it", "unknown", "unknown"]
        self.hear("n2", old)
        self.hear("n3", new)
        assert [self.condition(name) for name in ("n1", "n2", "n3")] == ["has it", "behind", "has it"]
        self.hear("n2", new)
        assert self.condition("n2") == "has it"
        hosts = self.fleet.hosts()
        assert (hosts.have, hosts.behind, hosts.silent, hosts.count) == (3, [], [], 3)

    def test_a_newer_state_may_lack_what_was_written_here(self):
        self.hear("n2", self.write())
        later = State(Generation(9), 9, "n3")
        self.hear("n3", later)
        health = judge(LocalHealth(), self.fleet.hosts())
        assert (health.text, health.more) == ("2 of 3 hosts have it.", "n3 has a newer value than this host.")
        assert [(each.text, each.here) for each in health.problems] == [("n3 has a newer value than this host", True)]
        self.store.merge(later, Source.EVENT)
        assert (self.condition("n3"), self.fleet.hosts().ahead) == ("has it", [])

    def test_a_host_that_has_missed_a_write_of_all_others_is_not_well(self):
        self.patch(self.node.replicator, "holds", lambda _: True)  # as of the last exchanges
        for name in ("n2", "n3"):
            self.hear(name, State(Generation(1), 9, "n3"))
        [problem] = judge(LocalHealth(), self.fleet.hosts()).problems
        assert problem.text == "n2 and n3 have a newer value than this host"

    def test_a_host_may_be_ahead_while_its_writes_keep_coming(self):
        self.hear("n2", self.write(origin="n3"))
        self.hear("n3", State(Generation(9), 9, "n3"))
        assert judge(LocalHealth(), self.fleet.hosts()).level == "good"
        self.clock.advance(FOLLOWING_S)
        assert self.fleet.hosts().ahead == ["n3"]

    def test_what_a_host_said_before_the_change_says_nothing_of_it(self):
        self.hear("n2", self.store.current)
        assert self.condition("n2") == "has it"
        self.clock.advance(1.0)
        self.write()
        assert self.fleet.hosts().silent == ["n2", "n3"]

    def test_the_host_that_wrote_it_has_it(self):
        self.write(origin="n3")
        assert self.condition("n3") == "has it"

    def test_exchanges_tell_as_well(self):
        self.patch(self.node.replicator, "holds", {"n2": True, "n3": False}.get)
        assert [self.condition(name) for name in ("n2", "n3")] == ["has it", "behind"]

    def test_while_this_node_learns_it_knows_nothing(self):
        self.node.replicator.start(0.0, has_peers=True)
        assert self.condition("n2") == "unknown"

    def test_an_answer_that_came_later_but_was_sent_before_changes_nothing(self):
        old, new = self.store.current, self.write()
        self.fleet.hear("n2", HostStatus(new.tag), 10.0)
        self.fleet.hear("n2", HostStatus(old.tag), 9.0)
        assert self.fleet.heard_of("n2").holding.tag == new.tag

    def test_a_malformed_tag_is_ignored(self):
        self.fleet.hear("n2", HostStatus("x"), 10.0)
        assert self.fleet.heard_of("n2") is None

    def test_answers_are_bounded_and_forgotten_with_their_host(self):
        for number in range(HEARD_MAX + 5):
            self.hear(f"m{number}", self.store.current)
        assert [self.fleet.heard_of(name) is None for name in ("m0", f"m{HEARD_MAX}")] == [False, True]
        self.meet("n1", "m1")
        assert [self.fleet.heard_of(name) is None for name in ("m0", "m1")] == [True, False]


class HostsTests(FleetTestCase):
    """Who should be there, and what is wrong."""

    def test_trouble_that_a_host_has_told_is_kept_for_a_time(self):
        """And it ends with the next answer, or when the host is down. Of itself this node knows more."""
        self.hear("n1", self.store.current, problem="it is full")
        self.hear("n2", self.store.current, problem="it is full", warning="the value file of n2 is old: gone")
        assert self.fleet.hosts().stuck == {"n2": "it is full"}
        assert self.fleet.hosts().uneasy == {"n2": "the value file of n2 is old: gone"}
        self.clock.advance(HEARD_TIME_MAX_S)
        assert (self.fleet.hosts().stuck, self.fleet.hosts().uneasy) == ({}, {})
        self.hear("n2", self.store.current, problem="it is full")
        self.membership.set_members(make_member("n1"), make_member("n2", status=Status.FAILED, http="http:8080"))
        assert self.fleet.hosts().stuck == {}

    def test_a_program_that_failed_counts_while_its_value_stands(self):
        self.hear("n2", self.store.current, report=Report(self.store.current.value_tag, ok=False, reason="no database"))
        self.node.applied.take(Report(self.store.current.value_tag, ok=False))
        assert self.fleet.hosts().failing == {"n1": "", "n2": "no database"}
        self.write()
        assert self.fleet.hosts().failing == {}

    def test_other_programs_do_not_count(self):
        """Serf agents have no value."""
        self.meet("n1", agent=make_member("agent"), down=make_member("gone", status=Status.FAILED))
        hosts = self.fleet.hosts()
        assert (hosts.count, hosts.down, self.condition("agent")) == (1, {}, "other")

    def test_hosts_that_are_down_or_have_left_are_told_with_their_times(self):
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

    def test_in_a_large_fleet_only_those_count_that_were_asked(self):
        """And those that have spoken since the newest state came."""
        names = [f"m{number}" for number in range(ALL_ASKED_MAX)]
        self.meet("n1", *names)
        self.clock.advance(1.0)
        state = self.write()
        assert (self.fleet.hosts().have, self.fleet.hosts().unasked) == (1, ALL_ASKED_MAX)
        self.fleet.spokesmen = names[:2]
        self.hear("m0", state)
        self.hear("m7", State(Generation(0), 42))
        hosts = self.fleet.hosts()
        assert (hosts.have, hosts.silent, hosts.behind) == (2, ["m1"], ["m7"])
        assert (hosts.unasked, hosts.count) == (ALL_ASKED_MAX - 3, ALL_ASKED_MAX + 1)
