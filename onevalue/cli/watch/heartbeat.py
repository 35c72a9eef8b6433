"""Send the heartbeats of `onevalue watch --exec` to its node, from a background thread."""

import secrets
import threading
import time
from dataclasses import replace
from pathlib import PurePath
from typing import NamedTuple

from onevalue.client.nodes import Nodes, variable
from onevalue.common.errors import UnreachableError
from onevalue.common.stream_ids import addressed_id
from onevalue.programs.progress import INTERVAL_S, Progress

TICK_S = 1.0

SIGN_OFF_TIME_MAX_S = 1.0


class _Target(NamedTuple):
    url: str
    member: str  # "" if the node's release cannot take forwarded heartbeats


class Heartbeat:
    """Reports to the first member that responds, which is taken to be the local one, until that leaves or fails."""

    def __init__(self, nodes: Nodes, program: str, progress: Progress, *, reports_runs: bool = False) -> None:
        self._nodes = nodes
        self.name = variable("ONEVALUE_PROGRAM") or PurePath(program).name
        self._token = secrets.token_hex(8)
        self._streaming = _Target("", "")
        self._progress = progress
        self._reports_runs = reports_runs
        self._last_run = {"etag": ""}
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    def connected(self, url: str, member: str = "") -> None:
        """Note the current stream. The first call starts the heartbeats."""
        self._streaming = _Target(url, member)
        if self._thread is None:
            thread = threading.Thread(target=self._beat, args=(self._streaming,), daemon=True)
            thread.start()
            self._thread = thread

    def ended(self, etag: str, why: str | None) -> None:
        """Note a finished run. `why` is the reason for its failure, or None."""
        self._last_run = {"etag": etag, "failure": why or ""}

    def sign_off(self) -> None:
        """Report that the watcher was stopped on purpose."""
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(SIGN_OFF_TIME_MAX_S)

    def _beat(self, target: _Target) -> None:
        state = ""
        sent = None
        sent_s = 0.0
        while state != "stopped":
            state = "stopped" if self._stopped.is_set() else self._progress.state
            if (state, self._last_run) != sent or time.monotonic() - sent_s >= INTERVAL_S:
                sent = state, self._last_run
                sent_s = time.monotonic()
                if self._send(target, state) == 409 and target != self._streaming:  # that member is gone
                    target = self._streaming
                    self._reports_runs = False  # the program may not be in the stages of the next member
                    self._send(target, state)
            self._stopped.wait(TICK_S)

    def _send(self, target: _Target, state: str) -> int | None:
        """Return the response's status; None without one."""
        watcher_id = addressed_id(self._token, target.member) if target.member else self._token
        node = replace(self._nodes, urls=[target.url])
        progress = {"id": watcher_id, "program": self.name, "state": state}
        if self._reports_runs:
            progress |= self._last_run
        try:
            return node.ask("/v1/heartbeat", progress).status
        except UnreachableError:
            return None
