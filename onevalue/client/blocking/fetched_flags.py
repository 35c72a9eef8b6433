"""Flags for a process that is suspended between its calls, and so cannot keep a stream open."""

import os
import secrets
import threading
from collections.abc import Callable
from contextlib import closing
from typing import Any

from onevalue.client.blocking.log import LOG
from onevalue.client.blocking.nodes import Nodes, here
from onevalue.client.blocking.subscription import Disconnected, Subscription
from onevalue.client.flags.reader import FlagReader
from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.outage_log import OutageLog
from onevalue.client.streams.watching import Received
from onevalue.common.protocol.usage_report import Declaration
from onevalue.document.values import Value


class FetchedFlags(FlagReader):
    """Flags that change only in `refresh`. As in a watch, no key goes back to an older value.

    Args:
        nodes: by default, those of ONEVALUE_URL.
    """

    def __init__(self, nodes: Nodes | None = None) -> None:
        super().__init__()
        self._nodes = nodes or here()
        self._follower = StateFollower(declaration=Declaration.NONE)
        self._current: Value = None
        self._urls = list(self._nodes.urls)  # the one that responded last comes first
        self._fetches_by_pid: dict[int, _Fetches] = {}  # a forked process must not wait for its parent's fetch

    @property
    def value(self) -> Any:
        """The document, which you must not modify; None until a node has responded."""
        return self._current

    def refresh(self) -> bool:
        """Fetch what has changed. If no node responds, log a warning, keep the flags, and return False.

        Any number of threads may call this at once.
        """
        return self._fetches_by_pid.setdefault(os.getpid(), _Fetches()).share_next(self._fetch)

    def _fetch(self) -> bool:
        outages = OutageLog(self._nodes.urls, LOG.warning)
        subscription = Subscription(self._nodes, self._follower, secrets.SystemRandom(), urls=self._urls)
        with closing(subscription.__iter__()) as events:
            for event in events:
                if isinstance(event, Received) and self._follower.has_state and self._follower.reading is not None:
                    if event.readings:
                        self._current = self._nodes.place.read(event.readings[-1]).value
                    self._urls = sorted(self._urls, key=lambda url: url != event.url)
                    return True
                if isinstance(event, Disconnected):
                    outages.note_failure(event.url, event.reason)
                    if outages.have_all_failed:
                        break
        LOG.warning("no node has sent its value, continuing with the last flags or the defaults: %s", outages.reasons)
        return False

    def _document(self) -> Value:
        return self._current


class _Fetches:
    """Runs one fetch at a time. The callers that wait meanwhile share the next, so that timeouts do not add up."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._begun_count = 0
        self._ended_count = 0  # one less than `_begun_count` while a fetch runs
        self._has_succeeded = False  # the last fetch that has ended

    def share_next(self, fetch: Callable[[], bool]) -> bool:
        """Return the result of a fetch that begins after this call. A running one may have missed a kill switch."""
        with self._changed:
            number = self._begun_count + 1
            self._changed.wait_for(lambda: self._ended_count >= min(number, self._begun_count))
            if self._ended_count >= number:
                return self._has_succeeded
            self._begun_count = number
        has_succeeded = False
        try:
            has_succeeded = fetch()
        finally:
            with self._changed:
                self._ended_count = number
                self._has_succeeded = has_succeeded
                self._changed.notify_all()
        return has_succeeded
