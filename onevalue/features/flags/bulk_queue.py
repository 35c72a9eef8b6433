"""Run OFREP's bulk evaluations in order of arrival, in slices so short that they do not delay a write.

One change makes every browser fetch all its flags at once, which can be seconds of work. Unlike `Scheduler`, this queue
uses all of an idle node's time, and finishes one request before it begins the next.
"""

from collections import OrderedDict
from collections.abc import Callable, Generator
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

SLICE_TIME_S = 0.002
PAUSE_FOR_WRITES_S = 0.008  # after each slice. The journal's thread needs the GIL, so ending the turn is not enough

WAIT_TIME_MAX_S = 8.0
"""How long a request may wait for its turn. Each one has a connection, which bounds their number."""


class OverloadedError(Exception):
    """A request has waited for WAIT_TIME_MAX_S."""


class _Job(NamedTuple):
    steps: Generator[None, None, bytes]
    deadline_s: float


class BulkQueue:
    """The requests that are not yet evaluated. `has_writes` says whether the node is storing or delivering a write."""

    def __init__(self, reactor: IReactorTime, has_writes: Callable[[], bool]) -> None:
        self._reactor = reactor
        self._has_writes = has_writes
        self._jobs: OrderedDict[Deferred[bytes], _Job] = OrderedDict()
        self._begun: _Job | None = None
        self._spent_s = 0.0  # of the current slice, which several short requests share
        self._is_active = False  # a slice is running or scheduled

    def run(self, steps: Generator[None, None, bytes]) -> Deferred[bytes]:
        """Fire with the result of the steps, or fail with OverloadedError before the first one."""
        done: Deferred[bytes] = Deferred(self._forget)
        self._jobs[done] = _Job(steps, self._reactor.seconds() + WAIT_TIME_MAX_S)
        if not self._is_active:
            self._run_slice()
        return done

    def _forget(self, done: Deferred[bytes]) -> None:
        del self._jobs[done]

    def _run_slice(self) -> None:
        self._is_active = True
        while self._jobs and self._spent_s < SLICE_TIME_S:
            began_s = self._reactor.seconds()
            self._step(began_s)
            self._spent_s += max(0.0, self._reactor.seconds() - began_s)
        if self._spent_s < SLICE_TIME_S:
            self._is_active = False
            return
        self._spent_s = 0.0
        self._reactor.callLater(PAUSE_FOR_WRITES_S if self._has_writes() else 0, self._run_slice)

    def _step(self, now: float) -> None:
        done, job = next(iter(self._jobs.items()))
        if job is not self._begun and now > job.deadline_s:
            self._forget(done)
            done.errback(OverloadedError())
            return
        self._begun = job
        try:
            next(job.steps)
        except StopIteration as end:
            self._forget(done)
            done.callback(end.value)
        except Exception:  # noqa: BLE001  # it fails only this request
            self._forget(done)
            done.errback(Failure())
