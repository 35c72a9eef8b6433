"""Keep forks out of our calls to OpenSSL.

Those calls run without the GIL, and take process-wide locks. A child that is forked meanwhile inherits such a lock as
held, and hangs in its first handshake. So a fork waits for the running calls, and new calls wait for the fork.

Each side first announces itself, and then looks for the other. A mutex would be simpler, but a signal handler can
interrupt its holder, and then wait for other threads, as `set_enabled` does.
"""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

WAIT_MAX_S = 5.0  # a call or fork that takes longer is stuck, and must not stop the other side too
_POLL_INTERVAL_S = 0.001


class _Claim(NamedTuple):
    pid: int
    thread_id: int
    expires_s: float


_CALLS: dict[object, _Claim] = {}
_FORKS: dict[object, _Claim] = {}


@contextmanager
def delaying_forks() -> Iterator[None]:
    """Let no other thread fork during the block, which must not wait for the network."""
    call = object()
    try:
        _CALLS[call] = _new_claim()
        while _is_claimed_by_another_thread(_FORKS):
            del _CALLS[call]
            time.sleep(_POLL_INTERVAL_S)
            _CALLS[call] = _new_claim()
        yield
    finally:
        _CALLS.pop(call, None)


def _new_claim() -> _Claim:
    return _Claim(os.getpid(), threading.get_native_id(), time.monotonic() + WAIT_MAX_S)


def _is_claimed_by_another_thread(claims: dict[object, _Claim]) -> bool:
    # This thread is running Python, so a signal handler or greenlet need not wait for what it has interrupted. A child
    # goes by the pid to ignore its parent's claims, because uWSGI may fork without calling any hook.
    for claim in claims.copy().values():
        is_current = claim.pid == os.getpid() and time.monotonic() < claim.expires_s
        if is_current and claim.thread_id != threading.get_native_id():
            return True
    return False


def _before_fork() -> None:
    _FORKS[threading.get_native_id()] = _new_claim()
    while _is_claimed_by_another_thread(_CALLS):
        _FORKS[threading.get_native_id()] = _new_claim()  # or else it could expire during this wait
        time.sleep(_POLL_INTERVAL_S)


def _after_fork() -> None:
    _FORKS.pop(threading.get_native_id(), None)


if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork)
