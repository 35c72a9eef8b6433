"""The schedule of faults. It repeats in rounds: first a calm period, then restarts, in every other round a partition.

At full pace a round of two minutes has 33 restarts, so 30 minutes add 495 writers to those of the first starts.
"""

import time
from itertools import cycle
from threading import Semaphore

from tests.drills.soak.cluster import JOIN_COUNT
from tests.drills.soak.evidence import Fault, FaultKind

ROUND_MAX_S = 120.0
RESTART_INTERVAL_S = 2.4
RESTARTING_MAX = 4  # on a busy machine the restarts slow down, instead of starving the running nodes
NODES_PER_RESTARTING = 6  # so that each side of a partition always has a running node

# The phases of a round, as fractions of its length.
CALM_UNTIL = 0.3
PARTITION_FROM = 0.35
PARTITION_UNTIL = 0.6
RESTARTS_UNTIL = 0.95

KINDS = (FaultKind.KILL, FaultKind.LOST_DISK, FaultKind.RESTART, FaultKind.KILL, FaultKind.RESTART)


class Faults:
    """`spawn` runs a function in a thread, and the drill waits for those threads."""

    def __init__(self, cluster, network, evidence, rng, spawn, stopping):
        self._cluster = cluster
        self._network = network
        self._evidence = evidence
        self._rng = rng
        self._spawn = spawn
        self._stopping = stopping
        self._kinds = cycle(KINDS)
        self._slots = Semaphore(max(1, min(RESTARTING_MAX, len(cluster.members) // NODES_PER_RESTARTING)))

    def inject(self, begun_s, length_s, *, with_partition):
        """Run the part of a round that follows its calm period."""
        members = self._cluster.members
        minority = self._rng.sample(members, max(2, len(members) // 3))
        if with_partition:
            from_s = begun_s + PARTITION_FROM * length_s
            self._spawn(self._partition, minority, from_s, begun_s + PARTITION_UNTIL * length_s)
        due_s = begun_s + CALM_UNTIL * length_s
        while due_s < begun_s + RESTARTS_UNTIL * length_s and self._wait_until(due_s):
            if not self._slots.acquire(timeout=max(0.0, begun_s + length_s - time.monotonic())):
                return
            self._begin_restart(minority)
            due_s += RESTART_INTERVAL_S

    def _wait_until(self, due_s):
        return not self._stopping.wait(max(0.0, due_s - time.monotonic()))

    def _partition(self, minority, from_s, until_s):
        if not self._wait_until(from_s):
            return
        hosts = [member.host for member in minority]
        begun_s = time.monotonic()
        self._network.partition(hosts)
        self._wait_until(until_s)
        self._network.heal(hosts)
        names = frozenset(member.name for member in minority)
        self._evidence.faults.append(Fault(FaultKind.PARTITION, names, begun_s, time.monotonic()))

    def _begin_restart(self, minority):
        kind = next(self._kinds)
        member = self._choose_victim(kind)
        member.is_up = False
        # A node with an empty disk knows only its join addresses, so they must be on its side of the partition.
        side = [peer for peer in self._cluster.up() if (peer in minority) == (member in minority)]
        peers = self._rng.sample(side, min(JOIN_COUNT, len(side)))
        self._spawn(self._restart, member, kind, peers)

    def _choose_victim(self, kind):
        """Prefer a run that has written. The latest writer loses its disk, because that puts the most at risk."""
        candidates = [member for member in self._cluster.members[1:] if member.is_up]
        writers = [member for member in candidates if member.written_s is not None]
        if writers and kind is FaultKind.LOST_DISK:
            return max(writers, key=lambda member: member.written_s)
        return self._rng.choice(writers or candidates)

    def _restart(self, member, kind, peers):
        begun_s = time.monotonic()
        try:
            self._cluster.stop(member, kind)
            self._cluster.start(member, peers)
        finally:
            self._evidence.faults.append(Fault(kind, frozenset({member.name}), begun_s, time.monotonic()))
            self._slots.release()
