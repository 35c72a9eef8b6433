"""What is said of a fleet, and which members are missing."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.members import Status
from onevalue.common.problems import Problem
from onevalue.health.checks import LocalHealth, judge
from onevalue.health.hosts import MISSED_MAX_S, Absences, Hosts
from tests.support.fakes import make_member

FAILED, LEFT = Status.FAILED, Status.LEFT


class HeadlineTests(SynchronousTestCase):
    """The sentence for each state of a cluster."""

    def says(self, hosts: Hosts, level: str, text: str) -> None:
        """Check the headline for these hosts."""
        found = judge(LocalHealth(), hosts)
        assert (found.level, f"{found.text} {found.more}".strip()) == (level, text)

    def test_all_hosts_have_it(self) -> None:
        """Say that all hosts have the value, in words that fit their number."""
        self.says(Hosts(have=1), "good", "This host has it. There is no other.")
        self.says(Hosts(have=2), "good", "Both hosts have it.")
        self.says(Hosts(have=3), "good", "All 3 hosts have it.")

    def test_a_name_keeps_its_letters(self) -> None:
        """Also where a sentence begins with it."""
        hosts = Hosts(have=2, behind=["web-3"], uneasy={"web-3": "web-3 has an old value"})
        self.says(hosts, "bad", "web-3 has an old value. 2 of 3 hosts have the value. web-3 does not have it yet.")

    def test_a_host_that_is_down_is_named_with_how_long(self) -> None:
        """Name the host that is down, and round the time so that the words change seldom."""
        for seconds, words in [
            (None, "is down"),
            (4.0, "is down"),
            (47.0, "has been down for 40 s"),
            (60.0, "has been down for 1 min"),
            (359.0, "has been down for 5 min"),
            (7300.0, "has been down for 2 h"),
            (47 * 3600.0, "has been down for 47 h"),
            (49 * 3600.0, "has been down for 2 days"),
        ]:
            text = f"2 of 3 hosts have it. n3 {words}. It catches up when it is back."
            self.says(Hosts(have=2, down={"n3": seconds}), "bad", text)

    def test_of_several_that_are_down_the_last_ones_are_named(self) -> None:
        """Name the hosts that went down last. Put hosts with an unknown time at the end."""
        back = "They catch up when they are back."
        down = {"n2": None, "n3": 300.0}
        text = f"1 of 3 hosts has it. 2 hosts are down: n3 for 5 min and n2. {back}"
        self.says(Hosts(have=1, down=down), "bad", text)
        down = {f"n{number}": number * 60.0 for number in range(2, 8)}
        text = f"1 of 7 hosts has it. 6 hosts are down: n2 for 2 min, n3 for 3 min, n4 for 4 min and 3 more. {back}"
        self.says(Hosts(have=1, down=down), "bad", text)

    def test_hosts_that_are_behind_are_named(self) -> None:
        """Name hosts with an older value apart from those that have not said. Count them if they are many."""
        self.says(Hosts(have=2, behind=["n2"]), "wait", "2 of 3 hosts have it. n2 does not have it yet.")
        self.says(Hosts(have=2, silent=["n2"]), "wait", "2 of 3 hosts have it. n2 has not said yet.")
        self.says(
            Hosts(have=1, behind=["n3", "n2"], silent=["n4", "n5", "n6", "n7"]),
            "wait",
            "1 of 7 hosts has it. n2 and n3 do not have it yet. 4 hosts have not said yet.",
        )

    def test_a_host_that_may_be_down_is_named_once(self) -> None:
        """Say that it does not answer, whether it has the value or has not said."""
        words = "n3 does not answer, and may be down."
        self.says(Hosts(have=3, suspect=["n3"]), "wait", f"All 3 hosts have it. {words}")
        self.says(Hosts(have=2, silent=["n3"], suspect=["n3"]), "wait", f"2 of 3 hosts have it. {words}")

    def test_the_size_of_the_cluster_is_what_counts_if_it_was_given(self) -> None:
        """Count hosts that never joined as missing if --cluster-size is given."""
        self.says(Hosts(have=2, cluster_size=3), "wait", "2 of 3 hosts have it. 1 host has not joined yet.")
        down, words = {"n3": 300.0}, "n3 has been down for 5 min. It catches up when it is back."
        self.says(Hosts(have=2, down=down, cluster_size=3), "bad", f"2 of 3 hosts have it. {words}")
        self.says(Hosts(have=3, down=down, cluster_size=3), "good", f"All 3 hosts have it. {words}")
        self.says(Hosts(have=4, cluster_size=3), "good", "All 4 hosts have it.")

    def test_a_rollout_is_named_with_its_hosts(self) -> None:
        """Call it good. Avoid "it", which could be the old value or the new one."""
        self.says(Hosts(have=12, in_stage=2), "good", "A rollout is under way on 2 of 12 hosts.")
        words = "11 of 12 hosts know of the rollout. n3 does not know of it yet."
        self.says(Hosts(have=11, behind=["n3"], in_stage=2), "wait", words)

    def test_what_is_wrong_comes_first_with_its_reason(self) -> None:
        """Then say how the others are. Who has left is no trouble."""
        all_have_it = "All 3 hosts have the value."
        gone = Hosts(have=3, left={"n4": 300.0, "n5": 1.0})
        self.says(gone, "good", "All 3 hosts have it. n5 has left. n4 left 5 min ago.")
        full = Hosts(have=3, stuck={"n3": "it is full."})
        self.says(full, "bad", f"The disk of n3 takes no writes: it is full. {all_have_it}")
        self.says(Hosts(have=3, failing={"n3": ""}), "bad", f"A program on n3 failed with the value. {all_have_it}")
        both = Hosts(have=3, failing={"n3": "no database", "n2": ""}, down={"n4": None})
        words = "A program on n3 failed with the value: no database. A program on n2 failed with the value."
        self.says(both, "bad", f"{words} 3 of 4 hosts have the value. n4 is down. It catches up when it is back.")
        many = Hosts(have=9, stuck=dict.fromkeys("abcd", "full"))
        self.says(many, "bad", "The disks of 4 hosts take no writes. All 9 hosts have the value.")
        old = Hosts(have=3, uneasy={"n3": "the value file of n3 is old: no such folder"})
        self.says(old, "bad", f"The value file of n3 is old: no such folder. {all_have_it}")

    def test_hosts_that_should_be_there_count_and_are_named(self) -> None:
        """Those that `--join` names count without --cluster-size. If it is reached, nobody misses them."""
        late = {"web-3": "has not joined"}
        self.says(Hosts(have=2, absent=late), "wait", "2 of 3 hosts have it. web-3 has not joined.")
        self.says(Hosts(have=2, absent=late, cluster_size=3), "wait", "2 of 3 hosts have it. web-3 has not joined.")
        self.says(Hosts(have=3, absent=late, cluster_size=3), "good", "All 3 hosts have it. web-3 has not joined.")
        stopped = Hosts(have=2, absent={"web-2": "has left"}, left={"web-2": 300.0})
        self.says(stopped, "bad", "2 of 3 hosts have it. web-2 left 5 min ago.")
        updated = Hosts(have=2, absent={"web-2": "has left"}, left={"web-2": 15.0})
        self.says(updated, "wait", "2 of 3 hosts have it. web-2 left 10 s ago.")
        rekeyed = Hosts(have=2, absent={"web-2": "has another key"}, left={"web-2": 15.0})
        self.says(rekeyed, "bad", "2 of 3 hosts have it. web-2 has another key.")
        stranger = Hosts(have=2, absent={"web-3": "has another key"}, down={"web-3": 60.0})
        assert stranger.count == 3
        assert [problem.text for problem in judge(LocalHealth(), stranger).problems] == ["web-3 has another key"]
        assert judge(LocalHealth(), stranger).level == "bad"

    def test_machines_of_one_name_are_counted(self) -> None:
        """It concerns this host if it is one of them."""
        hosts = Hosts(have=1, namesakes={"raspberrypi": ["10.0.0.7", "10.0.0.8", "10.0.0.9"]})
        [problem] = judge(LocalHealth(name="raspberrypi"), hosts).problems
        assert problem.text == "3 machines are called raspberrypi: 10.0.0.7, 10.0.0.8, 10.0.0.9"
        assert (problem.here, "--name" in problem.remedy) == (True, True)
        assert not judge(LocalHealth(name="n1"), hosts).problems[0].here

    def test_of_a_large_fleet_some_hosts_speak_for_all(self) -> None:
        """It is healthy if all of those have the value."""
        self.says(Hosts(have=40, unasked=4960), "good", "All 40 hosts that were asked have it, of 5000 hosts.")
        words = "39 of the 40 hosts that were asked have it, of 5000 hosts. n7 does not have it yet."
        self.says(Hosts(have=39, behind=["n7"], unasked=4960), "wait", words)

    def test_a_node_that_knows_nothing_of_others_does_not_speak_for_them(self) -> None:
        """Say only that this node is learning, or cut off."""
        assert judge(LocalHealth(learning=True), Hosts(have=0, silent=["n1"]))[:2] == (
            "wait",
            "This host is asking the others for the value.",
        )
        alone = "No other member answers."
        found = judge(LocalHealth(isolated=alone), Hosts(have=1, down={"n2": 5.0}))
        assert (found.level, found.text) == ("bad", alone)
        assert "may be old" in found.more
        found = judge(LocalHealth(isolated=alone), Hosts(have=1, absent={"n2": "has another key"}))
        assert found.more.startswith("n2 has another key. The value may be old.")
        assert [bool(problem.remedy) for problem in found.problems] == [False, True]
        strict = judge(LocalHealth(isolated=alone, voters=("n1", "n2", "n3")), Hosts(have=1))
        assert strict.more == "The value may be old. Nobody can write here until they answer."

    def test_why_voters_that_are_there_decide_nothing_is_told(self) -> None:
        found = judge(LocalHealth(not_ready="most voters have lost disks"), Hosts(have=3))
        assert found[:3] == (
            "bad",
            "This host takes no writes: most voters have lost disks.",
            "All 3 hosts have the value.",
        )

    def test_without_a_majority_of_the_voters_nobody_can_write(self) -> None:
        down = {"n2": None, "n3": None}
        found = judge(LocalHealth(voters=("n1", "n2", "n3")), Hosts(have=2, down=down))
        assert found[:2] == ("bad", "Nobody can write, as 2 of 3 voters are down.")
        assert found.more.startswith("2 of 4 hosts have the value.")
        assert judge(LocalHealth(voters=("n1", "n2", "n4")), Hosts(have=2, down=down)).text == "2 of 4 hosts have it."

    def test_a_new_start_of_this_host_is_told_last(self) -> None:
        """It changes nothing about how the cluster is."""
        found = judge(LocalHealth(up_s=130.0), Hosts(have=3))
        assert found[:3] == ("good", "All 3 hosts have it.", "This host was started 2 min ago.")


class TroubleTests(SynchronousTestCase):
    """Each thing that is wrong, for commands and monitoring."""

    def test_all_trouble_of_this_host_is_marked_as_its_own(self) -> None:
        """Of another host it is not. What may pass in a moment comes last."""
        stale = Problem("the value file of n1 is old: no such folder", here=True)
        here = LocalHealth(name="n1", disk="it is full.", problems=[stale])
        hosts = Hosts(have=1, behind=["n2"], down={"n3": 300.0}, failing={"n1": "no database"})
        assert [(problem.text, problem.here, problem.waits) for problem in judge(here, hosts).problems] == [
            ("the disk of n1 takes no writes: it is full", True, False),
            ("the value file of n1 is old: no such folder", True, False),
            ("a program on n1 failed with the value: no database", True, False),
            ("n3 has been down for 5 min", False, False),
            ("n2 has an older value", False, True),
        ]

    def test_who_was_not_asked_is_no_trouble(self) -> None:
        """Nobody asks the hosts for each scrape of the metrics."""
        silent = Hosts(have=1, silent=["n2", "n3"])
        assert judge(LocalHealth(), silent, asked=False).problems == []
        said = ["n2 has not said which value it has", "n3 has not said which value it has"]
        assert [problem.text for problem in judge(LocalHealth(), silent).problems] == said

    def test_an_unreachable_host_is_not_assumed_to_be_stopped(self) -> None:
        for hosts in (Hosts(have=1, down={"n2": 5.0}), Hosts(have=1, cluster_size=2)):
            assert "reachable" in judge(LocalHealth(), hosts).problems[0].remedy

    def test_the_fix_for_another_key_names_the_keyring(self) -> None:
        """After a rotation it overrides --key-file. The advice is the same for many hosts."""
        for count in (1, 9):
            for why, word in (("has another key", "keyring.json"), ("has another --label", "--label")):
                hosts = Hosts(have=1, absent={f"n{n}": why for n in range(count)})
                assert word in judge(LocalHealth(), hosts).problems[0].remedy

    def test_what_mends_it_is_said(self) -> None:
        """With the command, where there is one."""
        hosts = Hosts(have=1, down={"n3": None}, stuck={"n2": "it is full"}, cluster_size=5)
        remedies = [problem.remedy for problem in judge(LocalHealth(), hosts).problems]
        assert "make room on n2" in remedies[0]
        assert "onevalue force-leave n3" in remedies[1]
        assert "--cluster-size" in remedies[2]


class AbsenceTests(SynchronousTestCase):
    """Which members are missing, and for how long."""

    def setUp(self) -> None:
        self.absences = Absences()
        self.absences.look([make_member("n1"), make_member("n2"), make_member("n3")], 10.0)

    def test_a_member_that_failed_is_missing_until_it_is_back_has_left_or_is_forgotten(self) -> None:
        """Count from when this node noticed the failure, whatever other members do."""
        for end in ([make_member("n3")], [make_member("n3", status=LEFT)], []):
            self.absences.look([make_member("n1"), make_member("n3", status=FAILED)], 100.0)
            self.absences.look([make_member("n3", status=FAILED)], 200.0)
            assert self.absences.missing(400.0) == {"n3": 300.0}
            self.absences.look(end, 500.0)
            assert self.absences.missing(500.0) == {}
            self.absences.look([make_member("n3")], 600.0)

    def test_a_member_that_is_down_for_a_day_is_not_missed_any_more(self) -> None:
        """Forget the member after a day, even if the engine lists it elsewhere then."""
        for now in (100.0, 100.0 + MISSED_MAX_S):
            self.absences.look([make_member("n3", status=FAILED)], now)
        assert list(self.absences.missing(99.0 + MISSED_MAX_S)) == ["n3"]
        assert self.absences.missing(100.0 + MISSED_MAX_S) == {}

    def test_since_when_a_member_is_down_that_was_never_seen_alive_is_not_known(self) -> None:
        """Give no time for a member that was down already when this node started."""
        self.absences.look([make_member("n4", status=FAILED)], 100.0)
        assert self.absences.missing(400.0) == {"n4": None}

    def test_a_member_that_has_left_is_named_for_a_day(self) -> None:
        """It does not count, but whoever has stopped it by mistake must see that."""
        self.absences.look([make_member("n3", status=LEFT), make_member("n4", status=LEFT)], 100.0)
        assert self.absences.missing(400.0, LEFT) == {"n3": 300.0, "n4": None}
        assert self.absences.missing(400.0) == {}
        self.absences.look([make_member("n3")], 500.0)
        assert self.absences.missing(500.0, LEFT) == {}
