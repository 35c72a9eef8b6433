"""Histories that must end alike for a rollout and a ramp, by the real commands against a simulated cluster."""

import signal

import pytest

from onevalue.cli.processes.program_runner import handling
from onevalue.cli.subcommand import Exit
from onevalue.programs.streams.records import Traits
from tests.support.cli.exec_watcher import ExecWatcher
from tests.support.cli.fleet_command import RespondingProgram
from tests.support.cli.ramp_cluster import DOCUMENT, RampTestCase


def is_new(value):
    return value["shop"] != DOCUMENT["shop"]


class Histories:
    """`change` runs the command. Its first stage includes the second member."""

    def start_service(self, *, restarts):
        """Run a program at the second member that exits whenever it reads the new value."""
        self.crash_count = 0

        def start():
            self.after(0.5, look, RespondingProgram(self.cluster.parts(1)).connect("api", "", Traits()))

        def look(program):
            if not is_new(program.value):
                self.after(0.5, look, program)
                return
            program.exit()
            self.crash_count += 1
            if restarts:
                self.after(0.5, start)

        start()
        self.cluster.run_for(5)

    def has_new_value(self):
        return any(is_new(state.newest) for state in self.states())

    def power_off(self, member):
        self.cluster.crash(self.cluster.hosts[member])

    def test_a_failed_check_rolls_back_while_a_node_is_down(self):
        self.after(3, self.power_off, 2)
        self.after(30, self.kill)
        self.check = lambda _: 1
        assert self.change()[0] == Exit.ERROR
        assert not self.has_new_value()

    def test_a_check_that_fails_while_the_stage_is_prolonged_ends_it(self):
        self.after(3, self.power_off, 2)
        self.after(40, self.kill)
        self.check = lambda _: int(len(self.checked) > 1)
        assert self.change("--check-every", "10s")[0] == Exit.ERROR

    def test_a_reboot_of_the_stage_s_node_prolongs_the_stage(self):
        self.after(3, self.power_off, 1)
        self.after(43, self.cluster.start_member, 1)
        status, err = self.change()
        assert status == Exit.DONE, err

    def test_a_retry_is_refused_while_the_programs_are_still_down(self):
        self.start_service(restarts=False)
        assert self.change()[0] == Exit.ERROR
        self.cluster.run_for(5)
        status, err = self.change()
        assert status == Exit.ERROR
        assert "Nothing was written" in err

    def test_a_crash_just_after_the_rollback_also_refuses_a_retry(self):
        program = RespondingProgram(self.cluster.parts(1)).connect("api", "", Traits())
        self.check = lambda _: 1
        self.change()
        program.exit()
        assert "Nothing was written" in self.change()[1]

    def test_a_retry_just_after_a_crash_loop_is_rolled_back(self):
        self.start_service(restarts=True)
        for _ in range(3):
            assert self.change()[0] == Exit.ERROR
            assert not self.has_new_value()

    def test_a_node_ends_a_crash_loop_after_the_command_was_killed(self):
        self.start_service(restarts=True)
        self.after(2.5, self.kill)
        assert self.change()[0] is None
        self.cluster.run_for(20)
        assert self.crash_count >= 3
        assert not self.has_new_value()
        assert "api on" in self.states()[0].message

    def test_an_ignored_program_is_named_and_no_node_judges_it(self):
        self.start_service(restarts=True)
        status, err = self.change("--ignore", "api")
        assert status == Exit.DONE
        assert "Not judged: api, ignored" in err

    def test_a_watcher_s_failure_rolls_back_although_another_was_already_failing(self):
        ExecWatcher(self, 1, "ads.sh", fails_on=lambda _: True)
        ExecWatcher(self, 1, "shop.sh", fails_on=is_new)
        assert self.change()[0] == Exit.ERROR
        assert not self.has_new_value()

    def test_a_watcher_that_the_last_attempt_broke_stops_the_retry(self):
        watcher = ExecWatcher(self, 1, "shop.sh", fails_on=lambda _: False)
        watcher.fails_on = lambda _: True
        assert self.change()[0] == Exit.ERROR
        self.cluster.run_for(5)
        assert self.change()[0] == Exit.ERROR

    def test_a_watcher_that_hangs_is_no_success(self):
        ExecWatcher(self, 1, "shop.sh", fails_on=lambda _: False).hangs = True
        status, err = self.change()
        assert status == Exit.ERROR
        assert "has not reported" in err

    def start_hanging_watchers(self, *names):
        for name in names:
            ExecWatcher(self, 1, name, fails_on=lambda _: False).hangs = True

    def test_an_ignored_watcher_is_not_awaited(self):
        self.start_hanging_watchers("ads.sh")
        status, err = self.change("--ignore", "ads.sh")
        assert status == Exit.DONE, err

    def test_another_watcher_proves_the_value_beside_an_ignored_one(self):
        self.start_hanging_watchers("ads.sh")
        ExecWatcher(self, 1, "shop.sh", fails_on=lambda _: False)
        self.run_checked = self.run_
        assert self.change("--ignore", "ads.sh")[0] == Exit.DONE

    def test_an_ignored_watcher_is_no_witness(self):
        self.start_hanging_watchers("ads.sh")
        self.run_checked = self.run_
        assert "would go unnoticed" in self.change("--ignore", "ads.sh")[2]

    def test_a_watcher_that_is_not_ignored_is_awaited_and_named(self):
        self.start_hanging_watchers("ads.sh", "shop.sh")
        status, err = self.change("--ignore", "ads.sh")
        assert status == Exit.ERROR
        assert "add --ignore shop.sh" in err

    def test_ignored_watchers_are_awaited_if_their_names_do_not_fit_the_response(self):
        names = [f"{number}-{'x' * 40}" for number in range(16)]
        self.start_hanging_watchers(*names)
        status, err = self.change(*(f"--ignore={name}" for name in names))
        assert status == Exit.ERROR
        assert "has not reported that it works" in err

    def test_an_ignored_watcher_s_failure_still_rolls_back(self):
        ExecWatcher(self, 1, "shop.sh", fails_on=is_new)
        assert self.change("--ignore", "shop.sh")[0] == Exit.ERROR

    def hang_up_at_each_check(self):
        self.check = lambda _: signal.raise_signal(signal.SIGHUP) or 0

    def test_a_hangup_rolls_back(self):
        self.hang_up_at_each_check()
        with handling({signal.SIGHUP: lambda *_: None}):
            assert self.change()[0] == Exit.INTERRUPTED

    def test_under_nohup_a_hangup_changes_nothing(self):
        self.hang_up_at_each_check()
        with handling({signal.SIGHUP: signal.SIG_IGN}):
            assert self.change()[0] == Exit.DONE


@pytest.mark.slow
class RolloutTests(Histories, RampTestCase):
    def change(self, *options):
        stages = f"{self.cluster.hosts[1].name},100%"
        return self.run_checked("rollout", ".shop.rps=2", "--stages", stages, "--every", "8s", *options)

    def test_status_advises_no_undo_of_an_unrelated_write_for_a_failing_watcher(self):
        ExecWatcher(self, 0, "ads.sh", fails_on=lambda _: True)
        _, out, err = self.run_("status")
        assert "onevalue undo TAG" in out + err

    def test_a_stage_s_node_that_never_returns_rolls_back(self):
        self.after(3, self.power_off, 1)
        status, err = self.change()
        assert status == Exit.ERROR
        assert "does not respond" in err


@pytest.mark.slow
class RampTests(Histories, RampTestCase):
    def change(self, *options):
        return self.ramp("10%,100%", "--every", "8s", *options)

    def test_a_watcher_that_was_already_failing_is_not_judged(self):
        ExecWatcher(self, 1, "ads.sh", fails_on=lambda _: True)
        status, err = self.change()
        assert status == Exit.DONE
        assert f"already fail on {self.cluster.hosts[1].name} (ads.sh)," in err

    def test_after_a_node_has_ended_a_later_step_the_command_rolls_all_steps_back(self):
        ExecWatcher(self, 1, "shop.sh", fails_on=lambda value: value["shop"]["nav"]["enabled_for"]["percent"] == 100)
        status, err = self.change()
        assert status == Exit.ERROR
        assert f"{self.cluster.hosts[1].name} does not work with the new value" in err
        assert self.percents() == {0}

    def test_the_rollback_of_another_change_does_not_hide_a_crash(self):
        program = RespondingProgram(self.cluster.parts(1)).connect("api", "", Traits())
        self.after(0.5, self.start_rollout_of_another_key)
        self.after(3.5, self.send, 1, "DELETE", "/v1/rollout")
        self.after(3, program.exit)
        assert "has stopped with the new value" in self.change()[1]

    def start_rollout_of_another_key(self):
        stage = {"id": "r1", "on": [self.cluster.hosts[1].name], "next": {**DOCUMENT, "ads": 1}}
        self.send_json(1, "PUT", "/v1/rollout", stage)
