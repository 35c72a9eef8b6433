"""Virtual time: a global discrete-event queue, and a clock per node that its services use as their reactor."""

import heapq
from collections.abc import Callable
from typing import Any

WALL_CLOCK_START_S = 1.7e9  # the Unix time at which the simulated wall clocks start
_TIMERS_FIRST = 0
_IN_TURN = 1


class Call:
    """A scheduled call; a minimal IDelayedCall.

    Attributes:
        is_timer: whether the node itself scheduled the call. All other calls are external events, such as packets.
    """

    __slots__ = ("args", "at", "func", "is_over", "is_timer", "kwargs", "owner")

    def __init__(self, at: float, owner: NodeClock | None, func: Callable[..., Any], args: Any, kwargs: Any) -> None:
        self.at = at
        self.owner = owner
        self.func = func
        self.args = args
        self.kwargs = kwargs
        self.is_over = False
        self.is_timer = False

    def active(self) -> bool:
        return not self.is_over

    def getTime(self) -> float:
        return self.at

    def cancel(self) -> None:
        assert not self.is_over, "cannot cancel a call that has finished"
        self.is_over = True


class Clock:
    """The event queue of the whole simulation.

    Attributes:
        now: virtual seconds since the start.
    """

    def __init__(self) -> None:
        self.now = 0.0
        self.steps = 0
        self._heap: list[tuple[float, int, int, Call]] = []
        self._count = 0

    def call(self, delay_s: float, owner: NodeClock | None, func: Callable[..., Any], *args: Any, **kw: Any) -> Call:
        """Call `func` in `delay_s` virtual seconds, on behalf of the node `owner`.

        The call is delayed while its owner is stalled, and dropped if its owner is dead.
        """
        call = Call(self.now + delay_s, owner, func, args, kw)
        self._push(call.at, call)
        return call

    def run_until(self, end: float, after: Callable[[NodeClock], None] | None = None) -> None:
        """Run all calls up to the time `end`, in order. After each call that a node owns, pass that node to `after`."""
        heap = self._heap
        while heap and heap[0][0] <= end:
            at, _, _, call = heapq.heappop(heap)
            if call.is_over:
                continue
            self.now = at
            owner = call.owner
            if owner is not None and owner.stalled_until > at and not owner.is_dead:
                # Like a real reactor after a pause: first the timers that are due, then the pending input.
                self._push(owner.stalled_until, call, rank=_TIMERS_FIRST if call.is_timer else _IN_TURN)
                continue
            call.is_over = True
            if owner is not None and owner.is_dead:
                continue
            self.steps += 1
            call.func(*call.args, **call.kwargs)
            if owner is not None:
                if owner.step_s:
                    owner.stalled_until = at + owner.step_s
                if after is not None:
                    after(owner)
        self.now = max(self.now, end)

    def _push(self, at: float, call: Call, rank: int = _IN_TURN) -> None:
        self._count += 1
        heapq.heappush(self._heap, (at, rank, self._count, call))


class NodeClock:
    """The clock of one node process; a minimal IReactorTime.

    Attributes:
        is_dead: the process has exited, so its calls are dropped.
        stalled_until: the process is paused until then.
    """

    def __init__(self, clock: Clock) -> None:
        self.is_dead = False
        self.stalled_until = 0.0
        self.step_s = 0.0
        self.wall_offset_s = 0.0
        self._clock = clock

    def seconds(self) -> float:
        return self._clock.now

    def callLater(self, delay: float, callable: Callable[..., Any], *args: Any, **kw: Any) -> Call:  # noqa: A002  # IReactorTime's name
        call = self._clock.call(delay, self, callable, *args, **kw)
        call.is_timer = True
        return call

    def wall_clock(self) -> float:
        """Return this host's Unix time."""
        return WALL_CLOCK_START_S + self._clock.now + self.wall_offset_s
