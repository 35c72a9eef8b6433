"""A host that waits for another host's run polls one voter's memory. Only a change needs a majority."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NotReadyError, RemoteProtocolError
from onevalue.features.tasks.register import TaskRequest
from onevalue.features.tasks.service import PREFIX
from tests.support.consensus.task_voters import TaskCluster


class WaitingTests(SynchronousTestCase):
    def setUp(self):
        self.cluster = TaskCluster()
        self.cluster.start("non-voter")
        self.begun = self.cluster.begin("migrate")
        self.cluster.wait(3)

    def ask(self, node, action, **fields):
        request = TaskRequest(action, "migrate", self.begun.run, **fields)
        return self.cluster.result(self.cluster.nodes[node].ask(request))

    def lose_majority(self):
        self.cluster.kill("n2")
        self.cluster.kill("n3")

    def test_an_unfinished_run_needs_no_majority(self):
        self.lose_majority()
        assert self.ask("n1", "look") == self.begun
        assert self.ask("non-voter", "look") == self.begun

    def test_the_waiting_host_gets_the_result(self):
        self.ask("n1", "end", status=3)
        assert self.ask("non-voter", "look").status == 3

    def test_a_result_is_not_reported_without_a_majority(self):
        self.ask("n1", "end", status=3)
        self.lose_majority()
        with pytest.raises(NotReadyError):
            self.ask("n1", "look")

    def test_without_voters_a_run_is_not_reported_as_missing(self):
        self.lose_majority()
        self.cluster.kill("n1")
        with pytest.raises(NotReadyError):
            self.ask("non-voter", "look")

    def test_malformed_calls_are_rejected(self):
        for body in (b'{"show":"migrate"}', PREFIX + b'{"show":1}'):
            with pytest.raises(RemoteProtocolError):
                self.cluster.result(self.cluster.nodes["n1"].receive(body))
