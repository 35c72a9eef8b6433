"""Each rule under "Harm" in docs/internals/judge.md, on both sides of its boundary."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.programs.judge.harm import Symptom
from tests.support.features.judged_runs import many, new, old, passes, repeated, symptom


class CrashLoopTests(SynchronousTestCase):
    def test_it_takes_three_failures_in_a_row(self):
        runs = repeated(new, "a", [2, 4], 1)
        assert symptom([old("b"), *runs], 6) is None
        assert symptom([old("b"), new("a", ended_s=1), *runs], 6) is Symptom.LOOP

    def test_workers_that_fail_together_count_once(self):
        assert symptom(8 * [new("a", ended_s=1), new("a", 2, 3)], 4) is None

    def test_restarted_programs_must_fail_over_four_times_as_often_as_usual(self):
        past = repeated(old, "a", range(-950, -50, 100), 100)  # one failure in 100 s
        for life_s, expected in ((12, Symptom.LOOP), (13, None)):
            runs = [*past, new("a", -50, 0.1), *repeated(new, "a", [1, 15], life_s)]
            assert symptom(runs, 29) is expected


class EntryPointTests(SynchronousTestCase):
    def setUp(self):
        past = repeated(old, "a", range(-910, -10, 30), 30, entry_point="celery")
        recent = repeated(new, "a", [-10, 20], 30, entry_point="celery")
        self.workers = 2 * [*past, *recent, new("a", 50, entry_point="celery")]

    def test_recycled_workers_pass_beside_a_steady_server(self):
        assert passes([*self.workers, new("a")], 60)

    def test_they_do_not_excuse_its_crash_loop(self):
        server = [new("a", ended_s=15), *repeated(new, "a", [16, 32], 15), new("a", 48)]
        assert symptom([*self.workers, *server], 60) is Symptom.LOOP

    def test_its_first_crash_prolongs_the_stage(self):
        assert not passes([*self.workers, new("a", ended_s=40), new("a", 41)], 60)


class AutoscalingTests(SynchronousTestCase):
    def test_a_fifth_replica_that_comes_and_goes_does_not_hold_the_stage(self):
        assert passes([*many(new, "web", 4), *repeated(new, "extra", [5, 25, 45], 10)], 60)

    def test_it_may_have_come_in_the_15_minutes_before_the_change(self):
        runs = [*many(new, "web", 2), *repeated(new, "extra", [25, 45], 10)]
        assert symptom([*runs, new("extra", -899, 15)], 60) is None
        assert symptom([*runs, new("extra", -900, 15)], 60) is Symptom.LOOP

    def test_half_of_the_replicas_at_the_start_are_not_extra(self):
        assert symptom([new("web"), new("extra", -60, 15), *repeated(new, "extra", [25, 45], 10)], 60) is Symptom.LOOP

    def test_one_that_ends_within_10_s_has_crashed(self):
        assert symptom([*many(new, "web", 4), *repeated(new, "extra", [5, 25, 45], 9.9)], 60) is Symptom.LOOP

    def test_one_that_restarts_within_3_s_has_crashed(self):
        for gap_s, expected in ((2.9, Symptom.LOOP), (3.1, None)):
            runs = [*many(new, "web", 4), *repeated(new, "extra", [5, 25, 45], 20 - gap_s), new("extra", 65)]
            assert symptom(runs, 70) is expected

    def test_one_that_freezes_has_failed(self):
        runs = [*many(new, "web", 4), *repeated(new, "extra", [5, 25, 45], 12, is_frozen=True)]
        assert symptom(runs, 70) is Symptom.LOOP

    def test_the_replacement_of_a_lost_replica_is_not_extra(self):
        runs = [*many(new, "web", 3), new("lost", ended_s=4), *repeated(new, "next", [5, 25], 10)]
        assert symptom(runs, 40) is Symptom.LOOP

    def test_replicas_with_the_old_value_excuse_nothing(self):
        assert symptom([*many(old, "web", 4), *repeated(new, "extra", [5, 25, 45], 10)], 60) is Symptom.LOOP


class FreezeTests(SynchronousTestCase):
    def test_it_takes_a_fifth_of_the_canaries(self):
        frozen = new("a", ended_s=10, is_frozen=True)
        assert symptom([frozen, *many(new, "web", 4)], 20) is Symptom.FREEZE
        assert symptom([frozen, *many(new, "web", 5)], 20) is None

    def test_a_freeze_after_10_s_may_be_a_power_loss(self):
        assert symptom([new("a", ended_s=10.1, is_frozen=True), *many(new, "web", 4)], 21) is None


class SuddenExitTests(SynchronousTestCase):
    def test_it_takes_a_fifth_of_the_canaries(self):
        assert symptom([new("a", ended_s=3), *many(new, "web", 4)], 70) is Symptom.LOSS
        assert symptom([new("a", ended_s=3), *many(new, "web", 5)], 70) is None

    def test_an_exit_after_3_s_is_not_sudden(self):
        assert symptom([new("a", ended_s=3.1), *many(new, "web", 4)], 70) is None

    def test_replicas_that_start_together_are_never_taken_for_a_deployment(self):
        for tenths in range(-700, -500):
            began_s = tenths / 10
            runs = [old("b", began_s), new("a", began_s + 2, ended_s=1)]
            assert symptom(runs, 70) is Symptom.LOSS, began_s

    def test_a_replica_that_was_added_just_before_the_stage_may_be_removed(self):
        assert symptom([old("b", -63.1), new("a", -59, ended_s=1)], 70) is None

    def test_so_may_one_of_an_application_that_started_just_over_the_patience_ago(self):
        assert symptom([old("b", -61), new("a", -10, ended_s=1)], 70) is None

    def test_the_patience_is_the_stage_but_at_most_60_s(self):
        runs = [new("a", ended_s=1), *many(new, "web", 4)]
        for every_s, due_s in ((20, 24), (600, 64)):
            assert symptom(runs, due_s - 0.1, every_s=every_s) is None
            assert symptom(runs, due_s, every_s=every_s) is Symptom.LOSS

    def test_an_application_that_was_restarting_at_the_start_is_compared_with_its_former_size(self):
        for stopped_s in (-2, -4, -30):
            stopped = [old(name, ended_s=stopped_s) for name in "abc"]
            runs = [*stopped, new("a", 2, 3), old("b", 2), old("c", 2)]
            assert symptom(runs, 70) is Symptom.LOSS

    def test_a_new_replica_makes_up_for_it(self):
        assert symptom([new("a", ended_s=1), new("b", 50), *many(new, "web", 4)], 70) is None


class UnevenLossTests(SynchronousTestCase):
    def test_a_loss_with_a_chance_below_1_in_10_000_is_harm_at_once(self):
        lost = many(new, "lost", 2, ended_s=20)
        assert symptom([*lost, *many(old, "web", 140)], 24) is Symptom.LOSS  # 1 in 10,011
        assert symptom([*lost, *many(old, "web", 139)], 24) is None  # 1 in 9,870

    def test_a_lasting_loss_must_exceed_60_points(self):
        assert symptom([*many(new, "lost", 5, ended_s=20), *many(new, "web", 3)], 83) is Symptom.LOSS
        assert symptom([*many(new, "lost", 3, ended_s=20), *many(new, "web", 2)], 83) is None

    def test_it_must_last_for_the_patience(self):
        assert symptom(many(new, "lost", 2, ended_s=20), 82.9) is None

    def test_the_losses_of_the_others_are_subtracted(self):
        runs = [*many(new, "lost", 2, ended_s=20), old("a", ended_s=20), old("b")]
        assert symptom(runs, 83) is None
        assert symptom([*runs, old("c")], 83) is Symptom.LOSS

    def test_one_canary_is_enough_only_if_it_exited_among_two_replicas_without_a_check(self):
        runs = [new("a", ended_s=20), old("b")]
        assert symptom(runs, 83) is Symptom.LOSS
        assert symptom(runs, 83, has_checks=True) is None
        assert symptom([*runs, old("c")], 83) is None
        assert symptom([new("a", ended_s=20, is_frozen=True), old("b")], 83) is None

    def test_a_replica_is_lost_with_one_worker_unless_its_workers_come_and_go(self):
        runs = [new("a"), new("a", ended_s=20)]
        assert symptom(runs, 83) is Symptom.LOSS
        assert symptom([*runs, old("a", ended_s=-899)], 83) is None
        assert symptom([*runs, old("a", ended_s=-900)], 83) is Symptom.LOSS
