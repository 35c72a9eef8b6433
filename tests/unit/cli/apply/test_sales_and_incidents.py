"""Sales from git, during and after an incident. No job here has `--overwrite`."""

import pytest

from tests.support.cli.scheduled_files import PipelineTestCase
from tests.support.cli.scheduling import flag_with


@pytest.mark.slow
class IncidentTests(PipelineTestCase):
    def setUp(self):
        super().setUp()
        self.first = {self.nine: 100, self.ten: 0}
        self.second = {self.time_in(60): 100, self.time_in(70): 0}
        self.third = {self.time_in(80): 50, self.time_in(90): 0}

    def on_call(self, *changes):
        for change in changes:
            self.command(f"flag .shop.nav {change} -m INC-412", author="bob")

    def check_sales_happen(self, *sales):
        for sale in sales:
            for moment, percent in sale.items():
                self.run_past(moment)
                assert "Nothing to write" in self.commit(self.applied)
                assert self.percents() == {percent}

    def test_a_sale_is_booked_during_a_kill(self):
        for kill in ("off", "off --for 1h"):
            self.setUp()
            self.on_call(kill)
            sales = flag_with(0, self.first | self.second)
            assert self.commit(sales).count("stays off") == 1
            assert self.flag() == {**sales, "enabled": False}
            assert "stays off" not in self.commit(sales)
            self.on_call("on")
            self.check_sales_happen(self.first, self.second)

    def test_a_first_sale_follows_a_resolved_incident(self):
        for incident in (["off", "on"], ["off --for 1s"], ["0%"], ["5%", "0%"]):
            self.setUp()
            self.on_call(*incident)
            self.cluster.run_for(3)
            printed = self.commit(flag_with(0, self.first))
            assert "bob" not in printed
            assert "stays off" not in printed
            self.check_sales_happen(self.first)

    def test_a_dropped_raise_is_not_written_again(self):
        self.commit(flag_with(0, self.first | self.third))
        self.on_call("off")
        self.run_past(self.nine)
        self.on_call("on")
        self.commit(flag_with(0, self.first | self.second | self.third))
        assert self.flag() == flag_with(0, {self.ten: 0} | self.second | self.third)
        self.check_sales_happen(self.second, self.third)

    def test_a_commit_may_give_a_dropped_raise_a_later_time(self):
        self.commit(flag_with(0, self.first))
        self.on_call("off")
        self.run_past(self.nine)
        self.on_call("on")
        rest = {self.time_in(5): 100, self.ten: 0}
        self.commit(flag_with(0, rest))
        self.check_sales_happen(rest)

    def test_zero_percent_ends_only_the_next_or_running_sale(self):
        for waits_s in (0, 25):
            self.setUp()
            self.commit(flag_with(0, self.first | self.third))
            self.cluster.run_for(waits_s)
            self.on_call("0%")
            self.commit(flag_with(0, self.first | self.second | self.third))
            assert self.flag() == flag_with(0, {self.ten: 0} | self.second | self.third)
            self.check_sales_happen(self.second, self.third)

    def test_a_commit_replaces_the_ended_sale_with_another(self):
        for waits_s in (0, 25, 45):
            self.setUp()
            self.commit(flag_with(0, self.first))
            self.on_call("0%")
            self.cluster.run_for(waits_s)
            self.commit(flag_with(0, self.second))
            assert self.flag() == flag_with(0, self.second)

    def test_moving_a_raise_that_zero_percent_has_removed_is_a_conflict(self):
        self.commit(flag_with(0, self.first))
        self.on_call("0%")
        printed = self.commit(flag_with(0, {self.time_in(25): 100, self.ten: 0}), status=3)
        assert "the file moves a raise that someone has moved or removed by hand" in printed
        assert self.flag() == flag_with(0, {self.ten: 0})

    def test_a_retried_job_does_not_write_a_removed_raise_again(self):
        self.commit(flag_with(0, self.first))
        self.applied = flag_with(0)  # the job was cancelled before it moved the base
        self.on_call("0%")
        assert "INC-412" in self.commit(flag_with(0, self.first), status=1)
        assert self.flag() == flag_with(0, {self.ten: 0})

    def test_a_sale_by_hand_does_not_block_the_next_commit(self):
        self.commit(flag_with(0, self.first))
        for moment, percent in self.second.items():
            self.command(f"flag .shop.nav {percent}% --from {moment}")
        self.run_past(self.ten)
        later = {self.time_in(100): 100, self.time_in(110): 0}
        self.commit(flag_with(0, later))
        assert self.flag() == flag_with(0, self.second | later)

    def test_a_commit_sets_a_percentage_after_the_sales(self):
        self.commit(flag_with(0, self.first | self.second))
        self.on_call("0%")
        self.check_sales_happen(self.second)
        self.commit(flag_with(5))
        assert self.percents() == {5}
