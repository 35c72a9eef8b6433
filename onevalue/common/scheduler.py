"""Cut long work into short turns of the reactor, so that it does not hold up everything else.

- `FanOut` calls a function for each of many items, for example to send a change to thousands of watchers.
- `Scheduler` runs many long tasks step by step, for example large HTTP requests and those of RPC clients.
- `RequestTime` shares a part of each turn among HTTP connections.
- `Worker` computes in a thread, for what cannot be cut.
"""

from collections import deque
from collections.abc import Callable, Collection
from typing import Generic, TypeVar

from twisted.internet.defer import Deferred, DeferredSemaphore
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.types import Reactor

T = TypeVar("T")

DONE_PER_TURN = 100
"""Clients that one turn of the reactor serves. That takes 3 ms for streams, 15 ms for answers to long polls."""

TELL_PAUSE_PER_WATCHER_S = 0.00002
"""Pause after a round, for each client: about as long as the round took, so that half of the time is for all else."""

TURN_TIME_S = 0.005
"""Seconds for work of one kind in one turn of the reactor: steps of tasks, or HTTP requests."""

HALF_TURN_S = TURN_TIME_S / 2
"""Below this, the seconds of HTTP requests are not reset after the turn: most turns are so short, and the delayed call
for the reset costs time.
"""

CACHED_TIME_S = 0.00001
"""Seconds that an HTTP answer from the cache counts for. To measure them would take a tenth of that time."""

ONE_REQUEST_S = 0.000001
"""Seconds left for a connection that is served from the queue: enough to begin one request, not a second one."""

Pace = Callable[[int], tuple[int, float]]
"""Takes the number of items in a round. Returns how many to handle in one turn of the reactor, and the pause after all.
"""


def pace_of_watchers(count: int) -> tuple[int, float]:
    """Return the pace for items that are HTTP clients."""
    return DONE_PER_TURN, TELL_PAUSE_PER_WATCHER_S * count


class FanOut(Generic[T]):
    """Call a function for each of many items, some in each turn of the reactor, and pause after the last.

    News during a round or its pause lead to one more round, however many there are. So the function should look up what
    is current when it is called.

    Args:
        reactor: delayed calls.
        items: returns the items of a round that begins now.
        call: is called with each item, which may be gone by then. If it raises, the reactor logs the error, and the
            round goes on in a later turn.
        pace: how fast.
    """

    def __init__(
        self,
        reactor: IReactorTime,
        items: Callable[[], Collection[T]],
        call: Callable[[T], object],
        pace: Pace = pace_of_watchers,
    ) -> None:
        self._reactor = reactor
        self._items = items
        self._call_item = call
        self._pace = pace
        self._has_news = False
        self._left: list[T] = []  # the last comes first
        self._per_turn, self._pause_s = 0, 0.0
        self._next: IDelayedCall | None = None  # goes on with the round, or ends the pause

    def news(self) -> None:
        """Begin a round soon: in the next turn, or after the round and the pause that are under way."""
        self._has_news = True
        if self._next is None:
            self._next = self._reactor.callLater(0, self._turn)

    def stop(self) -> None:
        """End the round. The next news begin another."""
        cancel(self._next)
        self._next, self._left, self._has_news = None, [], False

    def _turn(self) -> None:
        self._next = None
        if not self._left:
            if not self._has_news:
                return
            self._has_news = False
            self._left = list(self._items())[::-1]
            self._per_turn, self._pause_s = self._pace(len(self._left))
        is_last = len(self._left) <= self._per_turn
        self._next = self._reactor.callLater(self._pause_s if is_last else 0, self._turn)  # first: the work may raise
        for _ in range(min(self._per_turn, len(self._left))):
            if not self._left:
                return  # the function has called `stop`
            self._call_item(self._left.pop())


Step = Callable[[], bool]
"""Does a little of a task, which takes some milliseconds at most, and returns whether there is more to do."""


class Scheduler:
    """Run tasks step by step. The task that has waited longest has the next step, and half of the time is for all else.

    Steps have TURN_TIME_S in one turn of the reactor. Then they rest for as long as they took. There is no bound on the
    number of tasks; the caller must have one.

    Args:
        reactor: time and delayed calls.
    """

    _log = Logger()

    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._waiting: deque[Step] = deque()
        self._next: IDelayedCall | None = None
        self._ended_s = self._taken_s = 0.0  # of the last turn with steps

    def begin(self, step: Step) -> None:
        """Call `step` in a later turn, and again until it returns False or raises. Errors are logged."""
        self._waiting.append(step)
        if self._next is None:
            rested_s = max(0.0, self._reactor.seconds() - self._ended_s)  # the reactor's clock may have been set back
            self._next = self._reactor.callLater(max(0.0, self._taken_s - rested_s), self._turn)

    def stop(self) -> None:
        """Forget all tasks."""
        self._waiting.clear()
        cancel(self._next)
        self._next = None

    def _turn(self) -> None:
        began_s, self._taken_s = self._reactor.seconds(), 0.0
        while self._waiting and self._taken_s < TURN_TIME_S:
            self._run(self._waiting.popleft())
            self._ended_s = self._reactor.seconds()
            self._taken_s = max(0.0, self._ended_s - began_s)
        cancel(self._next)  # a step may have called `stop`, then `begin`
        self._next = self._reactor.callLater(self._taken_s, self._turn) if self._waiting else None

    def _run(self, step: Step) -> None:
        try:
            if step():
                self._waiting.append(step)
        except Exception:  # noqa: BLE001  # whatever it is, the others have their turn
            self._log.failure("a step of a task failed", Failure())


def next_turn(turns: Scheduler) -> Deferred[None]:
    """Fire in a later turn of the reactor, after the others that wait for theirs."""
    reached: Deferred[None] = Deferred()

    def step() -> bool:
        reached.callback(None)
        return False

    turns.begin(step)
    return reached


class RequestTime:
    """Shares the reactor's time among HTTP connections, however many requests they send at once.

    Requests that arrive in one turn of the reactor are answered at once while the turn has time left. A connection that
    still has requests then waits in a queue. In each later turn the connections of the queue are served one request
    each, in their order, for TURN_TIME_S again. So gossip, timers and new clients have their turn every few
    milliseconds.

    Args:
        reactor: clock and delayed calls.

    Attributes:
        spent_s: seconds that requests have taken in this turn, and perhaps in short turns before it.
    """

    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._measured_s = 0.0
        self._waiting: deque[Callable[[], None]] = deque()
        self._call: IDelayedCall | None = None
        self.spent_s = 0.0

    @property
    def over(self) -> bool:
        """True if no further request may begin in this turn."""
        return self.spent_s >= TURN_TIME_S

    def begin_work(self) -> None:
        """Start to measure."""
        self._measured_s = self._reactor.seconds()

    def count_work(self) -> None:
        """Add the time since the last call of this method or of `begin_work`."""
        now_s = self._reactor.seconds()
        self.spent_s += max(0.0, now_s - self._measured_s)  # the reactor's clock may have been set back
        self._measured_s = now_s
        if self.spent_s >= HALF_TURN_S:
            self.mark_next()

    def mark_next(self) -> None:
        """Count anew from the next turn of the reactor on."""
        if self._call is None:
            self._call = self._reactor.callLater(0, self._serve_waiting)

    def wait(self, serve: Callable[[], None]) -> None:
        """Call `serve` in a later turn, after the connections that wait already."""
        self._waiting.append(serve)
        self.mark_next()

    def stop(self) -> None:
        """Forget the connections that wait."""
        self._waiting.clear()
        cancel(self._call)
        self._call = None

    def _serve_waiting(self) -> None:
        end_s = self._reactor.seconds() + TURN_TIME_S
        try:
            while self._waiting and self._reactor.seconds() < end_s:
                self.spent_s = TURN_TIME_S - ONE_REQUEST_S
                self._waiting.popleft()()
        finally:
            self.spent_s = 0.0
            self._call = self._reactor.callLater(0, self._serve_waiting) if self._waiting else None


class Worker:
    """Compute in the reactor's threads, one computation at a time.

    Threads that compute take turns with the reactor at Python's global lock, and each further thread would make the
    reactor wait longer.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._one_at_a_time = DeferredSemaphore(1)

    def run(self, compute: Callable[..., T], *arguments: object) -> "Deferred[T]":
        """Call `compute` in a thread; the result fires with what it returns. It must not use anything that changes."""
        pool = self._reactor.getThreadPool()
        return self._one_at_a_time.run(deferToThreadPool, self._reactor, pool, compute, *arguments)


def cancel(call: IDelayedCall | None) -> None:
    """Cancel a delayed call, unless there is none or it was made already."""
    if call is not None and call.active():
        call.cancel()
