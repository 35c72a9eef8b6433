"""`python -m tests.drills.strict`: check a strict cluster of real processes under faults.

Five nodes, three of them voters, run in network namespaces. They are killed, stopped and partitioned, and their disks
are filled and wiped, while clients read and write on all of them. The checks match tests/simulation/strict.py: every
response carries a generation, and each generation has one write.
"""

import argparse
import json
import random
import shutil
import sys
import time
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Lock, Thread

from tests.drills.disks import fill, small_disk
from tests.lab.network import Network
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until

VOTERS = ("n1", "n2", "n3")
CLIENTS = 8
RESPONSE_TIME_MAX_S = 9.0
SETTLE_S = 40.0
"""Seconds after a lost disk within which the new one must vote."""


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
            elif value is not None and status in {412, 503}:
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


class Drill:
    def __init__(self, directory: Path, stack: ExitStack, seed: int) -> None:
        self.checker = Checker()
        self._over = Event()
        self._rng = random.Random(seed)
        self._network = Network()
        stack.callback(self._network.close)
        machines = [self._network.host() for _ in range(5)]
        hosts = [machine.address for machine in machines]
        options = ["--voters", ",".join(VOTERS)]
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

    def simulate(self, seconds: float) -> None:
        until(lambda: all(node.accepts_writes() for node in self.nodes), 40, "the voters decide")
        clients = [Thread(target=self._client, args=(number,), daemon=True) for number in range(CLIENTS)]
        for client in clients:
            client.start()
        end, reported = time.monotonic() + seconds, time.monotonic()
        while time.monotonic() < end and not self.checker.violations:
            time.sleep(self._rng.uniform(1, 6))
            fault = self._rng.choice(
                (self._kill, self._kill, self._stop, self._partition, self._partition, self._fill, self._wipe_disk)
            )
            fault()
            if time.monotonic() - reported > 60:
                reported = time.monotonic()
                print(f"{end - reported:.0f} s left; responses by status: {self.checker.responses}", flush=True)
        self._over.set()
        for client in clients:
            client.join(2 * RESPONSE_TIME_MAX_S)

    def _client(self, number: int) -> None:
        rng, count = random.Random(number), 0
        while not self._over.is_set():
            count += 1
            node, floor = rng.choice(self.nodes), self.checker.reported
            value = None if rng.random() < 0.2 else f"{number}-{count}"
            base = None
            headers: dict[str, str] = {}
            try:
                if value is not None and rng.random() < 0.4:
                    state = node.state()
                    base, headers = state["generation"], {"If-Match": f'"{state["tag"]}"'}
                if value is None:
                    response = node.request("GET", "/v1/value?consistent=yes", timeout_s=RESPONSE_TIME_MAX_S)
                else:
                    body = json.dumps(value).encode()
                    response = node.request("PUT", "/v1/value", body, timeout_s=RESPONSE_TIME_MAX_S, headers=headers)
                self.checker.verify(
                    response.status, response.json() if response.status == 200 else {}, value, floor, base
                )
            except (OSError, HTTPException, ValueError):
                self.checker.verify(0, {}, None, floor, None)  # open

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
        drill.simulate(60 * options.minutes)
        responses = drill.checker.responses
        print(
            f"{sum(responses.values())} operations; by status: {responses}; {len(drill.checker.violations)} violations"
        )
        return int(bool(drill.checker.violations))


if __name__ == "__main__":
    sys.exit(main())
