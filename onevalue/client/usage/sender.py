"""The thread that sends the reports of `onevalue.watch()`. No check waits for it, and the exit at most a second."""

import atexit
import os
import queue
import threading
import time
from collections.abc import Callable

from onevalue.client.blocking.log import LOG
from onevalue.client.blocking.threads import start_thread
from onevalue.client.plans import Outcome, Request
from onevalue.client.usage.reports import LAST_REPORT_TIME_MAX_S, PAUSE_S, Reports


class ReportSender:
    """Runs from the first stream until `end`. It outlives its watch, which may be collected before the exit."""

    def __init__(self, reports: Reports, send: Callable[[str, Request], Outcome]) -> None:
        self._reports = reports
        self._send = send
        self._pid = os.getpid()
        self._is_started = False
        self._endings: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._finished = threading.Event()

    def note_stream(self, url: str) -> None:
        self._reports.note_stream(url, time.monotonic())
        if not self._is_started:
            _RUNNING.add(self)
            self._is_started = start_thread(self._run)
            if not self._is_started:
                _RUNNING.discard(self)

    def note_disconnection(self) -> None:
        self._reports.note_disconnection()

    def end(self) -> None:
        """Have the last report sent. This takes no lock, so a finalizer may call it."""
        self._endings.put(None)

    def wait_for_end(self, timeout_s: float) -> None:
        if self._pid == os.getpid() and self._reports.url is not None:
            self._finished.wait(timeout_s)

    def _run(self) -> None:
        try:
            pause_s = self._reports.first_pause_s
            while not self._ends_within(pause_s):
                self._report(self._reports.due)
                pause_s = PAUSE_S
            self._report(self._reports.last)
        finally:
            _RUNNING.discard(self)
            self._finished.set()

    def _ends_within(self, timeout_s: float) -> bool:
        try:
            self._endings.get(timeout=timeout_s)
        except queue.Empty:
            return False
        return True

    def _report(self, build: Callable[[float], Request | None]) -> None:
        url = self._reports.url
        if url is None or self._pid != os.getpid():  # under gevent, this thread survives a fork
            return
        try:
            if (request := build(time.monotonic())) is not None:
                self._reports.note_outcome(self._send(url, request), time.monotonic())
        except Exception:  # noqa: BLE001  # a failed report affects nothing
            LOG.debug("cannot report the checked flags", exc_info=True)


_RUNNING: set[ReportSender] = set()


@atexit.register
def _send_last_reports() -> None:
    senders = list(_RUNNING)
    for sender in senders:
        sender.end()
    end_s = time.monotonic() + LAST_REPORT_TIME_MAX_S
    for sender in senders:
        sender.wait_for_end(max(0.0, end_s - time.monotonic()))
