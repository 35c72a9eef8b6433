"""`python -m tests.drills.strict`: check a strict cluster of real processes under faults.

Five nodes, three of them voters, run in network namespaces. They are killed, stopped and partitioned, and their disks
are filled and wiped, while clients read and write on all of them. The checks match tests/simulation/strict.py: every
response carries a generation, and each generation has one write. tests/e2e/extras/test_linearizability.py also gives
the history of a short run to Porcupine.

`--minutes 30` makes a long run.
"""

import argparse
import random
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Lock
from typing import Any

from tests.drills.history import INITIAL_VALUE, Operation
from tests.lab.disks import fill, small_disk
from tests.lab.network import Network
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until

VOTERS = ("n1", "n2", "n3")
CLIENTS = 8
RESPONSE_TIME_MAX_S = 9.0
SETTLE_S = 40.0
"""Seconds after a lost disk within which the new one must vote."""

REFUSALS = frozenset({412, 503})
"""The statuses of a write that must never take effect."""

Fault = Callable[[], None]


class Checker:
    """Checks all responses. `violations` is empty while every guarantee holds."""

    def __init__(self) -> None:
        self.violations: list[str] = []
        self.responses: dict[int, int] = {}  # by HTTP status; 0: no response
        self.reported = 0  # the largest generation returned to a client
        self._written: dict[int, object] = {}
        self._refused: dict[object, None] = {}
        self._lock = Lock()

    def verify(self, status: int, state: dict[str, object], value: object, floor: int, base: int | None) -> None:
        """Check one response.

        Args:
            status: the HTTP status, or 0 without a response.
            state: the state in the response.
            value: what was to be written; None for a read.
            floor: the highest generation that was acknowledged when the request began.
            base: the generation that the write required; None for any.
        """
        with self._lock:
            self.responses[status] = self.responses.get(status, 0) + 1
            if status == 200:
                generation = state["generation"]
                assert isinstance(generation, int)
                if generation < floor + (value is not None):
                    self._report_violation(
                        f"{value or 'a read'} has generation {generation}, after a client saw {floor}"
                    )
                if base is not None and generation != base + 1:
                    self._report_violation(f"{value} has generation {generation}, which does not follow {base}")
                self._check_state(generation, state["value"])
                self.reported = max(self.reported, generation)
            elif value is not None and status in REFUSALS:
                self._refused[value] = None
                if value in self._written.values():
                    self._report_violation(f"{value} was refused with {status}, and is there")

    def _check_state(self, generation: int, value: object) -> None:
        if self._written.setdefault(generation, value) != value:
            self._report_violation(f"generation {generation} has {self._written[generation]} and {value}")
        if value in self._refused:
            self._report_violation(f"{value} was refused, and is there")

    def _report_violation(self, what: str) -> None:
        self.violations.append(what)
        print(f"VIOLATION: {what}", flush=True)


def _request(node: NodeProcess, method: str, path: str, **keywords: Any) -> tuple[int, dict[str, Any]]:
    """Return the status, which is 0 without a response, and the state of a successful response."""
    try:
        response = node.request(method, path, timeout_s=RESPONSE_TIME_MAX_S, **keywords)
        return response.status, response.json() if response.status == 200 else {}
    except OSError, HTTPException, ValueError:
        return 0, {}


class Drill:
    def __init__(self, directory: Path, stack: ExitStack, seed: int, *, is_strict: bool = True) -> None:
        self.checker = Checker()
        self.history: list[Operation] = []
        self._over = Event()
        self._rng = random.Random(seed)
        self._network = Network()
        stack.callback(self._network.close)
        machines = [self._network.host() for _ in range(5)]
        hosts = [machine.address for machine in machines]
        options = []
        self._read_path = "/v1/value"
        self.faults = [self._kill, self._partition, self._stop, self._fill, self._kill, self._partition]
        if is_strict:
            options = ["--voters", ",".join(VOTERS)]
            self._read_path += "?consistent=yes"
            self.faults.append(self._wipe_disk)
        self.nodes = []
        for number, machine in enumerate(machines, 1):
            disk = directory / f"disk{number}"
            stack.enter_context(small_disk(disk))
            node = NodeProcess(f"n{number}", machine.address, directory, hosts[:3], options, machine=machine)
            node.disk = disk
            self.nodes.append(node)
        for node in self.nodes:
            stack.callback(node.close)
            node.spawn()

    def run(self, faults: Iterable[Fault], pause_max_s: float = 0.0) -> None:
        """Cause one fault after the other. Each client pauses for up to `pause_max_s` between its requests."""
        until(lambda: all(node.accepts_writes() for node in self.nodes), SETTLE_S, "the nodes accept writes")
        until(lambda: all(len(node.statuses()) == len(self.nodes) for node in self.nodes), SETTLE_S, "all have joined")
        response = self.nodes[0].request("PUT", "/v1/value", INITIAL_VALUE, RESPONSE_TIME_MAX_S)
        assert response.status == 200, response.text
        until(lambda: all(node.state()["value"] == INITIAL_VALUE for node in self.nodes), SETTLE_S, "all are in sync")
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(self._client, number, pause_max_s) for number in range(CLIENTS)]
            try:
                for fault in faults:
                    time.sleep(self._rng.uniform(1, 6))
                    fault()
            finally:
                self._over.set()
        for client in clients:
            client.result()

    def random_faults(self, seconds: float) -> Iterator[Fault]:
        """Yield faults for so long, or until the first violation."""
        end, reported = time.monotonic() + seconds, time.monotonic()
        while time.monotonic() < end and not self.checker.violations:
            yield self._rng.choice(self.faults)
            if time.monotonic() - reported > 60:
                reported = time.monotonic()
                print(f"{end - reported:.0f} s left; responses by status: {self.checker.responses}", flush=True)

    def _client(self, number: int, pause_max_s: float) -> None:
        rng, count = random.Random(number), 0
        while not self._over.wait(rng.uniform(0, pause_max_s)):
            count += 1
            node = rng.choice(self.nodes)
            if rng.random() < 0.4:
                self._read(node)
            else:
                self._write(node, f"{number}-{count}", is_conditional=rng.random() < 0.4)

    def _read(self, node: NodeProcess) -> None:
        floor, call_ns = self.checker.reported, time.monotonic_ns()
        status, state = _request(node, "GET", self._read_path)
        if status == 200:
            read = Operation(is_write=False, value=state["value"], call_ns=call_ns, return_ns=time.monotonic_ns())
            self.history.append(read)
        self.checker.verify(status, state, None, floor, None)

    def _write(self, node: NodeProcess, value: str, *, is_conditional: bool) -> None:
        base: dict[str, Any] = {}
        headers = {}
        if is_conditional:
            status, base = _request(node, "GET", "/v1/value")
            if status != 200 or base["generation"] == 0:  # a wiped node has no value yet
                return
            headers["If-Match"] = f'"{base["tag"]}"'
        floor, call_ns = self.checker.reported, time.monotonic_ns()
        status, state = _request(node, "PUT", "/v1/value", body=value, headers=headers)
        if status not in REFUSALS:
            return_ns = time.monotonic_ns() if status == 200 else None
            self.history.append(
                Operation(is_write=True, value=value, call_ns=call_ns, return_ns=return_ns, expected=base.get("value"))
            )
        self.checker.verify(status, state, value, floor, base.get("generation"))

    # Faults -----------------------------------------------------------------------------------------------------------

    def _any(self) -> NodeProcess:
        return self._rng.choice(self.nodes)

    def _kill(self) -> None:
        node = self._any()
        node.close()
        time.sleep(self._rng.choice((0.0, 3.0)))
        node.spawn()

    def _stop(self) -> None:
        nodes = self._rng.sample(self.nodes, self._rng.randrange(1, 4))
        for node in nodes:
            node.process.signal("STOP")
        time.sleep(self._rng.uniform(0.5, 8))
        for node in nodes:
            node.process.signal("CONT")

    def _partition(self) -> None:
        side = [node.machine for node in self._rng.sample(self.nodes, self._rng.randrange(1, 4))]
        self._network.partition(side)
        time.sleep(self._rng.uniform(1, 12))
        self._network.heal(side)

    def _fill(self) -> None:
        ballast = fill(self._any().data_dir)
        time.sleep(self._rng.uniform(1, 6))
        ballast.unlink()

    def _wipe_disk(self) -> None:
        """Wipe a voter's disk while all voters are up, and wait until it votes again."""
        node = self._rng.choice(self.nodes[:3])
        other = next(each for each in self.nodes[:3] if each is not node)
        until(self._is_healthy, SETTLE_S, "all voters respond")
        epoch = self._epoch(other)
        node.close()
        shutil.rmtree(node.data_dir)
        began = time.monotonic()
        node.spawn()
        until(lambda: self._epoch(other) > epoch, SETTLE_S, f"the new disk of {node.name} votes")
        until(self._is_healthy, SETTLE_S, "all voters respond")
        print(f"the new disk of {node.name} votes after {time.monotonic() - began:.0f} s", flush=True)

    def _epoch(self, node: NodeProcess) -> int:
        """Raise ValueError while the node has none."""
        strict = node.request("GET", "/v1/status").json()["strict"]
        if strict is None or strict["era"] is None:
            raise ValueError(f"{node.name} has no epoch yet")
        return int(strict["era"])

    def _is_healthy(self) -> bool:
        """Return whether all voters are in one epoch and a write succeeds."""
        return len({self._epoch(node) for node in self.nodes[:3]}) == 1 and self.nodes[0].accepts_writes()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.drills.strict", description=__doc__)
    parser.add_argument("--minutes", type=float, default=30.0)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with TemporaryDirectory(prefix="onevalue-strict-") as directory, ExitStack() as stack:
        drill = Drill(Path(directory), stack, options.seed)
        drill.run(drill.random_faults(60 * options.minutes))
        responses = drill.checker.responses
        print(
            f"{sum(responses.values())} operations; by status: {responses}; {len(drill.checker.violations)} violations"
        )
        return int(bool(drill.checker.violations))


if __name__ == "__main__":
    sys.exit(main())
