"""Each rule under "Proof" in docs/internals/judge.md, on both sides of its boundary."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.programs.judge.canaries import more_canaries
from onevalue.programs.judge.proof import Doubt
from tests.support.features.judged_runs import judged, many, new, old, passes, repeated


class ProofTests(SynchronousTestCase):
    def test_a_canary_must_respond_until_the_stage_is_due(self):
        assert passes([new("a", responded_s=60)], 61)
        assert judged([new("a", responded_s=59.9)], 61).doubt is Doubt.DUE

    def test_more_than_half_of_the_canaries_must_have_run_for_the_stage(self):
        late = many(new, "late", 2, changed_s=0.1)
        assert judged([*late, *many(new, "web", 2)], 60).doubt is Doubt.UNTRIED
        assert passes([*late, *many(new, "web", 3)], 60)

    def test_the_canaries_of_earlier_stages_count(self):
        assert passes([*many(new, "web", 2), new("late", changed_s=110)], 120, began_s=60, number=2)

    def test_fewer_than_a_fifth_may_be_silent(self):
        silent = new("a", responded_s=55, is_silent=True)
        assert judged([silent, *many(new, "web", 4)], 60).doubt is Doubt.SILENT
        assert passes([silent, *many(new, "web", 5)], 60)

    def test_recycled_workers_need_half_of_their_usual_life(self):
        past = repeated(old, "a", range(-910, 50, 30), 30)
        assert judged([*past, new("a", 50)], 64.9).doubt is Doubt.UNTRIED
        assert passes([*past, new("a", 50)], 65.1)

    def test_a_lost_canary_is_awaited_for_the_patience(self):
        runs = [new("a", ended_s=20), *many(new, "web", 4)]
        assert judged(runs, 82.9).doubt is Doubt.AWAITED
        assert passes(runs, 83)

    def test_fewer_than_half_may_exit_at_once_and_restart_without_the_change(self):
        runs = [new("a", ended_s=3), old("a", 4), new("b")]
        assert judged(runs, 70, share=0).doubt is Doubt.ESCAPED
        assert passes([*runs, new("c")], 70, share=0)

    def test_a_later_restart_without_the_change_is_taken_for_a_deployment(self):
        assert passes([new("a", ended_s=3.1), old("a", 4), new("b")], 70, share=0)

    def test_a_program_that_joins_the_stage_makes_up_for_such_a_restart(self):
        assert passes([new("a", ended_s=3), old("a", 4), new("b"), new("c", 5)], 70, share=0)

    def test_workers_that_are_often_recycled_may_restart_without_the_change(self):
        past = repeated(old, "a", range(-900, -4, 4), 4)
        assert passes([*past, new("a", -2, 2), old("a", 2), new("b")], 70, share=0)

    def test_a_new_replica_ends_the_wait(self):
        assert passes([new("a", ended_s=20), new("b", 70), *many(new, "web", 4)], 81)

    def test_another_replica_becomes_a_canary_after_the_wait(self):
        runs = [new("a", ended_s=20), old("b"), old("c")]
        for now, expected in ((82.9, []), (83, ["b"])):
            assert more_canaries(judged(runs, now, share=0.1).history, ["b"], "seed") == expected

    def test_a_crashed_canary_keeps_its_place_in_an_application_that_has_just_grown(self):
        runs = [new("a", ended_s=1), old("b"), old("added", -30)]
        for now, expected in ((1.5, []), (63.9, []), (64, ["b"])):
            assert more_canaries(judged(runs, now, share=0.1).history, ["b"], "seed") == expected

    def test_a_sudden_exit_is_awaited_until_a_late_shortage_can_be_judged(self):
        runs = [new("a", ended_s=1), old("b"), old("c", ended_s=30), old("successor of c", 2)]
        for now in (31, 64, 92.9):
            assert more_canaries(judged(runs, now, share=0.1).history, ["b"], "seed") == []
        assert judged(runs, 92.9, share=0.1).doubt is Doubt.AWAITED
        assert judged(runs, 93, share=0.1).harm

    def test_that_wait_ends_if_too_few_canaries_have_exited_for_harm(self):
        runs = [new("a", ended_s=1), *many(new, "web", 9), old("c", ended_s=30), old("successor of c", 2)]
        assert not passes(runs, 92.9)
        assert passes(runs, 93)

    def test_one_that_vanished_with_its_node_is_awaited_until_it_returns(self):
        runs = [new("a", ended_s=20, has_failed=False), *many(new, "web", 4)]
        assert judged(runs, 500).doubt is Doubt.AWAITED
        assert passes([*runs, new("a", 499)], 500)

    def test_canaries_may_fail_twice_as_often_as_usual(self):
        for past_count, expected in ((7, Doubt.FAILING), (8, None)):  # 7.5 in 15 minutes are half of 1 in 60 s
            past = many(old, "gone", past_count, ended_s=-500)
            runs = [*past, new("a", ended_s=30), new("a", 30), *many(new, "web", 2)]
            assert judged(runs, 60).doubt is expected

    def test_after_a_failure_in_the_second_stage_they_must_run_twice_as_long(self):
        runs = [new("a", ended_s=70), new("a", 71)]
        assert not passes(runs, 190.9, began_s=60, number=2)
        assert passes(runs, 191, began_s=60, number=2)

    def test_an_exit_after_that_long_does_not_count(self):
        assert not passes([new("a", ended_s=120), new("a", 121)], 125, began_s=60, number=2)
        assert passes([new("a", ended_s=120.1), new("a", 121)], 125, began_s=60, number=2)
