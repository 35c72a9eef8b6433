"""Decide when a process reports its checks, without I/O. The blocking client and the Twisted one share this."""

import json
from math import inf
from typing import Final

from onevalue.client.plans import Outcome, Request
from onevalue.client.responses import Response
from onevalue.client.usage.contents import contents_of
from onevalue.client.usage.recorder import Recorder
from onevalue.common.protocol.usage_report import REPEAT_INTERVAL_S, USAGE_PATH
from onevalue.common.types import Rng

CLIENT_VERSION: Final = "0.16.0"  # `RELEASE` of common/version.py, which the pure core cannot import

FIRST_PAUSE_MIN_S: Final = 0.5  # a program checks most of its flags just after it starts
FIRST_PAUSE_MAX_S: Final = 4.5
"""The pause is random. A kill switch would otherwise queue behind the reports of all programs that start together."""

PAUSE_S: Final = 4.0
LAST_REPORT_TIME_MAX_S: Final = 1.0

REFUSED_PAUSE_S: Final = 3600.0
"""A proxy that blocks the route will keep doing so. A new stream, which may go elsewhere, ends this pause."""

_PROGRAM_LENGTH_MAX: Final = 64  # as in a stream's header


class Reports:
    """A sender calls `due` after each pause, and passes the outcome of any request to `note_outcome`.

    Args:
        process: the id that the process sends with its streams.

    Attributes:
        first_pause_s: the pause after the first stream has begun.
        url: the node that the process follows; None while it is offline. Another thread may change it.
    """

    def __init__(self, recorder: Recorder, program: str, selector: str | None, process: str, rng: Rng) -> None:
        self.first_pause_s = rng.uniform(FIRST_PAUSE_MIN_S, FIRST_PAUSE_MAX_S)
        self.url: str | None = None
        self._recorder = recorder
        self._sender = {"program": _encodable(program[:_PROGRAM_LENGTH_MAX]), "select": _encodable(selector or "")}
        self._process = process
        self._rng = rng
        self._contents: dict[str, object] = {}
        self._is_new_stream = False
        self._connected_s = 0.0
        self._is_refused = False
        self._repeat_s = -inf
        self._retry_pause_s = 0.0

    def note_stream(self, url: str, now_s: float) -> None:
        """Report again to each new stream's node. The last one may have failed before it passed the report on."""
        if self.url is None:
            self._is_new_stream = True
            self._connected_s = now_s
        self.url = url

    def note_disconnection(self) -> None:
        self.url = None

    def due(self, now_s: float) -> Request | None:
        is_repeated = self._is_new_stream or now_s >= self._repeat_s
        is_waiting = self._is_refused or self._retry_pause_s > 0
        if not is_repeated and (is_waiting or not self._recorder.has_changed):
            return None
        self._is_new_stream = False
        self._recorder.has_changed = False  # first, so that a concurrent check sets it again
        contents = contents_of(self._recorder)
        if not is_repeated and contents == self._contents:
            return None
        self._contents = contents
        return self._request(contents, now_s)

    def last(self, now_s: float) -> Request | None:
        if self._is_refused and not self._is_new_stream:
            return None
        return self._request({**contents_of(self._recorder), "ended": self._process}, now_s)

    def note_outcome(self, outcome: Outcome, now_s: float) -> None:
        status = outcome.status if isinstance(outcome, Response) else 503
        has_failed = status >= 500 or status == 429
        self._is_refused = not has_failed and status != 200
        if has_failed:
            self._repeat_s = now_s + self._retry_pause_s
            self._retry_pause_s = min(2 * self._retry_pause_s + PAUSE_S, REPEAT_INTERVAL_S)
            return
        self._retry_pause_s = 0.0
        interval_s = REFUSED_PAUSE_S if self._is_refused else REPEAT_INTERVAL_S
        self._repeat_s = now_s + self._rng.uniform(0.8 * interval_s, interval_s - PAUSE_S)

    def _request(self, contents: dict[str, object], now_s: float) -> Request:
        connected_s = max(0, int(now_s - self._connected_s))
        body = json.dumps({**self._sender, "version": CLIENT_VERSION, "connected_s": connected_s, **contents}).encode()
        return Request("POST", USAGE_PATH, body, {"Content-Type": "application/json"})


def _encodable(text: str) -> str:
    """Replace lone surrogates, as a stream's headers do. An argument that is not UTF-8 has them."""
    return text.encode(errors="replace").decode()
