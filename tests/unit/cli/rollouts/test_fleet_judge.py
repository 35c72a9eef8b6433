"""The command chooses and judges replicas by the streams of all members."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.rollouts.node_judge import UNWATCHED_AFTER_S
from onevalue.features.rollouts.stream_updates import UpdateQuery
from onevalue.features.rollouts.wording import stage_text
from onevalue.programs.judge.exemptions import Exemption
from onevalue.programs.judge.judged_change import JudgedStep
from onevalue.programs.judge.proof import Doubt
from onevalue.programs.streams.records import Application, Traits
from tests.support.cli.fleet_command import FleetCommand, RespondingProgram
from tests.support.golden import check_wording
from tests.support.simulation.program_cluster import ProgramCluster

OLD = {"shop": {"parser": "v1"}, "ads": {"on": True}}
NEW = {**OLD, "shop": {"parser": "v2"}}


class FleetTestCase(SynchronousTestCase):
    def setUp(self):
        self.cluster = ProgramCluster()
        self.cluster.start_all()
        self.cluster.write(0, OLD)

    def start(self, host, member=0, name="api", address="10.0.0.9", **traits):
        traits = Traits(hostname=host, is_remote=bool(address), can_be_canary=True)._replace(**traits)
        program = RespondingProgram(self.cluster.parts(member)).connect(name, address, traits)
        program.host = host
        return program

    def replicas(self, count, **traits):
        return [self.start(f"web-{index}", index % 3, **traits) for index in range(count)]

    def roll_out(self, share=0.1, new=NEW, **settings):
        self.command = FleetCommand(self.cluster, new, **settings)
        self.command.begin(share)
        return self.command


def canaries(programs):
    return [program for program in programs if program.value == NEW]


class CanaryTests(FleetTestCase):
    def test_each_stage_takes_its_share_of_each_application(self):
        api = self.replicas(9)
        search = self.replicas(4, name="search")
        command = self.roll_out()
        assert [len(canaries(api)), len(canaries(search))] == [1, 1]
        command.begin(0.5, 2)
        assert [len(canaries(api)), len(canaries(search))] == [5, 2]
        command.begin(1, 3)
        assert [len(canaries(api)), len(canaries(search))] == [9, 4]

    def test_a_canary_keeps_the_change_at_any_member(self):
        programs = self.replicas(9)
        self.roll_out()
        [canary] = canaries(programs)
        assert [self.start(canary.host, member).value for member in range(3)] == [NEW] * 3
        assert self.command.judge.canary_words() == [f"api@{canary.host}"]

    def test_another_teams_application_is_not_chosen(self):
        programs = self.replicas(3, selector="ads")
        self.roll_out()
        assert not canaries(programs)

    def test_a_named_host_takes_its_programs_along(self):
        programs = self.replicas(6)
        command = FleetCommand(self.cluster, NEW)
        command.begin(0, named=command.hosts[:1])
        assert canaries(programs) == programs[::3]

    def test_clients_without_a_place_follow_their_members(self):
        programs = self.replicas(6, can_be_canary=False)
        self.roll_out()
        assert canaries(programs) == programs[::3]

    def test_programs_on_a_voters_host_wait_for_the_promotion(self):
        programs = [self.start("", member, address="") for member in range(3)]
        self.roll_out(1, voters=[self.cluster.hosts[2].name])
        assert canaries(programs) == programs[:2]

    def test_behind_a_shared_address_a_replica_is_one_members_programs(self):
        programs = [self.start("", index % 3) for index in range(9)]
        self.roll_out()
        assert len(canaries(programs)) == 3
        check_wording(*self.command.judge.blind_spots())

    def test_a_large_application_cannot_use_up_the_room(self):
        api = self.replicas(40)
        search = self.replicas(2, name="search")
        self.roll_out(0.5, canaries_max=4)
        assert [len(canaries(api)), len(canaries(search))] == [3, 1]

    def test_the_first_stage_says_what_is_judged(self):
        self.replicas(9)
        self.start("db-1", name="backup")
        for _ in range(3):
            job = self.start("cron-1", name="report")
            self.cluster.run_for(1)
            job.exit()
            self.cluster.run_for(5)
        check_wording(stage_text(1, self.roll_out(ignored=["backup"]).judge.verdicts))

    def test_it_names_a_script_that_shares_a_services_name(self):
        self.replicas(3, entry_point="gunicorn")
        self.start("web-1", 1, entry_point="manage.py:migrate").exit()
        check_wording(stage_text(1, self.roll_out().judge.verdicts))


@pytest.mark.slow
class VerdictTests(FleetTestCase):
    def canary_of(self, count, **settings):
        self.programs = self.replicas(count)
        self.roll_out(**settings)
        [canary] = canaries(self.programs)
        return canary

    def crash_at_each_member(self, canary):
        for member in range(3):
            canary.exit()
            self.cluster.run_for(0.5)
            canary = self.start(canary.host, member)
            self.cluster.run_for(0.1)

    def test_a_stage_passes_once_its_canaries_have_responded_for_long_enough(self):
        self.canary_of(9)
        assert not self.command.watch(17)
        assert self.command.missing_proof()
        assert not self.command.watch(4)
        assert not self.command.missing_proof()

    def test_a_crash_loop_across_members_is_harm_whatever_the_checks_say(self):
        canary = self.canary_of(9, has_checks=True)
        self.crash_at_each_member(canary)
        text = f"api on {canary.host} has restarted 3 times with the new value. 8 of 9 replicas never had it"
        assert self.command.watch(1) == text

    def test_a_crash_loop_offers_ignore_because_forked_children_look_the_same(self):
        self.crash_at_each_member(self.canary_of(9))
        self.command.watch(1)
        assert self.command.judge.harm().advice.endswith("--ignore api")

    def test_nodes_roll_back_only_when_the_command_is_gone(self):
        self.crash_at_each_member(self.canary_of(9))
        self.cluster.run_for(UNWATCHED_AFTER_S / 2)
        assert self.cluster.parts(0).store.current.stage is not None
        self.cluster.run_for(UNWATCHED_AFTER_S)
        assert self.cluster.parts(0).store.current.stage is None

    def test_a_canary_that_stays_down_is_not_replaced(self):
        canary = self.canary_of(9)
        canary.exit()
        assert "has not returned" in self.command.watch(30)
        assert canaries(self.programs) == [canary]

    def test_a_freeze_holds_even_a_short_stage_until_it_is_certain(self):
        self.canary_of(9, every_s=1).is_frozen = True
        for _ in range(8):
            assert not self.command.watch(1)
            assert self.command.missing_proof()
        assert "stopped responding" in self.command.watch(5)

    def test_a_canary_that_is_lost_with_its_member_holds_the_stage_until_it_returns(self):
        self.start("web-1", 1)
        self.roll_out(has_checks=True).watch(2)
        self.cluster.crash(self.cluster.hosts[1])
        self.cluster.start_member(1)
        assert not self.command.watch(60)
        assert self.command.missing_proof()
        self.start("web-1", 2)
        assert not self.command.watch(22)
        assert not self.command.missing_proof()

    def test_an_application_that_starts_during_the_rollout_can_be_harmed(self):
        command = self.roll_out(has_checks=True)
        programs = self.replicas(3)
        command.watch(20)
        command.begin(1, 3)
        for program in programs:
            program.exit()
        assert "have not returned" in command.watch(30)

    def test_replicas_that_are_chosen_and_die_in_turn_are_a_crash_loop(self):
        canary = self.canary_of(3)
        added = [self.start(f"new-{index}") for index in range(4)]
        for _ in range(2):
            canary.exit()
            assert not self.command.watch(2)
            [canary] = canaries(added)
            added.remove(canary)
        canary.exit()
        assert "and 2 more have restarted 3 times" in self.command.watch(1)

    def test_the_responses_of_a_proxy_prove_nothing(self):
        self.replicas(3, gives_proof=False)
        assert not self.roll_out().watch(25)
        assert self.command.missing_proof().startswith("no program")

    def test_a_lone_program_that_ends_later_is_a_job_only_with_a_check(self):
        for has_checks in (True, False):
            self.setUp()
            job = self.canary_of(1, has_checks=has_checks)
            self.command.watch(10)
            job.exit()
            assert bool(self.command.watch(30) or self.command.missing_proof()) != has_checks

    def test_a_value_that_has_left_an_application_down_cannot_be_repeated(self):
        canary = self.canary_of(9)
        canary.exit()
        self.command.roll_back()
        assert FleetCommand(self.cluster, NEW).judge.still_harmed() == [Application("api", None)]
        self.start(canary.host)
        assert not FleetCommand(self.cluster, NEW).judge.still_harmed()

    def test_that_application_must_come_up_for_a_fix_but_not_for_another_team(self):
        self.canary_of(1).exit()
        for change, missing in (({"shop": {"parser": "v3"}}, "api is not running"), ({"ads": {"on": False}}, "")):
            self.command.roll_back()
            assert not self.roll_out(new=OLD | change, has_checks=True).watch(22)
            assert self.command.missing_proof() == missing

    def test_a_script_that_ended_in_a_rollout_does_not_hold_the_ramp_of_another_flag(self):
        self.canary_of(1).exit()
        self.command.roll_back()
        self.command.watch(120)
        raised = OLD | {"shop": {**OLD["shop"], "nav": {"enabled": True, "enabled_for": {"percent": 10}}}}
        judge = FleetCommand(self.cluster, raised, kind=JudgedStep).judge
        assert judge.verdicts[Application("api", None)].exemption is Exemption.ABSENT

    def test_the_crashes_of_a_first_attempt_do_not_excuse_the_second(self):
        canary = self.canary_of(1)
        for _ in range(2):
            for _ in range(3):
                self.command.watch(4)
                canary.exit()
                self.command.watch(2)
                canary = self.start(canary.host)
            assert "restarted 3 times" in self.command.watch(1)
            self.command.roll_back()
            self.roll_out()


@pytest.mark.slow
class BalancerTests(FleetTestCase):
    """A stage selects the first member. Two of its three programs crash, and reconnect to the other members."""

    def check_the_survivor_proves_nothing(self, hosts):
        programs = [self.start(host, index % 3) for index, host in enumerate(hosts)]
        command = FleetCommand(self.cluster, NEW, every_s=5)
        command.begin(0, named=command.hosts[:1])
        for member, victim in enumerate(canaries(programs)[1:], start=1):
            victim.exit()
            self.start(victim.host, member)
        command.watch(12)
        assert command.missing_proof() == f"api {Doubt.ESCAPED}"

    def test_programs_on_one_host(self):
        self.check_the_survivor_proves_nothing(["web"] * 9)

    def test_programs_that_name_no_host(self):
        self.check_the_survivor_proves_nothing([""] * 9)

    def test_programs_on_hosts_of_their_own(self):
        self.check_the_survivor_proves_nothing([f"web-{index}" for index in range(9)])


class StreamUpdateTests(FleetTestCase):
    def test_only_members_with_recent_changes_respond_to_a_query_for_news(self):
        programs = self.replicas(3)
        command = self.roll_out()
        self.cluster.run_for(5)
        programs[1].exit()
        queried_s = self.cluster.clock.now
        command.poll(UpdateQuery("r1", within_s=3))
        assert command.judge.streams.unreported(command.hosts, queried_s) == command.hosts[::2]

    def test_a_write_that_is_concurrent_with_a_stage_keeps_its_canaries(self):
        programs = self.replicas(9)
        command = self.roll_out()
        self.cluster.parts(1).writer.write({**OLD, "ads": {"on": False}})
        command.begin(0.5)
        self.cluster.run_for(5)
        assert [program.value for program in programs].count({**NEW, "ads": {"on": False}}) == 5
