"""Voters that start with a data directory from elsewhere."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NotReadyError
from onevalue.features.tasks.register import RefusedTaskError
from tests.support.consensus.task_voters import TaskCluster


class AdmissionTests(SynchronousTestCase):
    """Production has run `migrate`. Staging has the same voter names, and more tasks."""

    def setUp(self) -> None:
        self.prod, self.staging = TaskCluster(1), TaskCluster(2)
        self.prod.begin("migrate")
        for name in "abc":
            self.staging.begin(name)

    def rebuild(self, *names: str, **options: bool) -> None:
        for name in names:
            self.prod.kill(name)
        for name in names:
            self.prod.disks[name].contents = self.staging.disks[name].contents
            self.prod.start(name, **options)
        self.prod.wait(30)

    def test_a_foreign_directory_counts_as_a_lost_disk(self) -> None:
        """The voter is admitted with an empty list, and nothing of staging returns after a restart."""
        self.rebuild("n1")
        self.prod.kill("n2")
        self.prod.start("n1")
        self.prod.wait(3)
        assert self.prod.listed("n1") == self.prod.listed("n3") == ["migrate"]

    def test_a_later_foreign_epoch_is_not_entered(self) -> None:
        """Staging has replaced a disk, so its epoch has the higher number."""
        self.staging.kill("n2")
        self.staging.disks["n2"].wipe()
        self.staging.start("n2")
        self.staging.wait(30)
        self.rebuild("n3")
        assert self.prod.listed("n1") == self.prod.listed("n3") == ["migrate"]

    def test_an_unverified_voter_decides_nothing(self) -> None:
        """With one other voter down, it cannot tell which list is this cluster's."""
        self.prod.kill("n2")
        self.rebuild("n1")
        with pytest.raises(NotReadyError, match="n2"):
            self.prod.begin("a")
        self.prod.start("n2")
        self.prod.wait(30)
        assert self.prod.listed("n1") == ["migrate"]

    def test_two_copies_are_two_lost_disks(self) -> None:
        """They do not form a majority with staging's list."""
        self.rebuild("n1", "n2", copied=True)
        with pytest.raises(NotReadyError, match="lost their disks"):
            self.prod.listed("n3")

    def test_the_list_survives_a_move_of_all_disks(self) -> None:
        """Every directory looks like a copy then."""
        for name in self.prod.voters:
            self.prod.kill(name)
        for name in self.prod.voters:
            self.prod.start(name, copied=True)
        self.prod.wait(3)
        assert self.prod.listed("n2") == ["migrate"]

    def test_a_voter_can_stop_while_it_waits(self) -> None:
        self.prod.kill("n2")
        self.prod.kill("n3")
        self.prod.start("n1")
        self.prod.nodes["n1"].stopService()
        self.prod.start("n2")
        self.prod.wait(3)
        assert not self.prod.nodes["n1"].decider.running


class SoleVoterTests(SynchronousTestCase):
    def test_one_voter_decides_for_all_hosts(self) -> None:
        cluster = TaskCluster(voters=1)
        cluster.start("n2")
        first = cluster.begin("migrate", at="n2")
        cluster.start("n1", peers=lambda: ["n2"])
        cluster.wait(1)
        assert cluster.begin("migrate") == first

    def test_hosts_that_each_name_themselves_run_nothing(self) -> None:
        """Each would run the task."""
        cluster = TaskCluster(voters=1)
        cluster.start("n2", ["n2"], peers=lambda: ["n1"])
        cluster.wait(1)
        with pytest.raises(RefusedTaskError):
            cluster.begin("migrate", at="n2")
