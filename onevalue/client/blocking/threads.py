"""The background threads of the blocking client."""

import _thread
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path

from onevalue.client.blocking import signal_mask

OBSERVERS_HEAD_START_S = 0.002
"""How long a receipt and a cache file wait after a change. Their threads would compete with observers for the GIL."""

_POLL_INTERVAL_S = 0.002
_RUNNING: dict[object, int] = {}  # the process of each thread that has not finished
_EXITING_MAX = 64
_EXITING: deque[int] = deque(maxlen=_EXITING_MAX)  # the system's ids of the threads that finished last


def start_thread(target: Callable[[], object]) -> bool:
    """Run a function in a daemon thread. Return False if the process cannot start another thread.

    This avoids `threading.Thread`. Under gevent a thread is a greenlet, which survives a fork. `threading` forgets it
    at the fork, and raises KeyError when it ends.
    """

    def run() -> None:
        signal_mask.adopt(blocked)
        if (tracer := threading.gettrace()) is not None:  # for debuggers, as in `threading.Thread`
            sys.settrace(tracer)
        try:
            target()
        finally:
            _EXITING.append(threading.get_native_id())
            del _RUNNING[run]

    _RUNNING[run] = os.getpid()
    try:
        with signal_mask.blocking() as blocked:
            _thread.start_new_thread(run, ())
    except RuntimeError:
        del _RUNNING[run]
        return False
    return True


def thread_kind() -> object:
    """Return an object that changes when gevent patches the standard library."""
    return _thread.start_new_thread


def wait_for_threads(timeout_s: float) -> None:
    """Return when all threads that `start_thread` began in this process have finished, or the time is up."""
    end_s = time.monotonic() + timeout_s
    while _has_threads() and time.monotonic() < end_s:
        time.sleep(_POLL_INTERVAL_S)


def _has_threads() -> bool:
    if os.getpid() in list(_RUNNING.values()):
        return True
    # A finished thread still needs the GIL to free its objects. Only Linux shows when that is over.
    others = set(_EXITING) - {threading.get_native_id()}  # under gevent, all have the same id
    return any(Path(f"/proc/self/task/{native_id}").exists() for native_id in others)


class Worker:
    """Runs tasks in order, in a thread that starts with the first. Tasks must not raise.

    If more than `waiting_max` tasks wait, the oldest are dropped.
    """

    def __init__(self, waiting_max: int) -> None:
        self._tasks: deque[Callable[[], object]] = deque(maxlen=waiting_max)
        self._changed = threading.Condition()
        self._is_started = False
        self._is_busy = False
        self._is_closed = False

    def submit(self, task: Callable[[], object]) -> None:
        with self._changed:
            self._tasks.append(task)
            self._changed.notify_all()
            if not self._is_started:
                self._is_started = start_thread(self._run)

    def wait_until_idle(self, timeout_s: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._tasks and not self._is_busy, timeout_s)

    def close(self) -> None:
        """Let the thread exit after the tasks that are waiting."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _run(self) -> None:
        while self._run_next():
            pass

    def _run_next(self) -> bool:
        with self._changed:
            self._is_busy = False
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._tasks or self._is_closed)
            if not self._tasks:
                return False
            self._is_busy = True
            task = self._tasks.popleft()
        task()
        return True
