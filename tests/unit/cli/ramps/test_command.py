"""Ramps, by the real command against a simulated cluster."""

import json
import random
import signal

import pytest
from twisted.internet.defer import Deferred

from onevalue.cli.subcommand import Exit
from onevalue.features.rollouts.stages import begin_stage
from onevalue.programs.streams.records import Traits
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import Stage
from tests.support.cli.fleet_command import RespondingProgram
from tests.support.cli.ramp_cluster import DOCUMENT, RampTestCase
from tests.support.golden import check_wording
from tests.support.seeds import seeds


def percent(number):
    return {"enabled_for": {"percent": number}}


class StepTests(RampTestCase):
    @pytest.mark.slow
    def test_a_good_flag_reaches_its_last_step_permanently(self):
        status, err = self.ramp()
        assert status == Exit.DONE
        assert self.percents() == {100}
        assert self.override_count() == 0
        check_wording(err)

    @pytest.mark.slow
    def test_the_checks_repeat_every_ten_seconds(self):
        self.ramp("1%,10%", "--every", "35s")
        assert [step for _, step in self.checked] == ["1"] * 4 + ["10"] * 4

    def test_a_failed_check_restores_the_percentage_from_before_the_ramp(self):
        self.write_flag(0, percent(0.5))
        self.cluster.run_for(1)
        self.check = lambda env: int(env["ONEVALUE_PERCENT"] == "100")
        status, err = self.ramp()
        assert status == Exit.ERROR
        assert self.percents() == {0.5}
        assert self.override_count() == 0
        assert self.states()[0].message.startswith("ramp rolled back: true ")
        check_wording(err)

    @pytest.mark.slow
    def test_ctrl_c_rolls_back(self):
        self.check = lambda env: env["ONEVALUE_PERCENT"] == "10" and signal.raise_signal(signal.SIGINT)
        assert self.ramp()[0] == Exit.INTERRUPTED
        assert self.percents() == {0}

    def test_a_flag_without_a_percentage_gets_one(self):
        self.write_flag(0, {"enabled_for": {"percent": None, "users": {"acme": True}}})
        self.cluster.run_for(1)
        assert self.ramp("5%")[0] == Exit.DONE
        assert self.states()[1].value["shop"]["nav"]["enabled_for"] == {"percent": 5, "users": {"acme": True}}

    @pytest.mark.slow
    def test_a_second_run_does_not_wait_for_the_node_that_paused_the_first(self):
        self.after(10, self.cluster.crash, self.cluster.hosts[2])
        until_s = self.cluster.clock.now + 60
        self.check = lambda _: self.cluster.clock.now > until_s and signal.raise_signal(signal.SIGINT)
        status, err = self.ramp("1%")
        assert status == Exit.INTERRUPTED
        assert "\nIf a node stays down, press Ctrl-C" in err
        self.check = lambda _: 0
        assert self.ramp("1%")[0] == Exit.DONE

    @pytest.mark.slow
    def test_force_leave_ends_a_pause(self):
        host = self.cluster.hosts[2]
        self.after(10, self.cluster.crash, host)
        self.after(60, self.send_json, 0, "POST", "/v1/force-leave", {"name": host.name})
        status, err = self.ramp("1%")
        assert status == Exit.DONE
        assert "onevalue force-leave NAME" in err

    @pytest.mark.slow
    def test_a_long_step_is_renewed(self):
        seen = set()
        self.after(10, self.partition)
        self.after(90, self.heal)
        self.check = lambda _: seen.add(self.states()[0].value["shop"]["nav"]["enabled_for"]["percent"]) or 0
        status, err = self.ramp("1%")
        assert status == Exit.DONE
        assert seen == {1}
        assert self.checked[-1][0] - self.checked[0][0] > 60
        assert "Paused until these nodes respond or leave" in err

    @pytest.mark.slow
    def test_after_the_command_has_died_the_flag_falls_back_to_the_last_good_step(self):
        self.after(30, self.kill)
        self.ramp()
        self.cluster.run_for(60)
        assert self.percents() == {1}
        assert self.override_count() == 0

    @pytest.mark.slow
    def test_the_command_gives_up_when_its_node_stays_unreachable(self):
        self.after(30, setattr, self, "is_unreachable", True)
        status, err = self.ramp()
        assert status == Exit.ERROR
        assert "onevalue flag .shop.nav 0%" in err
        assert self.percents() == {1}

    @pytest.mark.slow
    def test_a_second_run_continues_while_the_first_one_s_step_is_pending(self):
        self.after(30, self.kill)
        self.ramp()
        assert self.percents() == {10}
        self.is_killed = False
        self.checked.clear()
        assert self.ramp()[0] == Exit.DONE
        assert {step for _, step in self.checked} == {"10", "100"}

    def test_a_flag_at_its_last_step_is_left_alone(self):
        self.write_flag(0, percent(100))
        self.cluster.run_for(1)
        before = self.states()
        assert self.ramp()[0] == Exit.DONE
        assert self.states() == before

    def test_a_flag_above_its_last_step_is_an_error(self):
        self.write_flag(0, percent(50))
        self.cluster.run_for(1)
        status, err = self.ramp("5%")
        assert status == Exit.ERROR
        assert self.percents() == {50}
        check_wording(err)

    def test_a_failover_to_a_lagging_node_does_not_end_a_ramp(self):
        def before_request(request):
            if request.method == "PUT" and not self.checked:
                self.partition()
                self.after(1, setattr, self, "member", 1)
                self.after(6, setattr, self, "member", 0)
                self.after(6, self.heal)

        self.before_request = before_request
        status, err = self.ramp("1%")
        assert status == Exit.DONE, err

    def test_a_lagging_node_with_a_higher_generation_does_not_end_a_ramp(self):
        def before_request(request):
            if request.method == "PUT" and not self.checked:
                self.partition()
                for rps in (2, 3, 4):
                    self.after(rps / 10, self.send_json, 1, "PATCH", "/v1/value", {"shop": {"rps": rps}})
                self.after(1, setattr, self, "member", 1)
                self.after(6, setattr, self, "member", 0)
                self.after(6, self.heal)

        self.before_request = before_request
        status, err = self.ramp("1%")
        assert status == Exit.DONE, err

    def test_a_node_that_responds_without_the_step_is_not_believed(self):
        self.patch(self.cluster.parts(2).store, "merge", lambda *_, **__: False)
        status, err = self.ramp("1%", "--every", "1s")
        assert status == Exit.ERROR
        assert "does not have the new value" in err

    @pytest.mark.slow
    def test_lost_responses_do_not_end_a_ramp(self):
        self.loses_response = lambda request: request.method == "PUT"
        assert self.ramp("1%,10%", "--every", "40s")[0] == Exit.DONE
        assert self.percents() == {10}

    @pytest.mark.slow
    def test_a_ramp_runs_beside_a_rollout_and_other_writes(self):
        parts = self.cluster.parts(1)
        start = Stamp(parts.wall_clock(), 0, parts.store.writer)
        stage = Stage((parts.name,), {**DOCUMENT, "release": "v2"}, "r1", start)
        Deferred.fromCoroutine(begin_stage(parts.writer, stage))
        self.cluster.run_for(1)
        self.after(10, self.write_flag, 2, {"enabled_for": {"users": {"acme": True}}})
        assert self.ramp("1%,10%")[0] == Exit.DONE
        assert self.percents() == {10}
        assert self.states()[0].newest["release"] == "v2"
        assert self.states()[0].newest["shop"]["nav"]["enabled_for"]["percent"] == 10

    def test_a_ramp_continues_from_a_percentage_that_was_rolled_out(self):
        assert self.run_checked("rollout", ".shop.nav.enabled_for.percent=1", "--every", "1s")[0] == Exit.DONE
        assert self.ramp("10%,100%", "--every", "1s")[0] == Exit.DONE
        assert self.percents() == {100}

    def test_undo_of_the_flag_reverts_the_last_step(self):
        self.ramp("1%,10%", "--every", "1s")
        status, _, err = self.run_("undo", ".shop.nav", "--yes")
        assert status == Exit.DONE, err
        assert self.percents() == {1}
        assert self.override_count() == 0

    def test_status_shows_a_ramp(self):
        self.after(10, self.kill)
        self.ramp()
        self.is_killed = False
        [step] = json.loads(self.run_("status", "--json")[1])["temporary"]
        assert step["ramp_percent"] == 1
        assert "ramp     .shop.nav is at 1%" in self.at_terminal("status")[1]

    def test_status_takes_no_other_override_for_a_ramp_and_folds_routine_ones(self):
        self.write_flag(0, percent(5), "&for=600")
        self.write_flag(0, {"enabled": False}, "&for=600")
        for name in ("acme", "globex", "initech"):
            self.write_flag(0, {"enabled_for": {"users": {name: True}}}, "&for=600")
        self.cluster.run_for(1)
        shown = self.at_terminal("status")[1]
        assert "ramp" not in shown
        assert ".shop.nav.enabled reverts to true" in shown
        assert "3 names are in audiences temporarily" in shown
        assert ".users" not in shown


class ProgramTests(RampTestCase):
    def connect(self):
        traits = [Traits(hostname=f"web-{number}", is_remote=True, can_be_canary=True) for number in range(3)]
        members = map(self.cluster.parts, range(3))
        return [
            RespondingProgram(parts).connect("api", f"10.2.0.{number}", traits[number])
            for number, parts in enumerate(members)
        ]

    def harm_at(self, step, action):
        """Call `action` as soon as the first member serves this percentage."""
        store = self.cluster.parts(0).store

        def changed(change):
            steps = [state.value["shop"]["nav"]["enabled_for"]["percent"] for state in (change.old, change.new)]
            if steps[0] != steps[1] == step:
                self.after(0.5, action)

        store.observe(changed)

    @pytest.mark.slow
    def test_programs_can_stand_in_for_a_check(self):
        self.connect()
        assert self.run_("flag", ".shop.nav", "1%,10%", "--every", "10s")[0] == Exit.DONE

    def test_without_programs_a_check_is_required(self):
        status, _, err = self.run_("flag", ".shop.nav", "1%,10%")
        assert status == Exit.USAGE
        assert "--check" in err

    @pytest.mark.slow
    def test_a_program_that_exits_at_a_later_step_rolls_the_ramp_back(self):
        self.harm_at(10, self.connect()[1].exit)
        status, err = self.ramp()
        assert status == Exit.ERROR
        assert "api on web-1 has stopped with the new value" in err
        assert self.percents() == {0}

    @pytest.mark.slow
    def test_an_ignored_program_may_exit(self):
        self.harm_at(10, self.connect()[1].exit)
        assert self.ramp("1%,10%", "--ignore", "api")[0] == Exit.DONE


class PersonTests(RampTestCase):
    def test_a_write_of_the_percentage_ends_the_ramp(self):
        self.after(30, self.write_flag, 1, percent(3))
        status, err = self.ramp()
        assert status == Exit.CONDITION
        assert self.percents() == {3}
        check_wording(err)

    def test_turning_the_flag_off_ends_the_ramp_and_removes_its_override(self):
        self.after(30, self.write_flag, 1, {"enabled": False})
        status, err = self.ramp()
        self.cluster.run_for(1)
        assert status == Exit.CONDITION
        assert self.percents() == {1}
        assert self.override_count() == 0
        check_wording(err)

    def test_a_switch_that_is_thrown_and_reset_at_once_ends_the_ramp(self):
        self.after(30, self.write_flag, 0, {"enabled": False})
        self.after(30, self.write_flag, 0, {"enabled": True})
        assert self.ramp()[0] == Exit.CONDITION

    @pytest.mark.slow
    def test_a_rollback_during_a_partition_loses_to_an_earlier_write_on_the_other_side(self):
        self.write_flag(0, percent(0.5))
        self.cluster.run_for(1)
        self.after(10, self.partition)
        self.after(12, self.write_flag, 1, percent(0))
        self.check = lambda _: int(len(self.checked) > 1)
        assert self.ramp()[0] == Exit.ERROR
        assert self.percents() == {0, 0.5}
        self.heal()
        self.cluster.run_for(60)
        assert self.percents() == {0}

    @pytest.mark.slow
    def test_a_step_that_passes_loses_to_an_earlier_write_that_has_not_arrived(self):
        def before_request(request):
            if "has+passed" in request.path and not self.cluster.network.cuts:
                self.partition()
                self.write_flag(1, percent(0))
                self.cluster.run_for(1)
                self.after(40, self.heal)

        self.before_request = before_request
        assert self.ramp()[0] == Exit.CONDITION
        self.cluster.run_for(30)
        assert self.percents() == {0}
        assert self.override_count() == 0

    @pytest.mark.slow
    def test_the_renewed_step_of_a_dead_command_does_not_hide_an_earlier_write(self):
        self.after(10, self.partition)
        self.after(12, self.write_flag, 1, percent(0))
        self.after(70, self.kill)
        assert self.ramp()[0] is None
        assert self.percents() == {0, 1}
        self.heal()
        self.cluster.run_for(30)
        assert self.percents() == {0}

    @pytest.mark.slow
    @pytest.mark.seeded
    def test_a_person_s_write_stands_through_random_faults(self):
        checked_count = 0
        for seed in seeds(6):
            self.start_cluster(seed)
            self.check_faults(seed)
            checked_count += len(self.checked)
        assert checked_count, "no ramp got as far as a check"

    def check_faults(self, seed):
        rng = random.Random(seed)
        written_s = rng.uniform(3, 25)
        changes = rng.choice([percent(0.2), percent(0.5), {"enabled": False}, {"enabled": False, **percent(0.5)}])
        self.after(written_s, self.write_flag, rng.choice([0, 1, 1, 2, 2]), changes, rng.choice(["", "", "&for=3600"]))
        if rng.random() < 0.8:
            parted_s = max(1, written_s - rng.expovariate(0.3))
            self.after(parted_s, self.partition)
            self.after(parted_s + rng.uniform(3, 70), self.heal)
        if rng.random() < 0.4:
            self.after(rng.uniform(2, 60), self.kill)
        failing_s = self.cluster.clock.now + written_s + rng.choice([rng.uniform(0, 3), 60])
        self.check = lambda _: int(self.cluster.clock.now > failing_s)
        self.loses_response = lambda request: request.method != "GET" and rng.random() < 0.1
        self.ramp("1%,2%,5%,10%,20%,50%,100%", "--every", "3s", "--check-every", "1s")
        self.cluster.run_for(160)
        assert len({state.digest for state in self.states()}) == 1, f"seed {seed}"
        for state in self.states():
            flag = state.value["shop"]["nav"]
            assert {name: flag[name] for name in changes} == changes, f"seed {seed}"
            assert {override.stamp.author for override in state.context.overrides} <= {"oncall"}, f"seed {seed}"


class ReviewTests(RampTestCase):
    def test_a_note_about_the_final_percentage_says_when_it_applies(self):
        nav = {"enabled": True, "enabled_for": {"percent": 0, "rules": {"pro": {"plan": "pro"}}}}
        self.cluster.write(0, {"shop": {"nav": nav}})
        status, err = self.ramp("20%,50%", "--every", "2s")
        assert status == 0
        [note] = [line for line in err.splitlines() if "even if they match no rule" in line]
        assert "after the last step" in note
