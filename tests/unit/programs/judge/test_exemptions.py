"""Each exemption from the judge (docs/internals/judge.md), on both sides of its boundary."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.programs.judge.canaries import more_canaries
from onevalue.programs.judge.exemptions import Exemption
from onevalue.programs.judge.harm import Symptom
from onevalue.programs.judge.proof import Doubt
from tests.support.features.judged_runs import judged, many, new, old, passes, repeated, symptom


class JobTests(SynchronousTestCase):
    def test_it_takes_three_lives(self):
        runs = [old("a", -70, -50), new("a", -10)]
        assert judged(runs, 1).exemption is None
        assert judged([old("a", -130, -110), *runs], 1).exemption is Exemption.JOB

    def test_they_must_be_in_the_last_15_minutes(self):
        for ended_s, expected in ((-899, Exemption.JOB), (-900, None)):
            assert judged([old("a", -920, ended_s), old("a", -70, -50), new("a", -10)], 1).exemption is expected

    def test_a_job_runs_for_less_than_90_percent_of_the_time(self):
        for life_s, expected in ((34, Exemption.JOB), (36, None)):
            assert judged([*repeated(old, "a", [-100, -60], life_s), new("a", -20)], 1).exemption is expected

    def test_a_life_of_over_twice_the_others_is_a_service(self):
        for age_s, expected in ((40, Exemption.JOB), (41, None)):
            assert judged([*repeated(old, "a", [-300, -200], 20), new("a", -age_s)], 1).exemption is expected

    def test_a_service_that_stays_up_after_a_crash_loop_is_no_job(self):
        runs = [*repeated(old, "a", [-30, -20, -10], 1), old("a", 5)]
        assert judged(runs, 24.9).exemption is Exemption.JOB
        assert judged(runs, 25).exemption is None


class FinishedJobTests(SynchronousTestCase):
    def exemption(self, *runs):
        return judged(runs, 90, has_checks=True).exemption

    def test_a_lone_program_is_excused_only_with_a_check(self):
        assert self.exemption(new("a", -100, 20)) is Exemption.FINISHED
        assert symptom([new("a", -100, 20)], 90) is Symptom.LOSS

    def test_it_must_be_less_than_15_minutes_old(self):
        assert self.exemption(new("a", -899, 20)) is Exemption.FINISHED
        assert self.exemption(new("a", -900, 20)) is None

    def test_it_must_outlive_the_change_by_3_s(self):
        assert self.exemption(new("a", -100, 3.1)) is Exemption.FINISHED
        assert self.exemption(new("a", -100, 3)) is None

    def test_it_must_be_alone(self):
        assert self.exemption(new("a", -100, 20), new("b", -100, 20)) is None

    def test_it_must_stay_down_for_the_patience(self):
        assert self.exemption(new("a", -100, 30)) is Exemption.FINISHED
        assert self.exemption(new("a", -100, 30.1)) is None
        assert self.exemption(new("a", -100, 20), new("a", 70)) is None


class AlreadyCrashingTests(SynchronousTestCase):
    def test_a_service_that_was_stopped_just_after_its_start_is_judged(self):
        for life_s in (1, 5):
            runs = [old("a", -2 - life_s, -2), *repeated(new, "a", [2, 3, 4], 0.1)]
            assert symptom(runs, 5) is Symptom.LOOP
            assert symptom([old("a", ended_s=-8), *runs], 5) is Symptom.LOOP

    def test_it_is_left_out_once_it_crashes_again_with_the_old_value(self):
        assert judged([old("a", -7, -2), old("a", 2, 3), new("a", 4)], 5).exemption is Exemption.CRASHING

    def test_a_crash_comes_within_10_s_of_the_start(self):
        for life_s, expected in ((9.9, {"a"}), (10, set())):
            assert judged([new("b"), *repeated(old, "a", [-40, -20], life_s)], 1).crashing == expected

    def test_workers_that_crash_together_count_once(self):
        assert not judged([new("b"), old("a", -7, -2), old("a", -6, -1)], 1).crashing

    def test_crashes_that_begin_during_the_rollout_excuse_nothing(self):
        assert not judged([new("b"), *repeated(old, "a", [2, 4], 1)], 6).crashing

    def test_pods_may_crash_under_new_names(self):
        runs = [new("web"), old("a", -9, -8), old("b", -4, -3), new("c", 1, 2)]
        assert judged(runs, 3).crashing == {"a", "b", "c"}

    def test_a_replica_has_recovered_if_it_had_run_twice_as_long_at_the_start(self):
        for age_s, expected in ((4, {"a"}), (4.1, set())):
            assert judged([new("b"), *repeated(old, "a", [-20, -10], 2), old("a", -age_s)], 1).crashing == expected

    def test_it_is_judged_again_once_it_stays_up_for_20_s(self):
        runs = [new("b"), *repeated(old, "a", [-20, -10], 2), old("a", 5)]
        assert judged(runs, 24.9).crashing == {"a"}
        assert not judged(runs, 25).crashing

    def test_so_is_a_pod_that_has_replaced_all_the_crashing_ones(self):
        runs = [old("a", -2, 1), old("b", 2, 4), old("c", 5)]
        assert judged(runs, 24.9).exemption is Exemption.CRASHING
        verdict = judged(runs, 25, share=0.1)
        assert verdict.exemption is None
        assert more_canaries(verdict.history, ["c"], "seed") == ["c"]

    def test_after_one_crash_it_keeps_the_old_value_until_then(self):
        runs = [old("a", -7, -2), old("a", 5)]
        for now, expected in ((24.9, []), (25, ["a"])):
            assert more_canaries(judged(runs, now, share=0.1).history, ["a"], "seed") == expected

    def test_the_stage_waits_for_that(self):
        assert judged([old("a", -7, -2), old("a", 5)], 10, share=0.1, every_s=6).doubt is Doubt.UNSTEADY


class AbsenceTests(SynchronousTestCase):
    def test_an_application_that_stopped_in_the_last_minute_is_judged_when_it_returns(self):
        assert judged([old("a", ended_s=-59)], 1).exemption is Exemption.ABSENT
        assert judged([old("a", ended_s=-59), new("a", 5)], 6).exemption is None
        assert judged([old("a", ended_s=-60), new("a", 5)], 6).exemption is Exemption.ABSENT

    def test_a_script_that_ran_for_under_3_s_is_not(self):
        for life_s, expected in ((2.9, Exemption.ABSENT), (3, None)):
            assert judged([old("a", -9, -9 + life_s), new("a", 5)], 6).exemption is expected

    def test_one_that_ran_earlier_is_judged_once_it_stays_up(self):
        runs = [old("a", -3, -2), old("a", 5)]
        assert judged(runs, 24.9).exemption is Exemption.ABSENT
        assert judged(runs, 25).exemption is None

    def test_one_that_ran_earlier_is_judged_if_it_is_restarted_within_3_s(self):
        for gap_s, expected in ((2.9, Symptom.LOOP), (3.1, None)):
            assert symptom([old("a", ended_s=-500), *repeated(new, "a", [4, 8, 12], 4 - gap_s)], 14) is expected

    def test_a_new_script_in_a_loop_is_not_judged(self):
        assert judged(repeated(new, "a", [2, 3, 4], 0.5), 5).exemption is Exemption.ABSENT

    def test_a_new_application_is_judged_if_two_programs_fail_as_they_get_the_value(self):
        for count, expected in ((1, Exemption.ABSENT), (2, None)):
            assert judged(many(new, "web", count, began_s=5, changed_s=20, ended_s=23), 24).exemption is expected


def probes(replica, offset_s=0):
    before = repeated(old, replica, range(offset_s - 900, 0, 10), 2, entry_point="probe.py")
    return before + repeated(new, replica, range(offset_s, 60, 10), 2, entry_point="probe.py")


class EntryPointTests(SynchronousTestCase):
    def test_migrations_after_a_reload_do_not_excuse_the_server(self):
        migrations = repeated(old, "a", [-16, -8], 7, entry_point="manage.py:migrate")
        server = [old("a", ended_s=-9), new("a", -9, 0.1), *repeated(new, "a", [1, 2], 0.1)]
        assert symptom([*migrations, *server], 3) is Symptom.LOOP

    def test_the_exits_of_a_probe_are_not_usual_for_the_server(self):
        runs = [*probes("a", 5), new("a", ended_s=20), *repeated(new, "a", [21, 42], 20)]
        assert symptom(runs, 63) is Symptom.LOOP

    def test_probes_are_recognized_even_if_one_is_always_running(self):
        runs = many(new, "web", 10)
        for number in range(10):
            runs += probes(f"web-{number}", number)
        assert judged(runs, 62).scripts == {"probe.py": Exemption.JOB}

    def test_scripts_that_start_during_the_rollout_are_no_crash_loop(self):
        assert passes([new("a"), *repeated(new, "a", [10, 20, 30], 1, entry_point="python")], 60)

    def test_a_second_service_with_the_same_name_is_judged(self):
        assert symptom([new("a"), new("a", -5, 1, entry_point="celery:worker")], 70) is Symptom.LOSS

    def test_a_deployment_may_change_the_entry_point(self):
        assert passes([new("a", ended_s=20), new("a", 21, entry_point="uvicorn")], 90)

    def test_programs_without_one_may_be_any_of_the_others(self):
        assert symptom([new("a", ended_s=1, entry_point=""), *repeated(new, "a", [2, 4], 1)], 6) is Symptom.LOOP

    def test_an_application_of_only_scripts_is_a_job(self):
        reports = repeated(old, "a", [-180, -120, -60], 1, entry_point="python")
        assert judged([*probes("a", 5), *reports], 60).exemption is Exemption.JOB
