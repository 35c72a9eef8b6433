"""Which caller of `onevalue once` runs the command, and what the others report."""

from collections.abc import Generator, Mapping
from random import Random
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.task_attempt import (
    BUSY,
    FAILED,
    PATIENCE_S,
    SILENCE_MAX_S,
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


class Played:
    """One call with scripted responses, of which the last repeats."""

    def __init__(self, *answers: object, again: bool = False, waits: bool = True, forget: bool = False) -> None:
        self.now = 0.0
        self.asked: list[Mapping[str, Any]] = []
        self.messages: list[str] = []
        self.runs = 0
        self._answers = list(answers)
        turn = TaskAttempt("migrate", RUN, lambda: self.now, Random(1), again=again, waits=waits)
        self.status = self._play(turn.forget() if forget else turn.play())

    def _play(self, steps: Generator[Step, Any, int]) -> int:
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
                    result = self._answers.pop(0) if len(self._answers) > 1 else self._answers[0]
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
        played = Played(task(RUN))
        assert (played.status, played.runs, played.messages) == (7, 1, [])
        assert played.asked == [
            {"do": "begin", "name": "migrate", "run": RUN},
            {"do": "end", "name": "migrate", "run": RUN, "status": 7},
        ]

    def test_an_uncertain_request_is_retried_with_the_same_run(self) -> None:
        played = Played(Fault("no answer in time"), Fault("the voters do not answer"), task(RUN))
        assert (played.status, played.runs) == (7, 1)
        assert played.asked[0] == played.asked[1] == played.asked[2]

    def test_without_a_response_nothing_runs(self) -> None:
        played = Played(Fault("Connection refused"))
        assert (played.status, played.runs) == (FAILED, 0)
        assert played.now >= PATIENCE_S
        check_wording(played.messages[-1])

    def test_the_others_wait_for_the_end(self) -> None:
        played = Played(*[task(heard=each) for each in range(100, 130)], task(status=3))
        assert (played.status, played.runs) == (3, 0)
        check_wording("\n".join(played.messages))

    def test_a_dead_host_is_reported_and_the_task_is_not_rerun(self) -> None:
        played = Played(task())
        assert (played.status, played.runs) == (FAILED, 0)
        assert SILENCE_MAX_S <= played.now < SILENCE_MAX_S + 10
        check_wording(played.messages[-1])
        assert "run" not in played.asked[-1] or not played.asked[-1]["run"], "a majority has the last word"

    def test_time_without_a_quorum_does_not_count(self) -> None:
        """The host that runs the task cannot report while the voters are unavailable."""
        away = [Fault("no majority")] * 20
        played = Played(task(), task(), *away, *[task()] * 3, *away, task(status=0))
        assert (played.status, played.runs) == (0, 0)

    def test_again_reruns_only_a_failed_task(self) -> None:
        played = Played(task(status=3), task(RUN), again=True)
        assert (played.status, played.runs, played.asked[1]["over"]) == (7, 1, OTHER)
        assert Played(task(status=0), again=True).runs == 0
        assert Played(task(status=3)).runs == 0

    def test_of_several_calls_with_again_one_runs_the_command(self) -> None:
        for later in ([task(THIRD, status=4)], [task(THIRD), task(THIRD, status=4)]):
            played = Played(task(status=3), *later, again=True)
            assert (played.status, played.runs) == (4, 0)

    def test_again_replaces_a_dead_host(self) -> None:
        played = Played(task(), again=True)
        assert [each.get("over") for each in played.asked if each["do"] == "begin"] == [None, OTHER]

    def test_no_wait_ends_at_once(self) -> None:
        assert (Played(task(), waits=False).status, Played(task(status=0), waits=False).status) == (BUSY, 0)

    def test_a_waiting_host_takes_over_a_released_task(self) -> None:
        played = Played(task(), None, task(RUN))
        assert (played.status, played.runs) == (7, 1)

    def test_a_finished_task_is_skipped_with_a_notice(self) -> None:
        played = Played(task(status=0, heard=123))
        [notice] = played.messages
        assert (played.status, played.runs, "web-2" in notice, "123" in notice) == (0, 0, True, True)

    def test_a_claim_is_withdrawn_only_if_it_may_exist(self) -> None:
        for response, withdraws in (
            (task(RUN), True),
            (Fault("no answer in time"), True),
            (Fault("Connection refused", unsent=True), False),
            (task(OTHER), False),
        ):
            turn = TaskAttempt("migrate", RUN, lambda: 0.0, Random(1))
            steps = turn.play()
            next(steps)
            steps.send(response)
            forget = SendRequest({"do": "forget", "name": "migrate", "over": RUN})
            assert next(turn.withdraw(), None) == (forget if withdraws else None)

    def test_a_refusal_is_final(self) -> None:
        played = Played(Fault("there is no room", final=True))
        assert (played.status, len(played.asked)) == (FAILED, 1)

    def test_a_task_that_runs_is_not_forgotten(self) -> None:
        for answers, status in (
            ([task(status=0)], 0),
            ([task()], 0),
            ([task(), task(heard=105)], FAILED),
            ([None], FAILED),
        ):
            played = Played(*answers, forget=True)
            assert (played.status, played.asked[-1]["do"] == "forget") == (status, status == 0)
