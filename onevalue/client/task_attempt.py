"""The logic of one `onevalue once` call: claim a task and run it, or wait for the host that did.

`TaskAttempt.steps` is a sans-I/O generator, shared by the CLI and the simulator. It yields steps, and receives their
results through `send`:

    SendRequest(request)  the task's last run as JSON, None if there is no such task, or a Fault
    Pause(seconds)        None
    Start()               None if the command started; otherwise an exit status
    Wait(seconds)         the command's exit status; None if it is still running
    Print(sentence)       None

Each run has an id, which makes requests idempotent. A request with an unknown outcome is retried until a node responds.
"""

import math
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass
from typing import Any

from onevalue.common.types import Rng

LIVE_INTERVAL_S = 5.0

LIVE_RETRY_S = 1.0  # the interval before the next heartbeat, after one has failed
SILENCE_MAX_S = 30.0  # time without a heartbeat after which the running host is presumed dead
TIMEOUT_S = 60.0  # time without a response after which a call gives up

WITHDRAW_TIMEOUT_S = 5.0
"""How long an interrupted `onevalue once` waits for a response when it tries to release its claim on the task."""

NOTICE_AFTER_S = 3.0  # time without a response after which a notice is printed

PAUSE_MIN_S, PAUSE_MAX_S = 0.2, 5.0
"""Bounds of the interval for polling another host's run. The interval is a tenth of the time waited so far."""

FAILED = 125  # exit status if the task's outcome is unknown, following `timeout` and `docker run`
BUSY = 75  # exit status with --no-wait if another host is running the task (EX_TEMPFAIL in sysexits.h)


@dataclass(frozen=True)
class SendRequest:
    request: Mapping[str, Any]


@dataclass(frozen=True)
class Pause:
    seconds: float


@dataclass(frozen=True)
class Start:
    """Step: start the command."""


@dataclass(frozen=True)
class Wait:
    """Step: wait up to `seconds` for the command to exit."""

    seconds: float


@dataclass(frozen=True)
class Print:
    sentence: str


@dataclass(frozen=True)
class Fault:
    """A failed request. `final` means that a retry would be rejected too, and `unsent` that no node received it."""

    why: str
    final: bool = False
    unsent: bool = False


class AbortError(Exception):
    """The task's outcome cannot be determined. The message says why."""


type Step = SendRequest | Pause | Start | Wait | Print
type Task = Mapping[str, Any]  # a task's last run, with the fields name, host, run, began, heard and status


class TaskAttempt:
    """One call of `onevalue once`.

    Args:
        seconds: a monotonic clock.
        again: whether to rerun the task if its last run failed or its host died.
        waits: whether to wait for a run on another host to finish.
        keep_s: how long the task is remembered after it ends; None for indefinitely.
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
        self._reachable_since_s = seconds()  # no request has failed since then

    def steps(self) -> Generator[Step, Any, int]:
        """Run the command, or wait for it to finish elsewhere. Return the exit status."""
        return self._reporting_errors(self._steps())

    def forget(self) -> Generator[Step, Any, int]:
        """Remove the task from the list, unless it is still running. Return the exit status."""
        return self._reporting_errors(self._forget())

    def withdraw(self) -> Generator[Step, Any, int]:
        """Release a claimed but unstarted task, so that another host can run it. Return 0 if no claim remains."""
        return self._reporting_errors(self._release(WITHDRAW_TIMEOUT_S))

    def _release(self, patience_s: float) -> Generator[Step, Any, int]:
        if self._may_own:
            try:
                yield from self._send("forget", patience_s, over=self._run)
            except AbortError as error:
                raise AbortError(
                    f"nothing was run here, but {self._name} may be recorded as started ({error}). If `onevalue once"
                    f" --list` shows it on this host, run: onevalue once --forget {self._name}"
                ) from None
        return 0

    def _reporting_errors(self, steps: Generator[Step, Any, int]) -> Generator[Step, Any, int]:
        try:
            return (yield from steps)
        except AbortError as error:
            yield Print(str(error))
            return FAILED

    def _forget(self) -> Generator[Step, Any, int]:
        task = yield from self._send("look")
        if task is None:
            raise AbortError(f"unknown task {self._name}. See `onevalue once --list`")
        if task["status"] is None:
            yield Print(f"{_running(task)}, or has died. Waiting up to {SILENCE_MAX_S:g} s for a heartbeat")
            if (yield from self._poll(task)) != task:
                raise AbortError(f"{task['host']} is still running {self._name} or has just finished, so it was kept")
        yield from self._send("forget", over=task["run"])
        return 0

    def _steps(self) -> Generator[Step, Any, int]:
        task = yield from self._begin()
        again = self._again
        while task["run"] != self._run:
            if task["status"] is None:
                if not self._waits:
                    yield Print(_running(task))
                    return BUSY
                ended = yield from self._wait_for_end(task)
                if ended is None:  # that host could not start the command, and has released the task
                    task = yield from self._begin()
                    continue
                task = ended
                if task["status"] is not None:
                    again = False  # a run that we waited for is not repeated
            if task["status"] == 0 or not again:
                return (yield from self._report_outcome(task))
            task = yield from self._begin(over=task["run"])
            again = False
        return (yield from self._run_here())

    def _begin(self, **fields: Any) -> Generator[Step, Any, Task]:
        """Try to claim the task. Return the new run on success, or else the existing run that blocks the claim."""
        try:
            task = yield from self._send("begin", **fields, **self._keep)
        except AbortError as error:
            raise AbortError(f"{error}. Nothing was run here") from None
        if task is None:
            raise AbortError("the node did not record this host's claim on the task. Nothing was run here")
        return task

    def _report_outcome(self, task: Task) -> Generator[Step, Any, int]:
        """Report another host's run, and return its status. Raise AbortError if that host is presumed dead."""
        host = task["host"]
        status = task["status"]
        once_more = f"To run it again: onevalue once --again {self._name} COMMAND"
        if status is None:
            raise AbortError(
                f"{host} started {self._name}, but has sent no heartbeat for {SILENCE_MAX_S:g} s. Check on that host"
                f" how far it got. {once_more}"
            )
        if status:
            yield Print(f"{self._name} failed with status {status} on {host}. {once_more}")
        else:
            yield Print(f"{self._name} finished on {host} at {self._date(task['heard'])}; nothing was run here")
        return int(status)

    def _run_here(self) -> Generator[Step, Any, int]:
        """Run the command here, send heartbeats, and record its exit status."""
        status: int | None = yield Start()
        if status is not None:
            if (yield from self._reporting_errors(self._release(TIMEOUT_S))) == 0:
                yield Print(f"{self._name} did not start here, so another host or a later call may run it")
            return status
        pause_s = LIVE_INTERVAL_S
        while status is None:
            status = yield Wait(pause_s)
            if status is None:
                reply = yield SendRequest(self._request("live"))
                pause_s = LIVE_RETRY_S if isinstance(reply, Fault) else LIVE_INTERVAL_S
        try:
            task = yield from self._send("end", status=status)
        except AbortError as error:
            yield Print(f"{self._name} ended with status {status}, but this could not be recorded: {error}")
            return status
        if task is None or task["run"] != self._run:
            yield Print(f"this host was presumed dead, and {self._name} was restarted elsewhere")
        return status

    def _wait_for_end(self, task: Task) -> Generator[Step, Any, Task | None]:
        """Wait for another host's run to end, and return that run, or None if the task was removed.

        The run has no exit status if its host died.
        """
        yield Print(f"{_running(task)}; waiting for it to finish")
        while task["status"] is None:
            newer = yield from self._poll(task)
            if newer is None:
                return None
            if newer == task:
                break
            task = newer
        return task

    def _poll(self, task: Task) -> Generator[Step, Any, Task | None]:
        """Poll until the task changes, and return it. After SILENCE_MAX_S, return it unchanged.

        Time without a quorum does not count, because the running host cannot send heartbeats then either.
        """
        began_s = self._seconds()
        while (silence_s := self._seconds() - max(began_s, self._reachable_since_s)) < SILENCE_MAX_S:
            pause_s = max(PAUSE_MIN_S, (self._seconds() - self._waits_since_s) / 10)
            yield Pause(min(PAUSE_MAX_S, pause_s) * self._rng.uniform(0.5, 1.0))
            # One voter may respond from memory. Once a heartbeat is overdue, a quorum read is required.
            run = task["run"] if silence_s < 2 * LIVE_INTERVAL_S else ""
            newer = yield from self._send("look", run=run)
            if newer != task:
                return newer
        return task

    def _send(self, do: str, patience_s: float = TIMEOUT_S, /, **fields: Any) -> Generator[Step, Any, Task | None]:
        """Retry a request until a node responds. Raise AbortError on a rejection or a timeout."""
        began_s = self._seconds()
        warned = False
        while True:
            before = self._may_own
            self._may_own = self._may_own or do == "begin"
            response: Task | Fault | None = yield SendRequest(self._request(do, **fields))
            if not isinstance(response, Fault):
                self._may_own = response is not None and response["run"] == self._run
                self._reachable_since_s = min(self._reachable_since_s, self._seconds())
                return response
            if response.unsent:
                self._may_own = before
            if response.final:
                raise AbortError(response.why)
            if self._seconds() - began_s >= patience_s:
                raise AbortError(f"no response for {patience_s:g} s: {response.why}")
            self._reachable_since_s = math.inf
            if not warned and self._seconds() - began_s >= NOTICE_AFTER_S:
                yield Print(f"{response.why}. Retrying for up to {patience_s:g} s")
                warned = True
            yield Pause(self._rng.uniform(PAUSE_MIN_S, 1.0))

    def _request(self, do: str, **fields: Any) -> Mapping[str, Any]:
        request = {"do": do, "name": self._name}
        if do not in {"look", "forget"}:
            request["run"] = self._run
        return {**request, **fields}


def _running(task: Task) -> str:
    return f"{task['host']} is running {task['name']}"
