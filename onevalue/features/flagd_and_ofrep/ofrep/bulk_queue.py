"""Run OFREP's bulk evaluations in order of arrival, in slices so short that they do not delay a write.

One change makes every browser fetch all its flags at once, which can be seconds of work. Unlike `Scheduler`, this queue
uses all of an idle node's time, and finishes one request before it begins the next.
"""

from collections import OrderedDict
from collections.abc import Callable, Generator
from math import inf
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from onevalue.common.scheduling.scheduler import cancel
from onevalue.store.store import Change, Store
from onevalue.writing.writer import Writer

DELIVERY_TIME_S = 0.05  # how long after a change its delivery to nodes and programs goes before bulk requests
SLICE_TIME_S = 0.002
PAUSE_FOR_WRITES_S = 0.008  # after each slice. The journal's thread needs the GIL, so ending the turn is not enough

WAIT_TIME_MAX_S = 8.0
"""How long a request may wait for its turn. Each one has a connection, which bounds their number.

After this time, the request gets status 429.
"""


class OverloadedError(Exception):
    """A request has waited for WAIT_TIME_MAX_S."""


class WriteActivity:
    """Knows whether the node is storing or delivering a write."""

    def __init__(self, clock: IReactorTime, store: Store, writer: Writer, pause_s: float = PAUSE_FOR_WRITES_S) -> None:
        self._pause_s = pause_s
        self._clock = clock
        self._writer = writer
        self._changed_s = -inf
        store.observe(self._on_change)

    def _on_change(self, _change: Change) -> None:
        self._changed_s = self._clock.seconds()

    def pause_s(self) -> float:
        """Return how long to pause after a slice of work for browsers."""
        if self._writer.is_busy or self._clock.seconds() < self._changed_s + DELIVERY_TIME_S:
            return self._pause_s
        return 0.0


class _Job[T](NamedTuple):
    steps: Generator[None, None, T]
    deadline_s: float


class BulkQueue[T]:
    """The requests that are not yet evaluated. `pause_s` returns the pause after a slice."""

    def __init__(self, reactor: IReactorTime, pause_s: Callable[[], float]) -> None:
        self._reactor = reactor
        self._pause_s = pause_s
        self._next: IDelayedCall | None = None
        self._jobs: OrderedDict[Deferred[T], _Job[T]] = OrderedDict()
        self._begun: _Job[T] | None = None
        self._spent_s = 0.0  # of the current slice, which several short requests share
        self._is_active = False  # a slice is running or scheduled

    def run(self, steps: Generator[None, None, T]) -> Deferred[T]:
        """Fire with the result of the steps, or fail with OverloadedError before the first one."""
        done: Deferred[T] = Deferred(self._forget)
        self._jobs[done] = _Job(steps, self._reactor.seconds() + WAIT_TIME_MAX_S)
        if not self._is_active:
            self._run_slice()
        return done

    def stop(self) -> None:
        """Cancel the next slice. Call this once all requests have ended."""
        cancel(self._next)

    def _forget(self, done: Deferred[T]) -> None:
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
        self._next = self._reactor.callLater(self._pause_s(), self._run_slice)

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
