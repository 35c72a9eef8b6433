"""Send the heartbeats of `onevalue watch --exec` to its node, from a background thread."""

import secrets
import threading
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import PurePath

from onevalue.client.nodes import Nodes, variable
from onevalue.common.errors import UnreachableError
from onevalue.health.progress import INTERVAL_S, Progress

TICK_S = 1.0

SIGN_OFF_TIME_MAX_S = 1.0


class Heartbeat:
    def __init__(self, nodes: Nodes, program: str, progress: Progress) -> None:
        self._nodes = nodes
        self.name = variable("ONEVALUE_PROGRAM") or PurePath(program).name
        self._identity = {"id": secrets.token_hex(8), "program": self.name}
        self._progress = progress
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    def connected(self, url: str) -> None:
        """Start reporting to the first node that responds, which is taken to be the local one."""
        if self._thread is None:
            thread = threading.Thread(target=self._beat, args=(replace(self._nodes, urls=[url]),), daemon=True)
            thread.start()
            self._thread = thread

    def sign_off(self) -> None:
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(SIGN_OFF_TIME_MAX_S)

    def _beat(self, node: Nodes) -> None:
        sent, sent_s = "", 0.0
        while sent != "stopped":
            state = "stopped" if self._stopped.is_set() else self._progress.state
            if state != sent or time.monotonic() - sent_s >= INTERVAL_S:
                sent, sent_s = state, time.monotonic()
                with suppress(UnreachableError):
                    node.ask("/v1/heartbeat", {**self._identity, "state": state})
            self._stopped.wait(TICK_S)
