"""Stop a computation that would keep a node from its other work, such as the review of a huge change.

Limits on bytes and keys do not bound their products: 2,000 flags that name a segment of 10,000 users fit into a small
document. So the budget counts CPU time, whatever it is spent on. The functions that every walk over keys, flags or
users needs, such as `find` and `canonical`, call `check_budget`. A long loop that uses none of them must call it too.

Exceeding the budget raises an exception, which only the budget's owner catches. So no caller can mistake a partial
result for a whole one, and nothing partial is cached. Code that runs without a budget, as each write does, never stops.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

CPU_CLOCK_STEP_S = 0.001

STEP_SIZE_MAX = 24 * 2**20
"""The most bytes that a library may allocate in one call, which nothing can stop."""


class OverBudgetError(Exception):
    """The budget is used up. This is not a OneValueError, so that no handler of bad input catches it."""


class WorkBudget:
    """The CPU time that one request may take, counted from now."""

    def __init__(self, cpu_clock: Callable[[], float], time_max_s: float) -> None:
        self._cpu_clock = cpu_clock
        self._end_s = cpu_clock() + time_max_s

    @contextmanager
    def enforced(self) -> Iterator[None]:
        """Let a block raise OverBudgetError."""
        token = _enforced.set(self)
        try:
            yield
        finally:
            _enforced.reset(token)

    @contextmanager
    def if_affordable(self) -> Iterator[None]:
        """Skip the rest of a block once the budget is used up."""
        with suppress(OverBudgetError), self.enforced():
            yield

    def check(self) -> None:
        if self._cpu_clock() > self._end_s:
            raise OverBudgetError


class CoarseCpuClock:
    """Reads the CPU time at most once in CPU_CLOCK_STEP_S. That is a system call, and ten times slower than `clock`."""

    def __init__(self, cpu_clock: Callable[[], float], clock: Callable[[], float]) -> None:
        self._cpu_clock = cpu_clock
        self._clock = clock
        self._cpu_s = 0.0
        self._next_reading_s = clock()

    def seconds(self) -> float:
        now = self._clock()
        if now >= self._next_reading_s:
            self._next_reading_s = now + CPU_CLOCK_STEP_S
            self._cpu_s = self._cpu_clock()
        return self._cpu_s


_enforced: ContextVar[WorkBudget | None] = ContextVar("enforced_budget", default=None)


def check_budget() -> None:
    """Raise OverBudgetError if the caller runs within a budget that is used up."""
    budget = _enforced.get()
    if budget is not None:
        budget.check()


def check_step(size: Callable[[], int]) -> None:
    """Raise OverBudgetError if the caller runs within a budget, and its next step may allocate too many bytes."""
    if has_budget() and size() > STEP_SIZE_MAX:
        raise OverBudgetError


def within_budget[T](items: Iterable[T]) -> Iterator[T]:
    """Check the budget before each item, for a loop that runs in a library."""
    for item in items:
        check_budget()
        yield item


def has_budget() -> bool:
    """Return whether the caller runs within a budget."""
    return _enforced.get() is not None
