"""Keep forks out of the calls in which our threads hold a lock of C code.

OpenSSL, the resolver and Python's buffered files hold process-wide locks without the GIL. A child that is forked
meanwhile inherits such a lock as held, and hangs in its first handshake, lookup or log line. So a fork waits for the
running calls, and new calls wait for the fork.

Each side first announces itself, and then looks for the other. A mutex would be simpler, but a signal handler can
interrupt its holder, and then wait for other threads, as `set_enabled` does.

A *slow call*, such as a lookup, may take seconds. A fork waits for those before it announces itself, so that streams
and writes go on meanwhile.
"""

import math
import os
import threading
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple

WAIT_MAX_S = 5.0  # a call or fork that takes longer is stuck, and must not stop the other side too

SLOW_CALL_WAIT_MAX_S = 1.0
"""A fork gives up on a slow call of this age. It probably waits for a dead name server, and holds no lock meanwhile."""

SLOW_CALL_START_S = 0.05  # a lookup takes most of its locks before it sends its query

GIVEN_UP_FOR_S = 60.0
"""For this long after a fork has given up, forks wait only for the start of slow calls. A server forks many workers."""

_POLL_INTERVAL_S = 0.001


class _Claim(NamedTuple):
    pid: int
    thread_id: int
    expires_s: float


class _SlowCall(NamedTuple):
    pid: int
    caller: int  # a greenlet under gevent, whose lookups run in a thread pool while another greenlet forks
    began_s: float


class _SlowCalls:
    def __init__(self) -> None:
        self._running: dict[object, _SlowCall] = {}
        self._gave_up_s = -math.inf

    @contextmanager
    def tracking(self) -> Iterator[None]:
        call = object()
        try:
            self._running[call] = _SlowCall(os.getpid(), threading.get_ident(), time.monotonic())
            yield
        finally:
            self._running.pop(call, None)

    def wait(self) -> None:
        began_s = time.monotonic()
        while ages_s := self._ages_of_others_s():
            now_s = time.monotonic()
            waited_s = now_s - began_s  # calls may follow each other without a gap
            if max(*ages_s, waited_s) >= SLOW_CALL_WAIT_MAX_S:
                self._gave_up_s = now_s
            is_starting = min(ages_s) < SLOW_CALL_START_S and waited_s < SLOW_CALL_START_S
            if now_s - self._gave_up_s < GIVEN_UP_FOR_S and not is_starting:
                return
            time.sleep(_POLL_INTERVAL_S)

    def _ages_of_others_s(self) -> list[float]:
        calls = [call for call in self._running.copy().values() if call.pid == os.getpid()]
        return [time.monotonic() - call.began_s for call in calls if call.caller != threading.get_ident()]


_CALLS: dict[object, _Claim] = {}
_FORKS: dict[object, _Claim] = {}
_SLOW_CALLS = _SlowCalls()


def delaying_forks() -> AbstractContextManager[None]:
    """Let no other thread fork during the block, which must not wait for the network."""
    return _claiming(WAIT_MAX_S)


@contextmanager
def delaying_forks_briefly() -> Iterator[None]:
    """Make the block a slow call. It may wait for the network, or run the application's code."""
    # The claim is for a fork that has just finished its wait for slow calls.
    with _SLOW_CALLS.tracking(), _claiming(SLOW_CALL_START_S):
        yield


def wait_for_slow_calls_first() -> None:
    """Have forks wait for slow calls before they run the hooks of the modules that have been imported so far.

    Some hooks take a lock until the fork is over, as that of `logging` does. The last hook to be registered runs first.
    """
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=_SLOW_CALLS.wait)


@contextmanager
def _claiming(time_max_s: float) -> Iterator[None]:
    call = object()
    try:
        _CALLS[call] = _new_claim(time_max_s)
        while _is_claimed_by_another_thread(_FORKS):
            del _CALLS[call]
            time.sleep(_POLL_INTERVAL_S)
            _CALLS[call] = _new_claim(time_max_s)
        yield
    finally:
        _CALLS.pop(call, None)


def _new_claim(time_max_s: float) -> _Claim:
    return _Claim(os.getpid(), threading.get_native_id(), time.monotonic() + time_max_s)


def _is_claimed_by_another_thread(claims: dict[object, _Claim]) -> bool:
    # This thread is running Python, so a signal handler or greenlet need not wait for what it has interrupted. A child
    # goes by the pid to ignore its parent's claims, because uWSGI may fork without calling any hook.
    for claim in claims.copy().values():
        is_current = claim.pid == os.getpid() and time.monotonic() < claim.expires_s
        if is_current and claim.thread_id != threading.get_native_id():
            return True
    return False


def _before_fork() -> None:
    _FORKS[threading.get_native_id()] = _new_claim(WAIT_MAX_S)
    while _is_claimed_by_another_thread(_CALLS):
        _FORKS[threading.get_native_id()] = _new_claim(WAIT_MAX_S)  # or else it could expire during this wait
        time.sleep(_POLL_INTERVAL_S)


def _after_fork() -> None:
    _FORKS.pop(threading.get_native_id(), None)


if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork)
wait_for_slow_calls_first()
