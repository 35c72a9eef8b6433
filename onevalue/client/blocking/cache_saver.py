"""Save a watch's states in a thread, so that a slow disk delays no update. The Twisted client uses it too."""

import atexit
import math
import os
import threading
import time
import weakref
from collections.abc import Callable
from functools import partial

from onevalue.client.blocking.cache_file import REFRESH_INTERVAL_S, CacheFile
from onevalue.client.blocking.threads import OBSERVERS_HEAD_START_S, Worker
from onevalue.client.streams.held_state import Held

FLUSH_TIME_MAX_S = 1.0  # how long an exiting process waits for its cache files

SAVED_BYTES_PER_S = 4 * 1024 * 1024
"""After saving a state, a process pauses as if its disk were this slow. It then saves only the newest state."""


class CacheSaver:
    """Saves the states of one process.

    Args:
        on_attempt: called in the thread after each save, also if that has failed.
    """

    def __init__(self, cache: CacheFile, on_attempt: Callable[[], object] = lambda: None) -> None:
        self._cache = cache
        self._on_attempt = on_attempt
        self._pid = os.getpid()
        self._worker = Worker(waiting_max=1)
        self._is_hurried = threading.Event()
        self._last: Held | None = None
        self._saved_s = -math.inf
        _ALL.add(self)

    @property
    def has_begun(self) -> bool:
        return self._last is not None

    def save(self, held: Held, current_at: float | None = None) -> None:
        """Save a state that affects the file, and any other once a minute, which marks the file as current."""
        if not held.is_worth_saving:
            return
        last = self._last
        self._last = held
        is_refresh_due = time.monotonic() >= self._saved_s + REFRESH_INTERVAL_S
        if last is None or is_refresh_due or self._cache.is_affected(last, held):
            delay_s = 0.0 if last is None else OBSERVERS_HEAD_START_S  # the first read may wait for the first save
            self._saved_s = time.monotonic()
            self._worker.submit(partial(self._write, held, current_at, delay_s))

    def close(self) -> None:
        """Let the thread exit after the last save."""
        self._is_hurried.set()
        self._worker.close()

    def flush(self, timeout_s: float) -> None:
        if self._pid == os.getpid():
            self._is_hurried.set()
            self._worker.wait_until_idle(timeout_s)

    def _write(self, held: Held, current_at: float | None, delay_s: float) -> None:
        self._is_hurried.wait(delay_s)
        self._cache.save(held, current_at)
        self._on_attempt()
        self._is_hurried.wait(len(held.reading.state.text) / SAVED_BYTES_PER_S)


_ALL: weakref.WeakSet[CacheSaver] = weakref.WeakSet()


@atexit.register
def _flush_all() -> None:
    end_s = time.monotonic() + FLUSH_TIME_MAX_S
    for saver in list(_ALL):
        saver.flush(max(0.0, end_s - time.monotonic()))
