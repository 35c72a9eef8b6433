"""A commit lowers a flag that has a raise, which a node would remove unless the write names it."""

import pytest

from tests.support.cli.scheduled_files import PipelineTestCase
from tests.support.cli.scheduling import flag_with

STAGES = "--stages 34%,100% --every 1s --check true"


@pytest.mark.slow
class LoweringTests(PipelineTestCase):
    def setUp(self):
        super().setUp()
        self.sale = {self.nine: 100, self.ten: 0}
        self.commit(flag_with(10, self.sale))

    def test_the_raise_stays(self):
        for percent in (5, 0):
            self.commit(flag_with(percent, self.sale))
            assert self.flag() == flag_with(percent, self.sale)
        self.run_past(self.nine)
        assert self.percents() == {100}

    def test_it_stays_if_the_file_drops_the_percentage(self):
        unset = {"enabled": True, "enabled_for": {"users": ["ann"]}, "schedule": self.sale}
        self.commit(unset, "--prune")
        assert self.flag() == unset

    def test_it_stays_in_the_clusters_spelling(self):
        self.commit(flag_with(5, {self.nine.replace("+00:00", "Z"): "100%", self.ten: 0}))
        assert self.percents() == {5}
        assert self.flag()["schedule"].keys() == self.sale.keys()

    def test_it_stays_beside_a_null(self):
        self.commit(flag_with(5, self.sale), banner=None)
        assert self.flag() == flag_with(5, self.sale)
        assert self.flag("rps") == 1
        assert "banner" in self.states()[0].value["shop"]

    def test_it_stays_if_the_job_writes_only_its_kills(self):
        self.command("set .shop.rps=2")
        assert "wrote only the kill" in self.commit(flag_with(5, self.sale), status=3, rps=3)
        assert self.flag() == flag_with(5, self.sale)

    def test_it_stays_if_the_commit_makes_an_override_permanent(self):
        for options in ("", STAGES):
            self.setUp()
            self.command("flag .shop.nav 0% --for 1h")
            self.commit(flag_with(0, self.sale), options, rps=2)
            assert self.override_count() == 0
            assert self.flag() == flag_with(0, self.sale)

    def test_it_stays_if_the_lowering_goes_ahead_of_a_rollout(self):
        assert "ahead of the rollout" in self.commit(flag_with(5, self.sale), STAGES, rps=2)
        assert self.flag() == flag_with(5, self.sale)

    def test_it_stays_if_the_lowering_is_rolled_out(self):
        assert "a kill is rolled out in stages" in self.commit(flag_with(5, self.sale), STAGES, wallet=True)
        assert self.flag() == flag_with(5, self.sale)

    def test_a_rollout_without_a_base_is_refused(self):
        file = self.shop(flag_with(5, self.sale), "prod.json", wallet=True)
        assert "without --stages" in self.refused(f"apply {file} --overwrite .shop {STAGES}")

    def test_a_raise_that_was_removed_by_hand_stays_removed(self):
        for options in ("", STAGES):
            self.setUp()
            self.command(f"set .shop.nav.schedule.{self.nine}=null")
            self.commit(flag_with(5, self.sale), options, wallet=True)
            assert self.flag() == flag_with(5, {self.ten: 0})

    def test_a_removal_just_before_the_write_is_not_undone(self):
        def remove_once(request):
            if request.method == "PATCH":
                self.before_request = lambda _: None
                self.write_flag(0, {"schedule": {self.nine: None}})
                self.cluster.run_for(0.5)

        self.before_request = remove_once
        self.commit(flag_with(5, self.sale))
        assert self.flag() == flag_with(5, {self.ten: 0})

    def test_the_plan_removes_a_raise_by_hand_before_the_next_end(self):
        for options in ("", STAGES):
            self.setUp()
            early = self.time_in(15)
            next_sale = self.time_in(100)
            self.command(f"flag .shop.nav 50% --from {early}")
            self.command(f"flag .shop.nav 50% --from {next_sale}")
            assert f"- .shop.nav.schedule.{early}" in self.commit(flag_with(5, self.sale), options, wallet=True)
            assert self.flag() == flag_with(5, {**self.sale, next_sale: 50})

    def test_a_higher_percentage_keeps_a_raise_by_hand(self):
        early = self.time_in(15)
        self.command(f"flag .shop.nav 50% --from {early}")
        self.commit(flag_with(20, self.sale))
        assert self.flag() == flag_with(20, {**self.sale, early: 50})

    def test_a_raise_that_an_override_has_held_past_its_time_does_not_happen(self):
        self.command("flag .shop.nav 0% --for 1h")
        self.run_past(self.nine)
        self.commit(flag_with(0, self.sale))
        self.cluster.run_for(5)
        assert self.flag() == flag_with(0, {self.ten: 0})
