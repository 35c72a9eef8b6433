"""Which caller of `onevalue once` runs the command, and what the others report."""

from collections.abc import Generator, Mapping
from random import Random
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.task_attempt import (
    BUSY,
    FAILED,
    SILENCE_MAX_S,
    TIMEOUT_S,
    Fault,
    Pause,
    Print,
    SendRequest,
    Start,
    Step,
    TaskAttempt,
    Wait,
)
from tests.support.golden import check_wording

RUN, OTHER, THIRD = "0" * 12, "1" * 12, "2" * 12


def task(run: str = OTHER, status: int | None = None, heard: int = 100) -> Mapping[str, Any]:
    return {"name": "migrate", "host": "web-2", "run": run, "began": 100, "heard": heard, "status": status}


class ScriptedAttempt:
    """One call with scripted responses, of which the last repeats."""

    def __init__(self, *responses: object, again: bool = False, waits: bool = True, forget: bool = False) -> None:
        self.now = 0.0
        self.asked: list[Mapping[str, Any]] = []
        self.messages: list[str] = []
        self.runs = 0
        self._responses = list(responses)
        turn = TaskAttempt("migrate", RUN, lambda: self.now, Random(1), again=again, waits=waits)
        self.status = self._drive(turn.forget() if forget else turn.steps())

    def _drive(self, steps: Generator[Step, Any, int]) -> int:
        result: Any = None
        while True:
            try:
                step = steps.send(result)
            except StopIteration as end:
                return int(end.value)
            result = None
            match step:
                case SendRequest(request):
                    self.asked.append(request)
                    result = self._responses.pop(0) if len(self._responses) > 1 else self._responses[0]
                case Pause(seconds):
                    self.now += seconds
                case Start():
                    self.runs += 1
                case Wait():
                    result = 7
                case Print(sentence):
                    self.messages.append(sentence)


class TaskAttemptTests(SynchronousTestCase):
    def test_the_winner_runs_the_command_and_reports_its_status(self) -> None:
        result = ScriptedAttempt(task(RUN))
        assert (result.status, result.runs, result.messages) == (7, 1, [])
        assert result.asked == [
            {"do": "begin", "name": "migrate", "run": RUN},
            {"do": "end", "name": "migrate", "run": RUN, "status": 7},
        ]

    def test_an_uncertain_request_is_retried_with_the_same_run(self) -> None:
        result = ScriptedAttempt(Fault("no answer in time"), Fault("the voters do not answer"), task(RUN))
        assert (result.status, result.runs) == (7, 1)
        assert result.asked[0] == result.asked[1] == result.asked[2]

    def test_without_a_response_nothing_runs(self) -> None:
        result = ScriptedAttempt(Fault("Connection refused"))
        assert (result.status, result.runs) == (FAILED, 0)
        assert result.now >= TIMEOUT_S
        check_wording(result.messages[-1])

    def test_the_others_wait_for_the_end(self) -> None:
        result = ScriptedAttempt(*[task(heard=each) for each in range(100, 130)], task(status=3))
        assert (result.status, result.runs) == (3, 0)
        check_wording("\n".join(result.messages))

    def test_a_dead_host_is_reported_and_the_task_is_not_rerun(self) -> None:
        result = ScriptedAttempt(task())
        assert (result.status, result.runs) == (FAILED, 0)
        assert SILENCE_MAX_S <= result.now < SILENCE_MAX_S + 10
        check_wording(result.messages[-1])
        assert "run" not in result.asked[-1] or not result.asked[-1]["run"], "a majority has the last word"

    def test_time_without_a_quorum_does_not_count(self) -> None:
        """The host that runs the task cannot report while the voters are unavailable."""
        away = [Fault("no majority")] * 20
        result = ScriptedAttempt(task(), task(), *away, *[task()] * 3, *away, task(status=0))
        assert (result.status, result.runs) == (0, 0)

    def test_again_reruns_only_a_failed_task(self) -> None:
        result = ScriptedAttempt(task(status=3), task(RUN), again=True)
        assert (result.status, result.runs, result.asked[1]["over"]) == (7, 1, OTHER)
        assert ScriptedAttempt(task(status=0), again=True).runs == 0
        assert ScriptedAttempt(task(status=3)).runs == 0

    def test_of_several_calls_with_again_one_runs_the_command(self) -> None:
        for later in ([task(THIRD, status=4)], [task(THIRD), task(THIRD, status=4)]):
            result = ScriptedAttempt(task(status=3), *later, again=True)
            assert (result.status, result.runs) == (4, 0)

    def test_again_replaces_a_dead_host(self) -> None:
        result = ScriptedAttempt(task(), again=True)
        assert [each.get("over") for each in result.asked if each["do"] == "begin"] == [None, OTHER]

    def test_no_wait_ends_at_once(self) -> None:
        assert (ScriptedAttempt(task(), waits=False).status, ScriptedAttempt(task(status=0), waits=False).status) == (
            BUSY,
            0,
        )

    def test_a_waiting_host_takes_over_a_released_task(self) -> None:
        result = ScriptedAttempt(task(), None, task(RUN))
        assert (result.status, result.runs) == (7, 1)

    def test_a_finished_task_is_skipped_with_a_notice(self) -> None:
        result = ScriptedAttempt(task(status=0, heard=123))
        [notice] = result.messages
        assert (result.status, result.runs, "web-2" in notice, "123" in notice) == (0, 0, True, True)

    def test_a_claim_is_withdrawn_only_if_it_may_exist(self) -> None:
        for response, withdraws in (
            (task(RUN), True),
            (Fault("no answer in time"), True),
            (Fault("Connection refused", unsent=True), False),
            (task(OTHER), False),
        ):
            turn = TaskAttempt("migrate", RUN, lambda: 0.0, Random(1))
            steps = turn.steps()
            next(steps)
            steps.send(response)
            forget = SendRequest({"do": "forget", "name": "migrate", "over": RUN})
            assert next(turn.withdraw(), None) == (forget if withdraws else None)

    def test_a_refusal_is_final(self) -> None:
        result = ScriptedAttempt(Fault("there is no room", final=True))
        assert (result.status, len(result.asked)) == (FAILED, 1)

    def test_a_task_that_runs_is_not_forgotten(self) -> None:
        for responses, status in (
            ([task(status=0)], 0),
            ([task()], 0),
            ([task(), task(heard=105)], FAILED),
            ([None], FAILED),
        ):
            result = ScriptedAttempt(*responses, forget=True)
            assert (result.status, result.asked[-1]["do"] == "forget") == (status, status == 0)
