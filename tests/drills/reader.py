"""Poll one node continuously, and record failed and non-monotonic reads."""

import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPException
from threading import Event, Thread

from tests.drills.records import Reads
from tests.lab.http_client import connect, request_on
from tests.lab.nodes import NodeProcess

POLL_S = 0.05
RECORDS_MAX = 100
"""The maximum number of failures, and of non-monotonic reads, that are recorded."""


class Reader(Thread):
    """Reads from one node until `end`. Failures during declared downtime are ignored.

    Args:
        node: the node to read from.
        clock: returns seconds, for timestamps.
    """

    def __init__(self, node: NodeProcess, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(name=f"reader of {node.name}", daemon=True)
        self.node = node
        self.reads = Reads()
        self.tried = 0
        self._clock = clock
        self._begun = clock()
        self._ended = Event()
        self._away = False
        self._lives = 0
        self._newest: tuple[int, int] | None = None

    def expect_downtime(self) -> None:
        self._away = True

    def expect_responses(self) -> None:
        self._away = False

    def forget(self) -> tuple[int, int] | None:
        """Return the newest state seen, and reset it, since the node restarts from its disk.

        Call this only during declared downtime.
        """
        assert self._away
        self._lives += 1
        shown, self._newest = self._newest, None
        return shown

    def end(self) -> Reads:
        self._ended.set()
        self.join()
        return self.reads

    def run(self) -> None:
        with self.node.machine.inside():  # once: to change the network takes long
            while not self._ended.wait(POLL_S):
                self._read()
                self.tried += 1

    def _read(self) -> None:
        excused, life, begun = self._away, self._lives, self._clock()
        try:
            with closing(connect(self.node.host, port=self.node.http_port)) as connection:
                int(request_on(connection, "GET", "/get").body)
                document = request_on(connection, "GET", "/v1/value").json()
            shown = (int(document["generation"]), int(document["value"]))  # a problem document has neither
        except (OSError, HTTPException, ValueError, KeyError) as error:
            if not (excused or self._away):
                self._record(self.reads.failures, f"a read failed {self._when(begun)}: {error!r}")
            return
        if not (excused or self._away):
            self.reads.slowest_s = max(self.reads.slowest_s, self._clock() - begun)
        self.reads.succeeded += 1
        if life != self._lives:  # a response from before the node exited
            return
        if self._newest is not None and shown < self._newest:
            step = f"from value {self._newest[1]} at generation {self._newest[0]} to {shown[1]} at {shown[0]}"
            self._record(self.reads.steps_back, f"went back {self._when(begun)}: {step}")
        self._newest = shown

    def _when(self, begun: float) -> str:
        return f"{begun - self._begun:.1f} s after the start"

    @staticmethod
    def _record(records: list[str], what: str) -> None:
        if len(records) < RECORDS_MAX:
            records.append(what)
