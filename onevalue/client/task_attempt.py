"""One call of `onevalue once`: who runs the command, and how the others hear of its end.

`TaskAttempt.play` is a generator, so that the command and the simulator share it. It yields a step, and gets its result
by `send`:

    Ask(request)     the last run of the task as JSON, None if there is no such task, or a Fault
    Pause(seconds)   None
    Start()          None if the command runs now; an exit status if it cannot be started
    Wait(seconds)    the exit status of the command; None if it still runs
    Say(sentence)    None

A request may be made again, as the run has an id. So whatever is in doubt is asked again until a node answers.
"""

import math
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias

from onevalue.common.types import Rng

LIVE_INTERVAL_S = 5.0
"""Seconds between two reports that a run lives."""

UNHEARD_S = 1.0
"""The same, if no node has taken the last one."""

SILENCE_MAX_S = 30.0
"""Seconds without such a report after which the host that runs a task counts as lost."""

PATIENCE_S = 60.0
"""Seconds without any answer after which a call gives up."""

WITHDRAW_PATIENCE_S = 5.0
"""The same for a call that was interrupted by a signal, and withdraws its claim."""

QUIET_S = 3.0
"""Seconds without an answer before people are told."""

PAUSE_MIN_S, PAUSE_MAX_S = 0.2, 5.0
"""Shortest and longest pause between two looks at a run elsewhere. In between it is a tenth of the time so far."""

FAILED = 125
"""Exit status if `onevalue once` cannot say how the task has ended, as `timeout` and `docker run` have it."""

BUSY = 75
"""Exit status with --no-wait if another host runs the task (EX_TEMPFAIL of sysexits.h)."""


@dataclass(frozen=True)
class SendRequest:
    """Step: send this to a node."""

    request: Mapping[str, Any]


@dataclass(frozen=True)
class Pause:
    """Step: let time pass."""

    seconds: float


@dataclass(frozen=True)
class Start:
    """Step: start the command."""


@dataclass(frozen=True)
class Wait:
    """Step: wait for the end of the command, for so many seconds at most."""

    seconds: float


@dataclass(frozen=True)
class Print:
    """Step: tell people."""

    sentence: str


@dataclass(frozen=True)
class Fault:
    """Why there is no answer. `final`: a node has refused, and would refuse again. `unsent`: no node got it."""

    why: str
    final: bool = False
    unsent: bool = False


class GaveUpError(Exception):
    """It cannot be said what has become of the task. The message says why."""


Step: TypeAlias = SendRequest | Pause | Start | Wait | Print
Task: TypeAlias = Mapping[str, Any]
"""The last run of a task: name, host, run, began, heard and status."""


class TaskAttempt:
    """One call.

    Args:
        name: of the task.
        run: 12 random hex digits.
        seconds: returns the time of a clock that nobody sets.
        rng: spreads the looks of many hosts.
        again: run the task once more if its last run has failed, or its host is lost.
        waits: wait for the end of a run elsewhere.
        keep_s: how long after its end the task is remembered; None: indefinitely.
        date: formats seconds since 1970.
    """

    def __init__(
        self,
        name: str,
        run: str,
        seconds: Callable[[], float],
        rng: Rng,
        *,
        again: bool = False,
        waits: bool = True,
        keep_s: int | None = None,
        date: Callable[[float], str] = str,
    ) -> None:
        self._keep = {} if keep_s is None else {"keep": keep_s}
        self._date = date
        self._may_own = False  # a `begin` of this call may have been applied
        self._name = name
        self._run = run
        self._seconds = seconds
        self._rng = rng
        self._again = again
        self._waits = waits
        self._waits_since_s = seconds()
        self._answered_since_s = seconds()  # since then a node has answered each time

    def play(self) -> Generator[Step, Any, int]:
        """Run the command, or wait for its end elsewhere. Return the exit status."""
        return self._or_say(self._play())

    def forget(self) -> Generator[Step, Any, int]:
        """Remove the task from the list, unless its command still runs. Return the exit status."""
        return self._or_say(self._forget())

    def withdraw(self) -> Generator[Step, Any, int]:
        """Give up a claim whose command has not started, so that another host can run it. Return 0 if none is left."""
        return self._or_say(self._release(WITHDRAW_PATIENCE_S))

    def _release(self, patience_s: float) -> Generator[Step, Any, int]:
        if self._may_own:
            try:
                yield from self._ask("forget", patience_s, over=self._run)
            except GaveUpError as error:
                raise GaveUpError(
                    f"nothing was run here, but {self._name} may be recorded as begun ({error}). If `onevalue once"
                    f" --list` shows it on this host: onevalue once --forget {self._name}"
                ) from None
        return 0

    def _or_say(self, steps: Generator[Step, Any, int]) -> Generator[Step, Any, int]:
        try:
            return (yield from steps)
        except GaveUpError as error:
            yield Print(str(error))
            return FAILED

    def _forget(self) -> Generator[Step, Any, int]:
        task = yield from self._ask("look")
        if task is None:
            raise GaveUpError(f"there is no task {self._name}. `onevalue once --list` shows all")
        if task["status"] is None:
            yield Print(f"{_who(task)}, and no end is known. Wait {SILENCE_MAX_S:g} s: does that host still run it?")
            if (yield from self._news(task)) != task:
                raise GaveUpError(f"{task['host']} still runs {self._name}, or has just ended it, so it stays there")
        yield from self._ask("forget", over=task["run"])
        return 0

    def _play(self) -> Generator[Step, Any, int]:
        task, again = (yield from self._begin()), self._again
        while task["run"] != self._run:
            if task["status"] is None:
                if not self._waits:
                    yield Print(_who(task))
                    return BUSY
                ended = yield from self._end_of(task)
                if ended is None:  # that host could not start the command, and has released the task
                    task = yield from self._begin()
                    continue
                task = ended
                again &= task["status"] is None  # else this call has waited for the run, and its end counts
            if task["status"] == 0 or not again:
                return (yield from self._told(task))
            task, again = (yield from self._begin(over=task["run"])), False
        return (yield from self._carry_out())

    def _begin(self, **fields: Any) -> Generator[Step, Any, Task]:
        """Return the run of this call, or the one that stands in its way."""
        try:
            task = yield from self._ask("begin", **fields, **self._keep)
        except GaveUpError as error:
            raise GaveUpError(f"{error}. Nothing was run here") from None
        if task is None:
            raise GaveUpError("the node says that nobody runs the task, not even this host. Nothing was run here")
        return task

    def _told(self, task: Task) -> Generator[Step, Any, int]:
        """Return the status of a run elsewhere. Raise GaveUpError if that host is lost."""
        host, status = task["host"], task["status"]
        once_more = f"To run it once more: onevalue once --again {self._name} COMMAND"
        if status is None:
            raise GaveUpError(
                f"{host} had begun to run {self._name}, and has not been heard of for {SILENCE_MAX_S:g} s. Look there"
                f" how far it came. {once_more}"
            )
        if status:
            yield Print(f"{self._name} has failed with status {status} on {host}. {once_more}")
        else:
            yield Print(f"{self._name} finished on {host} at {self._date(task['heard'])}; nothing was run here")
        return int(status)

    def _carry_out(self) -> Generator[Step, Any, int]:
        """Run the command here. Report that it lives, and how it has ended."""
        status: int | None = yield Start()
        if status is not None:
            if (yield from self._or_say(self._release(PATIENCE_S))) == 0:
                yield Print(f"{self._name} has not started here, so another host or a later call may run it")
            return status
        pause_s = LIVE_INTERVAL_S
        while status is None:
            status = yield Wait(pause_s)
            if status is None:
                told = yield SendRequest(self._request("live"))
                pause_s = UNHEARD_S if isinstance(told, Fault) else LIVE_INTERVAL_S
        try:
            task = yield from self._ask("end", status=status)
        except GaveUpError as error:
            yield Print(f"{self._name} ended with status {status}, which no other host has heard: {error}")
            return status
        if task is None or task["run"] != self._run:
            yield Print(f"somebody took this host for lost, and has begun {self._name} again elsewhere")
        return status

    def _end_of(self, task: Task) -> Generator[Step, Any, Task | None]:
        """Wait for the end of a run elsewhere. Return the run, without a status if its host is lost; None if gone."""
        yield Print(f"{_who(task)}; this host waits for the end")
        while task["status"] is None:
            newer = yield from self._news(task)
            if newer is None:
                return None
            if newer == task:
                break
            task = newer
        return task

    def _news(self, task: Task) -> Generator[Step, Any, Task | None]:
        """Return the task when more is known of its run, or after SILENCE_MAX_S as it was.

        While no majority answers, the host that runs it cannot report either. So that time does not count.
        """
        began_s = self._seconds()
        while (silence_s := self._seconds() - max(began_s, self._answered_since_s)) < SILENCE_MAX_S:
            pause_s = max(PAUSE_MIN_S, (self._seconds() - self._waits_since_s) / 10)
            yield Pause(min(PAUSE_MAX_S, pause_s) * self._rng.uniform(0.5, 1.0))
            # One voter may answer from its memory, until a report is missing: then a majority must know.
            run = task["run"] if silence_s < 2 * LIVE_INTERVAL_S else ""
            newer = yield from self._ask("look", run=run)
            if newer != task:
                return newer
        return task

    def _ask(self, do: str, patience_s: float = PATIENCE_S, /, **fields: Any) -> Generator[Step, Any, Task | None]:
        """Ask until a node answers. Raise GaveUpError if it refuses, or none does in time."""
        began_s, told = self._seconds(), False
        while True:
            before, self._may_own = self._may_own, self._may_own or do == "begin"
            answer: Task | Fault | None = yield SendRequest(self._request(do, **fields))
            if not isinstance(answer, Fault):
                self._may_own = answer is not None and answer["run"] == self._run
                self._answered_since_s = min(self._answered_since_s, self._seconds())
                return answer
            if answer.unsent:
                self._may_own = before
            if answer.final:
                raise GaveUpError(answer.why)
            if self._seconds() - began_s >= patience_s:
                raise GaveUpError(f"no answer for {patience_s:g} s: {answer.why}")
            self._answered_since_s = math.inf
            if not told and self._seconds() - began_s >= QUIET_S:
                yield Print(f"{answer.why}. It tries again for {patience_s:g} s")
                told = True
            yield Pause(self._rng.uniform(PAUSE_MIN_S, 1.0))

    def _request(self, do: str, **fields: Any) -> Mapping[str, Any]:
        return {"do": do, "name": self._name, **({} if do in {"look", "forget"} else {"run": self._run}), **fields}


def _who(task: Task) -> str:
    return f"{task['host']} runs {task['name']}"
