"""Send the heartbeats of `onevalue watch --exec` to its node, from a background thread."""

import secrets
import threading
import time
from collections.abc import Mapping
from dataclasses import replace
from pathlib import PurePath
from typing import NamedTuple

from onevalue.client.blocking.nodes import Nodes
from onevalue.client.environment import variable
from onevalue.client.streams.receipts import Receipts
from onevalue.common.errors import UnreachableError
from onevalue.common.protocol.stream_ids import addressed_id, member_of
from onevalue.programs.reports.exec_progress import INTERVAL_S, Progress

TICK_S = 1.0

SIGN_OFF_TIME_MAX_S = 1.0


class _Target(NamedTuple):
    url: str
    member: str  # "" if no stream has named it, as with --own-writes. Heartbeats to it cannot be forwarded


class Heartbeat:
    """Reports to its home: the first member that responds, whose rollout stage the program reads.

    Heartbeats go to the URL of the current stream, and that member forwards them. While it cannot reach the home, it
    stands in for it. If both have the same URL, as behind a load balancer, it becomes the home.
    """

    def __init__(self, nodes: Nodes, program: str, progress: Progress, *, reports_runs: bool = False) -> None:
        self._nodes = nodes
        self.name = variable("ONEVALUE_PROGRAM") or PurePath(program).name
        self._token = secrets.token_hex(8)
        self._streaming = _Target("", "")
        self._recipient = _Target("", "")  # the member that has recorded the last heartbeat
        self._progress = progress
        self._reports_runs = reports_runs
        self._last_run = {"etag": ""}
        self._receipts: Receipts | None = None
        self._receipts_lock = threading.Lock()
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    def connected(self, url: str, member: str = "") -> None:
        """Note the current stream. The first call starts the heartbeats."""
        self._streaming = _Target(url, member)
        if self._thread is None:
            thread = threading.Thread(target=self._beat, args=(self._streaming,), daemon=True)
            thread.start()
            self._thread = thread

    def streaming(self, url: str, receipts: Receipts | None) -> None:
        """Like `connected`. Also add each run's result to the stream's receipts, for the count of programs."""
        self.connected(url, member_of(receipts.stream_id) if receipts else "")
        if receipts is not self._receipts:
            self._receipts = receipts
            self._update_receipts()

    def ended(self, etag: str, why: str | None) -> None:
        """Note a finished run. `why` is the reason for its failure, or None."""
        self._last_run = {"etag": etag, "failure": why or ""}
        self._update_receipts()

    def _update_receipts(self) -> None:
        with self._receipts_lock:
            if receipts := self._receipts:
                receipts.note_run(self._last_run)

    def sign_off(self) -> None:
        """Report that the watcher was stopped on purpose."""
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(SIGN_OFF_TIME_MAX_S)

    def _beat(self, home: _Target) -> None:
        self._recipient = home
        state = ""
        sent = None
        sent_s = 0.0
        while state != "stopped":
            state = "stopped" if self._stopped.is_set() else self._progress.state
            streaming = self._streaming
            if (state, self._last_run, streaming.url) != sent or time.monotonic() - sent_s >= INTERVAL_S:
                sent = state, self._last_run, streaming.url
                sent_s = time.monotonic()
                if streaming.url != home.url and streaming.member and home.member:
                    self._send_from_afar(home, streaming, state)
                elif self._report(home, state, self._last_run) == 409 and home != streaming:  # that member is gone
                    home = streaming
                    self._reports_runs = False  # the program may not be in the stages of the next member
                    self._report(home, state, {})
            self._stopped.wait(TICK_S)

    def _send_from_afar(self, home: _Target, streaming: _Target, state: str) -> None:
        last_run = self._last_run
        if self._report(home, state, last_run, via=streaming.url) == 409:
            # A stand-in gets only failures. Its rollouts would wait for a success with a stage that the program lacks.
            self._report(streaming, state, last_run if last_run.get("failure") else {})

    def _report(self, target: _Target, state: str, last_run: Mapping[str, str], via: str = "") -> int | None:
        """Like `_send`. Also sign off at the last recipient, which would take the watcher for frozen."""
        fields = {"state": state}
        if self._reports_runs:
            fields |= last_run
        status = self._send(_Target(via or target.url, target.member), fields, self._nodes.timeout_s)
        if status == 200:
            previous = self._recipient
            self._recipient = target
            if previous.member != target.member and previous.url != target.url:
                self._send(previous, {"state": "stopped"}, SIGN_OFF_TIME_MAX_S)
        return status

    def _send(self, target: _Target, fields: Mapping[str, str], timeout_s: float) -> int | None:
        """Return the response's status; None without one."""
        watcher_id = addressed_id(self._token, target.member) if target.member else self._token
        node = replace(self._nodes, urls=[target.url], timeout_s=timeout_s)
        try:
            return node.ask("/v1/heartbeat", {"id": watcher_id, "program": self.name, **fields}).status
        except UnreachableError:
            return None
