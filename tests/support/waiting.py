"""Poll for a condition instead of sleeping: `eventually` in asynchronous tests, and `until` in code that may block."""

import time
from collections.abc import Awaitable, Callable, Coroutine
from http.client import HTTPException
from typing import Any

from twisted.internet import reactor as _reactor
from twisted.internet.defer import Deferred, FirstError, gatherResults
from twisted.internet.task import deferLater

from tests.lab.errors import HopelessError, LabError

reactor: Any = _reactor
POLL_S = 0.05
POLL_MAX_S = 0.5
"""A long wait polls less often, at a fifth of the time waited so far: most checks cost both sides a request."""

PATIENCE = 5.0
"""Timeouts are multiplied by this, because other work may take most of the CPU. It costs a passing test nothing."""


def becomes_true(check: Callable[[], object], within_s: float, poll_s: float = 2 * POLL_S) -> bool:
    """Block until `check` is true, and return whether that happened in time."""
    deadline_s = time.monotonic() + within_s
    while not check():
        if time.monotonic() > deadline_s:
            return False
        time.sleep(poll_s)
    return True


def until(check: Callable[[], object], within_s: float, what: str, poll_s: float = POLL_S) -> float:
    """Block until `check` is true, and return the seconds. Raise LabError on timeout.

    A missing or unexpected response counts as false.
    """
    begun_s = time.monotonic()
    last: object = None

    def holds() -> object:
        nonlocal last
        try:
            last = check()
        except (OSError, HTTPException, ValueError, KeyError) as error:
            last = error
            return False
        return last

    if not becomes_true(holds, within_s, poll_s):
        raise LabError(f"not within {within_s:g} s: {what} (last: {last!r})")
    return time.monotonic() - begun_s


async def pause(seconds: float) -> None:
    await deferLater(reactor, seconds, lambda: None)


async def eventually[T](
    check: Callable[[], Awaitable[T]], within_s: float, what: str, poll_max_s: float = POLL_MAX_S
) -> T:
    """Poll `check`, and return its first true result. Raise AssertionError on timeout.

    `within_s` is sized for an idle machine.
    """
    begun = time.monotonic()
    last: object = None
    while True:
        try:
            last = await check()
            if last:
                return last
        except HopelessError:
            raise
        except Exception as error:  # noqa: BLE001  # a node that is still starting fails in many ways
            last = error
        waited_s = time.monotonic() - begun
        if waited_s > PATIENCE * within_s:
            raise AssertionError(f"not within {PATIENCE * within_s:g} s: {what}; last: {last!r}")
        await pause(min(max(POLL_S, waited_s / 5), poll_max_s))


def started[T](work: Coroutine[Any, Any, T]) -> Deferred[T]:
    """Start a coroutine now, so that it runs concurrently."""
    return Deferred.fromCoroutine(work)


async def at_once(*work: Coroutine[Any, Any, Any]) -> list[Any]:
    """Run coroutines concurrently, and return their results. Raise the first failure unwrapped."""
    try:
        return list(await gatherResults([started(each) for each in work], consumeErrors=True))
    except FirstError as error:
        error.subFailure.raiseException()
        raise
