"""The warning of a crash loop after a plain write."""

import itertools
from dataclasses import dataclass

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.programs import recent_writes
from onevalue.programs.registry import Programs
from onevalue.programs.streams.records import Ending, Traits
from tests.support.features.rollout_node import NEXT, RolloutTestCase
from tests.support.simulation.program_cluster import ProgramCluster


@dataclass(eq=False)
class Program:
    programs: Programs

    def respond(self):
        self.programs.confirm(self, self.programs.version)

    def end(self, ending=Ending.CLOSED):
        self.programs.disconnect(self, ending)


class ProgramsTestCase(RolloutTestCase):
    def start(self, name="api", **keywords):
        programs = self.node.context.programs
        program = Program(programs)
        programs.connect(
            program,
            name,
            "10.0.0.1",
            probe=program.respond,
            process=keywords.pop("process", ""),
            traits=Traits(**keywords),
        )
        program.respond()
        return program

    def wait(self, duration_s):
        self.node.clock.pump(itertools.repeat(1, duration_s))

    def crash(self, program, times, ending=Ending.CLOSED, **keywords):
        """End a program and its replacements, one a second. Return the last replacement."""
        for _ in range(times):
            self.node.clock.advance(0.5)
            program.end(ending)
            self.node.clock.advance(0.5)
            program = self.start(**keywords)
        return program

    def stage(self, *hosts, rollout_id="r1"):
        self.wait(1)
        assert self.send("PUT", "/v1/rollout", {"id": rollout_id, "on": hosts or ["n1"], "next": NEXT}).status == 200
        self.node.clock.advance(0)

    def rollback(self):
        """Return the reason for the rollback, or None while the rollout runs."""
        self.wait(2)
        current = self.node.store.current
        return None if current.stage else current.message


@pytest.mark.slow
class PlainWriteTests(ProgramsTestCase):
    def write(self, **keys):
        return self.send("PATCH", "/v1/value?author=ann", keys).json["tag"]

    def warnings(self):
        self.wait(1)
        return [warning.text for warning in self.node.context.health.advisories()]

    def problems(self):
        return [problem["text"] for problem in self.node.get("/v1/status").json["health"]["troubles"]]

    def test_the_write_before_a_crash_loop_is_named_and_stays(self):
        program = self.start()
        self.write(search=0)
        self.wait(30)
        tag = self.write(release="bad")
        for number in range(1, 6):
            program = self.crash(program, 1)
            self.write(search=number)
        evidence = ".release by ann, 0.5 s before the first exit"
        assert self.warnings() == [f"program api on 10.0.0.1 has restarted 5 times since write {tag} ({evidence})"]
        assert self.value["release"] == "bad"

    def remedy_after(self, old, new, **more):
        self.write(checkout=old)
        program = self.start()
        self.wait(30)
        self.write(checkout=new, **more)
        self.crash(program, 6)
        self.wait(1)
        [warning] = self.node.context.health.advisories()
        return warning.remedy

    def test_undo_is_suggested_for_a_switch_that_was_turned_on(self):
        assert "undo" in self.remedy_after(old=False, new=True)

    def test_undo_is_not_suggested_for_a_kill_switch_among_other_changes(self):
        assert "undo" not in self.remedy_after(old=True, new=False, banner="sorry")

    def test_undo_is_not_suggested_for_a_flag_that_was_turned_off(self):
        assert "undo" not in self.remedy_after({"enabled": True, "enabled_for": {"percent": 5}}, {"enabled": False})

    def test_undo_is_not_suggested_for_a_flagd_flag_that_was_turned_off(self):
        flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
        assert "undo" not in self.remedy_after(flag, {"defaultVariant": "off"})

    def test_a_fatal_write_fails_the_check_and_stays_a_warning(self):
        self.remedy_after(1, 2)
        [warning] = self.warnings()
        assert self.problems() == [warning]

    def test_a_kill_switch_fails_no_check(self):
        self.remedy_after(old=True, new=False, banner="sorry")
        assert not self.problems()

    def change_audience(self, patch):
        self.remedy_after({"enabled": True, "enabled_for": {"percent": 5}}, patch)

    def test_a_lower_percentage_fails_no_check(self):
        self.change_audience({"enabled_for": {"percent": 0}})
        assert not self.problems()

    def test_an_exclusion_fails_no_check(self):
        self.change_audience({"disabled_for": {"users": {"acme": True}}})
        assert not self.problems()

    def test_a_smaller_segment_fails_no_check(self):
        self.remedy_after({"segments": {"beta": {"users": ["acme"]}}}, {"segments": {"beta": {"users": []}}})
        assert not self.problems()

    def test_a_higher_percentage_fails_the_check(self):
        self.change_audience({"enabled_for": {"percent": 50}})
        assert self.problems()

    def test_a_flag_that_is_too_large_to_compare_fails_no_check(self):
        self.patch(recent_writes, "FLAGS_CHECKED_SIZE_MAX", 10)
        self.change_audience({"enabled_for": {"percent": 50}})
        assert not self.problems()

    def test_the_check_passes_as_soon_as_all_keys_are_reverted(self):
        self.remedy_after(1, 2, banner="new")
        self.write(banner=None, search=1)
        assert self.problems()
        self.write(checkout=1)
        assert not self.problems()
        [warning] = self.node.context.health.advisories()
        assert "undo" not in warning.remedy

    def test_the_check_fails_again_if_the_fatal_value_returns(self):
        self.remedy_after(1, 2)
        self.write(checkout=1)
        self.write(checkout=2)
        assert self.problems()

    def test_a_write_that_was_reverted_before_the_loop_was_found_fails_no_check(self):
        old = self.value["release"]
        program = self.crash_after_a_write(2)
        self.write(release=old)
        self.crash(program, 4)
        assert self.warnings()
        assert not self.problems()

    def test_a_crash_loop_counts_only_in_its_own_metric(self):
        self.remedy_after(1, 2)
        metrics = self.node.get("/metrics").body
        assert b'onevalue_troubles{where="here"} 0.0' in metrics
        assert b"onevalue_crash_loops 1.0" in metrics

    def test_undo_is_not_suggested_for_a_write_long_before_the_first_exit(self):
        program = self.start()
        self.wait(30)
        self.write(search=1)
        self.wait(40)
        self.crash(program, 6)
        self.wait(1)
        [warning] = self.node.context.health.advisories()
        assert "undo" not in warning.remedy
        assert not self.problems()

    def write_during_a_crashing_rollout(self):
        """Return the tag of another team's write, and the program that runs after the rollback."""
        program = self.start()
        self.wait(30)
        self.stage()
        tag = self.write(search=1)
        program = self.crash(program, 4)
        assert self.rollback()
        return tag, program

    def test_a_write_during_a_rollout_is_not_blamed_if_the_rollback_ends_the_loop(self):
        self.write_during_a_crashing_rollout()
        assert self.warnings() == []

    def test_it_is_named_if_the_loop_goes_on_after_the_rollback(self):
        tag, program = self.write_during_a_crashing_rollout()
        self.crash(program, 5)
        assert f"9 times since write {tag}" in self.warnings()[0]

    def test_it_is_named_if_the_program_stays_down_after_the_rollback(self):
        tag, program = self.write_during_a_crashing_rollout()
        program.end()
        assert f"5 times since write {tag}" in self.warnings()[0]

    def test_a_program_that_had_only_just_started_is_only_a_warning(self):
        program = self.start()
        tag = self.write(release="bad")
        self.crash(program, 5)
        assert tag in self.warnings()[0]
        assert not self.problems()

    def test_writes_outside_a_selector_are_not_blamed(self):
        program = self.start(selector="release")
        self.wait(30)
        tag = self.write(release="bad")
        self.write(search=1)
        self.crash(program, 5, selector="release")
        assert tag in self.warnings()[0]

    def test_the_warning_lasts_until_a_replacement_stays_up(self):
        program = self.start()
        self.wait(30)
        self.write(release="bad")
        self.crash(program, 5).end()
        self.wait(300)
        assert self.warnings()
        self.start()
        self.wait(10)
        assert not self.warnings()

    def test_a_loop_that_began_before_the_write_is_not_blamed_on_it(self):
        program = self.crash(self.start(), 10)
        self.write(search=1)
        self.crash(program, 30)
        assert not self.warnings()

    def test_a_loop_in_a_stage_is_not_blamed_on_an_earlier_write(self):
        program = self.start()
        self.wait(30)
        self.write(search=1)
        self.stage()
        self.crash(program, 6)
        assert not self.warnings()

    def crash_after_a_write(self, times, ending=Ending.CLOSED, **keywords):
        program = self.start(**keywords)
        self.wait(30)
        self.write(release="bad")
        return self.crash(program, times, ending, **keywords)

    def test_three_restarts_are_no_loop(self):
        self.crash_after_a_write(3)
        assert not self.warnings()

    def test_streams_that_the_node_ended_are_no_loop(self):
        self.crash_after_a_write(9, Ending.ENDED)
        assert not self.warnings()

    def test_a_process_that_reconnects_is_no_loop(self):
        self.crash_after_a_write(9, process="p1")
        assert not self.warnings()

    def test_a_program_that_stays_down_is_no_loop(self):
        self.crash_after_a_write(0).end()
        self.wait(120)
        assert not self.warnings()

    def run_job(self, lives_s, period_s, first_write):
        for number, life_s in enumerate(lives_s):
            job = self.start("job")
            self.wait(1)
            if number >= first_write:
                self.write(search=number)
            self.wait(life_s - 1)
            job.end()
            assert not self.warnings()
            self.wait(period_s - life_s - 1)

    def test_a_new_cron_job_is_no_loop(self):
        self.run_job([20, 2, 2, 2, 2, 2], period_s=60, first_write=0)

    def test_a_frequent_job_with_one_slow_run_is_no_loop(self):
        self.run_job([2, 2, 2, 2, 12, *[2] * 12], period_s=20, first_write=3)

    def test_recycled_workers_are_no_loop(self):
        workers = [self.start() for _ in range(4)]
        for number in range(40):
            self.write(search=number)
            self.wait(4)
            workers.append(self.crash(workers.pop(0), 1))
            assert not self.warnings()

    def pool_after_a_burst(self):
        """Like Celery with --max-tasks-per-child: a parent stays, and its worker is replaced after each task."""
        self.start()
        worker = self.start()
        self.wait(20)
        return self.crash(worker, 5)

    def test_workers_that_are_recycled_in_bursts_are_no_loop(self):
        worker = self.pool_after_a_burst()
        self.wait(30)
        self.write(search=1)
        self.wait(5)
        self.crash(worker, 20)
        assert not self.warnings()

    def test_workers_that_are_recycled_during_the_write_are_no_loop(self):
        worker = self.pool_after_a_burst()
        self.wait(6)
        self.write(search=1)
        self.crash(worker, 20)
        assert not self.warnings()

    def test_a_stable_worker_that_exits_at_the_write_is_not_excused_by_an_earlier_burst(self):
        worker = self.pool_after_a_burst()
        self.wait(30)
        tag = self.write(release="bad")
        self.crash(worker, 20)
        assert tag in self.warnings()[0]

    def test_recycled_workers_whose_lives_a_write_shortens_are_a_loop(self):
        self.start()
        worker = self.start()
        for _ in range(5):
            self.wait(15)
            worker = self.crash(worker, 1)
        self.wait(10)
        tag = self.write(release="bad")
        self.crash(worker, 20)
        assert tag in self.warnings()[0]

    def test_recycled_workers_do_not_excuse_the_crashes_of_a_server(self):
        server = self.start(entry_point="gunicorn")
        self.start(entry_point="celery")
        worker = self.crash(self.start(entry_point="celery"), 5, entry_point="celery")
        self.wait(10)
        tag = self.write(release="bad")
        for _ in range(6):
            server = self.crash(server, 1, entry_point="gunicorn")
            worker = self.crash(worker, 1, entry_point="celery")
        assert tag in self.warnings()[0]

    def test_a_dismissal_covers_further_reruns_but_not_the_next_loop(self):
        program = self.crash_after_a_write(5)
        self.node.membership.query = self.node.membership.query_itself
        assert self.send("POST", "/v1/dismiss", {"program": "api"}).json["cleared"] == ["n1"]
        program = self.crash(program, 5)
        assert not self.warnings()
        self.wait(60)
        tag = self.write(release="worse")
        self.crash(program, 5)
        assert tag in self.warnings()[0]


@pytest.mark.slow
class ClusterTests(SynchronousTestCase):
    def check_each_member_reports_once(self, members):
        cluster = ProgramCluster()
        cluster.start_all()
        program = cluster.connect(0)
        cluster.run_for(30)
        cluster.write(0, "bad")
        for member in members:
            cluster.exit(program)
            cluster.run_for(0.5)
            program = cluster.connect(member)
            cluster.run_for(0.5)
        cluster.run_for(2)
        for member in range(3):
            status = cluster.status(member)
            [warning] = status["warnings"]
            assert f"4 times since write {cluster.parts(0).store.current.tag}" in warning
            [problem] = status["problems"]
            assert cluster.parts(0).store.current.tag in problem

    def test_a_loop_that_a_balancer_spreads_over_members_is_found(self):
        self.check_each_member_reports_once([1, 2, 0, 1])

    def test_a_loop_at_one_member_is_reported_to_the_others(self):
        self.check_each_member_reports_once([0, 0, 0, 0])
