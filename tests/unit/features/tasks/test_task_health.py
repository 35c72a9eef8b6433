"""What the health report says about tasks."""

from unittest.mock import patch

from twisted.logger import LogLevel, capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from onevalue.health.checks import ObservedProblem
from tests.support.consensus.task_voters import TaskCluster


class FirstStartTests(SynchronousTestCase):
    def test_a_sole_voter_logs_no_warning(self) -> None:
        with capturedLogs() as events:
            TaskCluster(voters=1).wait(5)
        assert [event["log_format"] for event in events if event["log_level"] is LogLevel.warn] == []


class TaskHealthTests(SynchronousTestCase):
    """Three voters, and n4, which does not vote."""

    def setUp(self) -> None:
        self.cluster = TaskCluster()
        self.cluster.start("n4")

    def problems(self, name: str) -> list[bool]:
        return [each.here for each in self.cluster.nodes[name].problems()]

    def test_every_node_reports_a_missing_voter(self) -> None:
        """Without a majority, the remaining voter also reports that to the other hosts."""
        assert self.problems("n1") == self.problems("n4") == []
        self.cluster.kill("n3")
        assert self.problems("n1") == self.problems("n4") == [False]
        self.cluster.kill("n2")
        assert self.problems("n1") == [False, True]

    def test_a_member_that_does_not_vote_is_reported(self) -> None:
        self.cluster.disks["n3"].wipe()
        self.cluster.start("n3", ["n1"])
        self.cluster.wait(15)
        [problem] = self.cluster.nodes["n1"].problems()
        assert (type(problem), problem.here) == (ObservedProblem, False)

    def test_a_nearly_full_list_is_reported_until_tasks_expire(self) -> None:
        with (
            patch("onevalue.features.tasks.health.TASKS_MAX", 5),
            patch("onevalue.features.tasks.register.TASKS_MAX", 5),
        ):
            for name in "abcd":
                assert self.problems("n2") == []
                self.cluster.begin(name, keep=1)
            assert self.problems("n2") == [True]
            with patch("onevalue.features.tasks.register.UNENDED_KEEP_MIN_S", 0):
                self.cluster.wait(3)
                assert self.problems("n2") == []
