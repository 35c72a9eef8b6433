"""The cluster of a drill: real nodes, writers, one reader per node, and the final check.

Scenes inject the faults and declare the intended ones: a node that is down need not respond, and one that lost its disk
need not retain its writes.
"""

import itertools
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Self

from tests.drills.invariants import Evidence, Restart, faults
from tests.drills.reader import Reader
from tests.drills.records import Written
from tests.drills.report import Report
from tests.drills.writer import Writer, Writes
from tests.lab.errors import LabError
from tests.lab.network import Network
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.programs import Program, python_program
from tests.support.waiting import until
from tools.loopback import reserve_address

HISTORY_MAX = 10000
START_WITHIN_S = 30.0
AGREE_WITHIN_S = 10.0
"""The time allowed for convergence: two rounds of anti-entropy, plus a margin for a busy machine."""

NOTICE_WITHIN_S = 40.0
"""The time allowed to detect a failed member, which takes about 6 s with LAN timing."""

VALUES_BEGIN = 1000
_HELD = re.compile(r"holds (-?\d+) at generation (\d+),")


@dataclass(frozen=True, slots=True)
class Pace:
    """Failure detection speed and fault durations.

    Attributes:
        options: passed to each node.
        stop_s: how long a node is stopped (SIGSTOP).
        fault_s: the duration of other faults, and of normal operation before and after them.
    """

    options: tuple[str, ...]
    stop_s: float
    fault_s: float


DESK = Pace(options=(), stop_s=30.0, fault_s=3.0)
"""Production timing, for operators who watch the drill."""

QUICK = Pace(
    options=tuple(
        word
        for setting in (
            *("probe_interval_s=0.5", "probe_timeout_s=0.3", "suspicion_mult=6", "push_pull_interval_s=5"),
            *("join_retry_max_s=2", "reconnect_interval_s=1", "reap_interval_s=1"),
        )
        for word in ("--setting", setting)
    ),
    stop_s=7.0,
    fault_s=0.5,
)
"""For tests: failure detection takes about 4 s, and no less, since the machine may be busy."""


class Exercise:
    """One drill's cluster, as a context manager that stops all processes on exit.

    Args:
        directory: an empty directory for logs and data.
        report: receives the results of checks.
        pace: how long the drill waits and writes.
    """

    def __init__(self, directory: Path, report: Report, pace: Pace) -> None:
        self.directory = directory
        self.report = report
        self.pace = pace
        self.nodes: list[NodeProcess] = []
        self.at_end = ExitStack()  # what a scene has made, and is to be undone when the nodes are gone
        self._readers: dict[NodeProcess, Reader] = {}
        self._writers: list[Writer] = []
        self._writes = Writes()  # by the scene itself
        self._restarts: list[Restart] = []
        self._lost: list[NodeProcess] = []
        self._values = itertools.count(VALUES_BEGIN)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Stop processes and threads, then undo the scene's setup."""
        with self.at_end:
            for node in self.nodes:
                node.close()  # first: who waits for one of them waits no longer
            self.end_writers()
            for reader in self._readers.values():
                reader.end()

    def new_nodes(self, count: int = 3) -> list[NodeProcess]:
        hosts = [reserve_address() for _ in range(count)]
        options = ("--history-max", str(HISTORY_MAX), "--debug-interval", "0", *self.pace.options)
        return [NodeProcess(f"n{i}", host, self.directory, hosts, options) for i, host in enumerate(hosts, start=1)]

    def separate(self, nodes: Sequence[NodeProcess]) -> Network:
        """Give each of these new nodes a host of its own."""
        network = self.at_end.enter_context(closing(Network()))
        for node in nodes:
            node.machine = network.host()
            node.host = node.machine.address
        for node in nodes:
            node.join = [peer.host for peer in nodes]
        return network

    def start_program(self, name: str, source: str, environ: dict[str, str], **keywords: Any) -> Program:
        program = python_program(name, source, environ, self.directory, **keywords)
        self.at_end.callback(program.stop)
        return program

    def open(self, nodes: Sequence[NodeProcess]) -> None:
        """Start the nodes, wait until they know each other, and start a reader for each."""
        self.nodes += nodes
        start_all(nodes, START_WITHIN_S)
        self.all_alive()
        for node in nodes:
            reader = Reader(node)
            reader.start()
            self._readers[node] = reader

    def all_alive(self, within_s: float = START_WITHIN_S) -> float:
        """Wait until all nodes list each other as alive, and return the elapsed time."""
        wanted = {node.name: "alive" for node in self.nodes}

        def holds(node: NodeProcess) -> bool:
            return node.statuses() == wanted

        return sum(until(partial(holds, node), within_s, f"{node.name} sees all members alive") for node in self.nodes)

    def sees(self, node: NodeProcess, other: NodeProcess, status: str, within_s: float = NOTICE_WITHIN_S) -> float:
        what = f"{node.name} lists {other.name} as {status}"
        return until(lambda: node.statuses().get(other.name) == status, within_s, what)

    def write_through(self, *nodes: NodeProcess) -> None:
        """Start writing through each of these nodes, about 15 times per second."""
        for node in nodes:
            writer = Writer(node, self._values)
            writer.start()
            self._writers.append(writer)

    def open_written(self) -> list[NodeProcess]:
        """Start three nodes, with readers on all and writers on two."""
        nodes = self.new_nodes()
        self.open(nodes)
        self.report.done("clients write continuously through n1 and n2")
        self.write_through(*nodes[:2])
        self.work()
        return nodes

    def report_restart(self, node: NodeProcess, took_s: float) -> None:
        """Report what a restarted node logged, and how long it took to become ready."""
        self.report.seen(f"{node.name}, log", node.first_line("at generation"))
        self.report.seen(
            f"{node.name}, /readyz", f"{node.request('GET', '/readyz').text.strip()}, {took_s:.1f} s after its start"
        )

    def write(self, node: NodeProcess) -> int:
        """Write once and return the value. Raise LabError unless it is acknowledged."""
        value = next(self._values)
        if not self._writes.write(node, value):
            raise LabError(f"{node.name} did not accept a write: {self._writes.refusal or 'no answer'}")
        return value

    @contextmanager
    def between_writes(self) -> Iterator[None]:
        """Run a block while no write is in flight."""
        with ExitStack() as locks:
            for writer in self._writers:
                locks.enter_context(writer.in_request)
            yield

    def end_writers(self) -> None:
        for writer in self._writers:
            writer.end()

    def pause(self) -> None:
        """Wait while readers and writers continue."""
        time.sleep(self.pace.fault_s)

    def work(self, *, without: NodeProcess | None = None) -> None:
        """Wait until each writer has had a write acknowledged, except at a node that is down."""
        writers = [each for each in self._writers if each.node is not without]
        before = [len(each.writes.acknowledged) for each in writers]
        self.pause()
        until(
            lambda: all(len(w.writes.acknowledged) > b for w, b in zip(writers, before, strict=True)),
            START_WITHIN_S,
            "writes are acknowledged",
        )

    @contextmanager
    def away(self, node: NodeProcess) -> Iterator[None]:
        """Declare planned downtime for a node. Afterwards it must serve reads again."""
        self._readers[node].expect_downtime()
        yield
        self._readers[node].expect_responses()

    def restart_with_disk(self, node: NodeProcess) -> float:
        """Restart a node with its disk, and return how long it took to accept writes."""
        acknowledged = max(self.acknowledged_by(node), default=None)
        shown = self._readers[node].forget()
        begun = time.monotonic()
        node.spawn()
        until(node.accepts_writes, START_WITHIN_S, f"{node.name} accepts writes")
        took_s = time.monotonic() - begun
        held = self.loaded_at_start(node)
        if acknowledged is not None:
            newest = (acknowledged.generation, acknowledged.value)
            self._restarts.append(Restart(node.name, held, newest))
        if shown is not None and held < shown:
            self.report.value(
                f"{node.name} had served generation {shown[0]} and restarted with {held[0]}: what it had received from "
                "others was not on its disk yet"
            )
        return took_s

    def loaded_at_start(self, node: NodeProcess) -> tuple[int, int]:
        """Return the generation and value that the node loaded, according to the first line of its log."""
        for line in node.lines("at generation"):
            found = _HELD.search(line)
            if found:
                return int(found[2]), int(found[1])
        raise LabError(f"the log of {node.name} does not say what it holds")

    def disk_lost(self, node: NodeProcess) -> None:
        self._lost.append(node)
        self._readers[node].forget()

    @property
    def acknowledged(self) -> list[Written]:
        return [each for writes in self._all_writes for each in list(writes.acknowledged)]

    def acknowledged_by(self, node: NodeProcess) -> list[Written]:
        return [each for each in self.acknowledged if each.node == node.name]

    def failed_lines(self, *admitted: NodeProcess) -> list[str]:
        """Return the log lines about failed members, except the expected ones."""
        names = [node.name for node in admitted]
        return [
            f"{node.name}: {line}"
            for node in self.nodes
            for line in node.lines("member failed: ", all_runs=True)
            if not any(f"member failed: {name} " in line for name in names)
        ]

    @property
    def _all_writes(self) -> list[Writes]:
        return [*(writer.writes for writer in self._writers), self._writes]

    def verify(self, *, within_s: float = AGREE_WITHIN_S) -> None:
        """Stop the writers, wait for convergence, and report whether the guarantees held."""
        self.end_writers()
        took_s = until(self._agree, within_s, "all nodes hold the same state")
        final = {node.name: _written(node) for node in self.nodes}
        histories = {node.name: _tags(node) for node in self.nodes if node not in self._lost}
        reads = {node.name: reader.end() for node, reader in self._readers.items()}
        acknowledged = self.acknowledged
        found = faults(Evidence(acknowledged, histories, final, self._restarts, reads))
        one = next(iter(final.values()))
        self.report.value(
            f"all nodes hold {one.value} at generation {one.generation}, {took_s:.1f} s after the last write"
        )
        counts = ", ".join(
            f"{sum(each.node == node.name for each in acknowledged)} by {node.name}" for node in self.nodes
        )
        if not found:
            self.report.value(f"{len(acknowledged)} writes were acknowledged ({counts}); none is lost")
        slowest = ", ".join(
            f"{name} {each.succeeded} (slowest {each.slowest_s * 1000:.0f} ms)" for name, each in reads.items()
        )
        self.report.value(f"reads answered: {slowest}")
        for fault in found:
            self.report.fault(fault)

    def _agree(self) -> bool:
        return len({node.state()["tag"] for node in self.nodes}) == 1


def _written(node: NodeProcess) -> Written:
    state = node.state()
    return Written(state["generation"], state["value"], state["tag"], node.name)


def _tags(node: NodeProcess) -> frozenset[str]:
    entries = node.request("GET", f"/v1/history?limit={HISTORY_MAX}").json()["history"]
    return frozenset(entry["tag"] for entry in entries)
