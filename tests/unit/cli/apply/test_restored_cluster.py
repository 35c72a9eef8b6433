"""`apply` after a restore, which brings back the document, but not the writes that led to it."""

import time

import pytest

from onevalue.document.paths import patched
from tests.support.cli.scheduling import ScheduleTestCase, flag_with

BASE = {"shop": {"wallet": False, "sale": flag_with(enabled=False), "limit": 1}}


@pytest.mark.slow
class RestoredClusterTests(ScheduleTestCase):
    def setUp(self):
        super().setUp()
        self.base = BASE
        self.command(f"apply {self.file(BASE)}")
        self.job({"limit": 2})
        self.command("flag .shop.wallet on")
        self.command("set .shop.wallet=false .shop.sale=false -m INC-412")
        self.command(f"backup {self.directory}/backup")
        self.replace_cluster()
        self.command(f"restore {self.directory}/backup --yes")

    def replace_cluster(self):
        now = time.time()
        self.start_cluster(seed=2)
        self.patch(time, "time", self.cluster.parts(0).wall_clock)
        self.cluster.run_for(max(0, now - time.time()) + 1)

    def job(self, commit, options="", status=0):
        new = patched(self.base, {"shop": commit})
        printed = self.command(f"apply {self.file(new)} --base {self.file(self.base, 'base.json')} {options}", status)
        if status == 0:
            self.base = new
        return printed

    def test_a_late_job_does_not_turn_a_killed_flag_on(self):
        commit = {"wallet": True, "sale": flag_with(50)}
        printed = self.job(commit, status=1)
        assert "restore" in printed.splitlines()[-1]
        assert self.flag("wallet") is False
        assert self.flag("sale") == flag_with(enabled=False)
        self.job(commit, printed.rpartition(", add ")[2])
        assert self.flag("wallet") is True

    def test_a_job_changes_a_setting_and_adds_a_flag(self):
        self.job({"limit": 3, "new": True})
        assert self.flag("limit") == 3
        assert self.flag("new") is True

    def test_a_later_job_launches_a_flag_that_was_killed_before_the_backup(self):
        self.job({"limit": 3})
        self.job({"wallet": True})
        assert self.flag("wallet") is True
