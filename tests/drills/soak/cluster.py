"""The node processes of the drill, each on its own host."""

import os
import re
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from threading import Event, Lock

from tests.drills.soak.evidence import FaultKind
from tests.lab.errors import LabError
from tests.lab.network import Host
from tests.lab.nodes import NodeProcess

JOIN_COUNT = 3
STARTING_MAX = 3  # a start takes a second of CPU, and more at once would starve the running nodes
READY_TIME_MAX_S = 120.0
READY_POLL_S = 0.25
NICENESS = 5  # the drill and its programs take the times, so they must not wait for the nodes
PUBLIC_PORT = 8017
OPTIONS = (
    *("--ofrep-public", f"0.0.0.0:{PUBLIC_PORT}"),
    *("--initial", "{}"),
    *("--debug-interval", "0"),
    *("--join-timeout", "60"),  # on a busy machine, a node with an empty disk must not found a new cluster
)


@dataclass(eq=False)
class Member:
    """A node across its restarts. `run` counts its starts, and `written_s` is when this run last accepted a write."""

    node: NodeProcess
    host: Host
    run: int = 0
    is_up: bool = False
    written_s: float | None = None

    @property
    def name(self):
        return self.node.name

    def resident_mib(self):
        status = Path(f"/proc/{self.node.process.pid}/status").read_text(encoding="ascii")
        found = re.search(r"VmRSS:\s*(\d+) kB", status)
        if found is None:
            raise LabError(f"{self.name} has ended")
        return int(found[1]) / 1024


class Cluster:
    """The first member is never restarted, so that a leak shows in its memory."""

    def __init__(self, hosts, directory, failures):
        self.members = []
        self._failures = failures
        self._closed = Event()
        self._spawning = Lock()
        options = (*OPTIONS, "--cluster-size", str(len(hosts)))
        for number, host in enumerate(hosts, 1):
            node = NodeProcess(f"n{number:03}", host.address, directory, options=options, machine=host)
            self.members.append(Member(node, host))

    def up(self):
        return [member for member in self.members if member.is_up]

    def start_others(self):
        """Start all members but the first, a few at a time."""
        pool = ThreadPoolExecutor(STARTING_MAX)
        try:
            list(pool.map(lambda member: self.start(member, self.up()[-JOIN_COUNT:]), self.members[1:]))
        finally:
            pool.shutdown(wait=False, cancel_futures=True)

    def start(self, member, peers):
        """Start a member that joins these peers, and wait until it is ready."""
        member.node.join = [peer.host.address for peer in peers]
        member.run += 1
        member.written_s = None
        with self._spawning:
            if self._closed.is_set():
                return
            member.node.spawn()
            os.setpriority(os.PRIO_PROCESS, member.node.process.pid, NICENESS)
        deadline_s = time.monotonic() + READY_TIME_MAX_S
        while not self._closed.wait(READY_POLL_S):
            if member.node.accepts_writes():
                member.is_up = True
                return
            if time.monotonic() > deadline_s:
                raise LabError(f"{member.name} was not ready {READY_TIME_MAX_S:g} s after its start")

    def stop(self, member, kind):
        if not member.node.process.running:
            self._note_crash(member)
        elif kind is FaultKind.RESTART:
            self._stop_gracefully(member)
        member.node.close()
        if kind is FaultKind.LOST_DISK:
            shutil.rmtree(member.node.data_dir)

    def _stop_gracefully(self, member):
        try:
            status = member.node.process.terminate()
        except LabError as error:
            self._failures.append(f"after SIGTERM, {error}")
            return
        if status not in {0, -signal.SIGTERM} and not self._closed.is_set():
            self._failures.append(f"after SIGTERM, {member.name} exited with status {status}")

    def note_crashes(self):
        for member in self.up():
            if not member.node.process.running:
                member.is_up = False
                self._note_crash(member)

    def _note_crash(self, member):
        self._failures.append(f"{member.name} exited by itself, with status {member.node.process.status}")

    def note_internal_errors(self):
        for member in self.members:
            if member.node.lines("Traceback (most recent call last)", all_runs=True):
                self._failures.append(f"{member.name} logged a traceback, in {member.node.log}")

    def close(self):
        """Kill all nodes, and let no thread start another."""
        with self._spawning:
            self._closed.set()
        for member in self.members:
            if member.node.process is not None:
                member.node.process.signal("KILL")  # all first, so that none reacts to the end of the others
        for member in self.members:
            member.node.close()
