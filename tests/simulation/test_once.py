"""A short campaign of `onevalue once`. `make search` runs a long one with fresh seeds."""

from unittest.mock import patch

import pytest
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.features.consensus.messages import IncomingCall, encode_call
from onevalue.features.consensus.register import Read
from onevalue.features.tasks.register import Document, TaskRequest, decide
from tests.simulation.once import Run, simulate


@pytest.mark.parametrize("seed", range(3))
def test_each_command_runs_once(seed: int) -> None:
    _, violation, runs, _ = simulate(seed, 2)
    assert (violation, runs) == (None, 2), f"python -m tests.simulation.once --seeds 1 --rounds 2 --first {seed}"


def careless(document: Document, request: TaskRequest, host: str, now: int) -> Document:
    """Grant the task to every caller."""
    return decide({} if request.do == "begin" else document, request, host, now)


def test_the_checker_detects_a_second_run() -> None:
    with patch("onevalue.features.tasks.service.decide", careless):
        assert "task-0 has run 5 times" in str(simulate(0, 1)[1])


class CallTests(SynchronousTestCase):
    def test_a_call_to_the_voters_of_the_value_is_refused(self) -> None:
        """It may be a replay. The signature does not cover the route."""
        tasks = Run(0).tasks["n00000"]
        receiving = Deferred.fromCoroutine(tasks.receive(encode_call(IncomingCall("n00001", 1, Read()))))
        self.failureResultOf(receiving, RemoteProtocolError)
