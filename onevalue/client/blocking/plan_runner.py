"""Run a plan (../plans.py) with blocking I/O. ../twisted/plan_runner.py does the same with Twisted.

Attempts run in threads, so that the plan can go on without them. An abandoned attempt ends at its own timeout.
"""

import math
import queue
import time
from collections.abc import Callable

from onevalue.client.blocking.threads import start_thread
from onevalue.client.blocking.uwsgi_master import is_loading_application
from onevalue.client.plans import TIMED_OUT, Attempt, Finished, Lost, NotSent, Outcome, Plan, Request, Wait

Send = Callable[[str, Request, float], Outcome]
"""Sends a request to a URL, with a timeout."""


def sleep(pause: Wait) -> None:
    time.sleep(pause.time_s)


def run[T](plan: Plan[T], send: Send, pause: Callable[[Wait], None] = sleep) -> T:
    attempts = _Attempts(send)
    finished = None
    while True:
        try:
            wait = plan.send(finished)
        except StopIteration as end:
            result: T = end.value
            return result
        if wait.attempts:
            finished = attempts.wait_for(wait)
        else:
            pause(wait)
            finished = None


class _Attempts:
    def __init__(self, send: Send) -> None:
        self._send = send
        self._in_threads: set[Attempt] = set()
        self._cut_short: set[Attempt] = set()
        self._results: queue.SimpleQueue[Finished | Exception] = queue.SimpleQueue()

    def wait_for(self, wait: Wait) -> Finished | None:
        new = [attempt for attempt in wait.attempts if attempt not in self._in_threads]
        if new and len(wait.attempts) == 1 and wait.time_s >= new[0].timeout_s:  # nothing can happen meanwhile
            return self._run_here(new, math.inf)
        without_thread = [attempt for attempt in new if not self._start_in_thread(attempt)]
        if without_thread:
            return self._run_here(without_thread, wait.time_s)
        return self._next_result(wait)

    def _start_in_thread(self, attempt: Attempt) -> bool:
        if is_loading_application() or not start_thread(lambda: self._run_in_thread(attempt)):
            return False
        self._in_threads.add(attempt)
        return True

    def _run_in_thread(self, attempt: Attempt) -> None:
        try:
            self._results.put(Finished(attempt, self._send(attempt.url, attempt.request, attempt.timeout_s)))
        except Exception as error:  # noqa: BLE001  # the caller raises it
            self._results.put(error)

    def _next_result(self, wait: Wait) -> Finished | None:
        end_s = time.monotonic() + wait.time_s
        while True:
            try:
                result = self._results.get(timeout=None if end_s == math.inf else max(0.0, end_s - time.monotonic()))
            except queue.Empty:
                return None
            if isinstance(result, Exception):
                raise result
            if result.attempt in wait.attempts:
                return result

    def _run_here(self, attempts: list[Attempt], time_s: float) -> Finished | None:
        """Give each new attempt `time_s` in turn. A wait without new attempts repeats those that needed longer.

        A host that is out of threads must still be able to throw a kill switch.
        """
        new = [attempt for attempt in attempts if attempt not in self._cut_short]
        for attempt in new or attempts:
            outcome = self._send(attempt.url, attempt.request, min(attempt.timeout_s, time_s))
            if time_s >= attempt.timeout_s or outcome not in (Lost(TIMED_OUT), NotSent(TIMED_OUT)):
                return Finished(attempt, outcome)
            self._cut_short.add(attempt)
        return None
