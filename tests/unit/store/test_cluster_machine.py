"""A small simulated cluster under random faults and writes, which Hypothesis shrinks."""

import gc
from collections.abc import Sequence
from dataclasses import replace

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    rule,
)
from twisted.internet.defer import TimeoutError  # noqa: A004  # Twisted has its own
from twisted.logger import globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from onevalue.gossip.settings import LAN, LOCAL, SwimSettings
from onevalue.replication.admission import GENERATION_LEAP_MAX
from onevalue.simulation.cluster import Host, Settings
from onevalue.simulation.network import LATENCIES, Link
from onevalue.store.journal.journal import STALL_S
from onevalue.store.state import State
from tests.support.seeds import run_machine
from tests.support.simulation.checked_cluster import CheckedCluster
from tests.support.strategies import LONG_PROPERTY

LIVES = settings(LONG_PROPERTY, stateful_step_count=20)
"""The simulator's campaigns explore more."""

HOSTS_MAX = 5

RESUME_S = 1.0
"""After a repair, a journal refuses writes until its stalled transaction has ended."""

hosts = st.integers(0, HOSTS_MAX - 1)
"""Taken modulo how many there are."""

groups = st.integers(1, (1 << HOSTS_MAX) - 1)
"""A bit mask of hosts."""

pauses = st.sampled_from([0.0, 0.0, 0.002, 0.01, 0.1, 0.5, 2.0])
"""The pause after a rule. The third one ends within a commit."""

links = st.builds(
    Link,
    st.sampled_from(["lan", "lan", "wan"]).map(LATENCIES.__getitem__),
    loss=st.sampled_from([0.0, 0.0, 0.05]),
    copies=st.sampled_from([0.0, 0.0, 0.3]),
)

preconditions = st.sampled_from(["nothing", "nothing", "current", "current", "another"])


class ClusterMachine(RuleBasedStateMachine):
    """The possible events of a cluster, its hosts and its clients. Each rule but the first ends with a pause."""

    def __init__(self) -> None:
        super().__init__()
        self.checked: CheckedCluster | None = None

    @initialize(
        seed=st.integers(0, 1 << 16),
        size=st.sampled_from([3, 3, 4, HOSTS_MAX]),
        join=st.integers(1, 3),
        swim=st.sampled_from([LOCAL, LAN]),
        link=links,
        disk_s=st.sampled_from([0.01, 0.0005, 0.1]),
        calm_s=st.sampled_from([3.0, 0.0, 12.0, 12.0]),
        newcomer=st.booleans(),
    )
    def begin(
        self,
        seed: int,
        size: int,
        join: int,
        swim: SwimSettings,
        link: Link,
        disk_s: float,
        calm_s: float,
        newcomer: bool,
    ) -> None:
        self.checked = CheckedCluster(seed, size, join, link, Settings(swim=replace(swim, compression=False)))
        globalLogPublisher.addObserver(self.checked.observe)
        *others, last = self.checked.cluster.hosts
        for host in self.checked.cluster.hosts:
            host.disk.write_s = disk_s
        for host in others if newcomer else [*others, last]:
            self.checked.start(host)
        if calm_s:
            self.checked.pass_time(1.5)
            self._ask([self._host(0)] * 2, "nothing")
            self.checked.pass_time(calm_s - 1.5)
        if newcomer:
            self._begin_anew(last, 0.01)

    def _host(self, index: int) -> Host:
        return self._now.cluster.hosts[index % len(self._now.cluster.hosts)]

    @property
    def _now(self) -> CheckedCluster:
        assert self.checked is not None, "it has begun"
        return self.checked

    def _is_done(self, pause: float) -> None:
        self._now.checker.fault_free = False
        self._now.pass_time(pause)

    # What clients do

    @rule(where=st.lists(hosts, min_size=1, max_size=4), precondition=preconditions, pause=pauses)
    def write(self, where: list[int], precondition: str, pause: float) -> None:
        self._ask([self._host(index) for index in where], precondition)
        self._now.pass_time(pause)

    @rule(pause=pauses)
    def all_write(self, pause: float) -> None:
        self._ask(self._now.cluster.hosts, "current")
        self._now.pass_time(pause)

    def _ask(self, where: Sequence[Host], precondition: str) -> None:
        for host in where:
            if host.node is not None:
                self._now.clients.write_at(host, precondition)

    @rule(index=hosts, ahead=st.sampled_from([0, 1, 2, GENERATION_LEAP_MAX, GENERATION_LEAP_MAX + 1]), pause=pauses)
    def leap(self, index: int, ahead: int, pause: float) -> None:
        node = self._host(index).node
        if node is not None and not node.parts.replicator.learning:
            self._now.clients.push(node, ahead)
        self._now.pass_time(pause)

    @rule(hundredths=st.integers(1, 500))
    def time_passes(self, hundredths: int) -> None:
        self._now.pass_time(hundredths / 100)

    # What happens to nodes and hosts

    @rule(index=hosts, power=st.booleans(), back=st.booleans(), pause=pauses)
    def crash(self, index: int, power: bool, back: bool, pause: float) -> None:
        host = self._host(index)
        self._now.cluster.crash(host, power=power)
        if back:
            self._now.start(host)
        self._is_done(pause)

    @rule(index=hosts, moment=st.sampled_from([1.0, 0.75, 1.5, 0.5, 2.0, 3.0]), pause=pauses)
    def crash_when_overtaken(self, index: int, moment: float, pause: float) -> None:
        """Overtake a conditional write by another, and crash the node at a moment of its commit.

        The disk has the write after `write_s` at most, and the larger state after three times as long.
        """
        host = self._host(index)
        if host.node is not None and not host.node.parts.replicator.learning:
            self._ask([host], "current")
            self._now.clients.push(host.node, 2)
            self._now.pass_time(moment * host.disk.write_s)
            self._now.cluster.crash(host)
            self._now.start(host)
        self._is_done(pause)

    @rule(index=hosts, precondition=preconditions, pause=pauses)
    def lose_power_when_in_doubt(self, index: int, precondition: str, pause: float) -> None:
        host = self._host(index)
        if host.node is not None and not host.node.parts.replicator.learning:
            host.disk.repair()
            host.disk.syncs = False
            self._ask([host, host], precondition)
            self._now.pass_time(3 * host.disk.write_s)
            self._now.cluster.crash(host, power=True)
            host.disk.repair()
            self._now.start(host)
        self._is_done(pause)

    @rule(index=hosts, pause=pauses)
    def lose_disk(self, index: int, pause: float) -> None:
        host = self._host(index)
        self._now.cluster.crash(host)
        host.disk.wipe()
        self._now.checker.wiped(host)
        self._now.clients.wiped(host)
        self._now.checker.fault_free = False
        self._begin_anew(host, pause)

    def _begin_anew(self, host: Host, pause: float) -> None:
        self._now.start(host)
        for _ in range(3):
            self._ask([host], "nothing")
            self._now.pass_time(pause)

    @rule(index=hosts, pause=pauses)
    def stop(self, index: int, pause: float) -> None:
        host = self._host(index)
        if host.node is not None and host.node.service.running:
            self._now.cluster.stop(host)
        self._is_done(pause)

    @rule(group=groups, seconds=st.sampled_from([0.3, 1.0, 12.0]), pause=pauses)
    def stall(self, group: int, seconds: float, pause: float) -> None:
        until = self._now.cluster.clock.now + seconds
        for host in self._now.cluster.hosts:
            if host.node is not None and group >> host.index & 1:
                host.node.clock.stalled_until = max(host.node.clock.stalled_until, until)
        self._is_done(pause)

    @rule(
        index=hosts, how=st.sampled_from(["breaks", "hangs", "does not sync"]), precondition=preconditions, pause=pauses
    )
    def disk(self, index: int, how: str, precondition: str, pause: float) -> None:
        host = self._host(index)
        if how == "breaks":
            host.disk.broken = "database or disk is full"
        elif how == "hangs":
            host.disk.hangs = True
        else:
            host.disk.syncs = False
        self._ask([host, host], precondition)
        self._is_done(pause)

    # What happens to the network

    @rule(group=groups, both_ways=st.booleans(), writes=st.booleans(), pause=pauses)
    def cut(self, group: int, both_ways: bool, writes: bool, pause: float) -> None:
        cluster = self._now.cluster
        left = [host for host in cluster.hosts if group >> host.index & 1]
        right = [host for host in cluster.hosts if host not in left]
        cuts = [(a.address, b.address) for a in left for b in right]
        cluster.network.cuts.update(dict.fromkeys(cuts + [(b, a) for a, b in cuts if both_ways]))
        if writes:
            self._ask(left[:1] + right[:1], "nothing")
        self._is_done(pause)

    @rule(loss=st.sampled_from([0.0, 0.05, 0.3, 0.6]), pause=pauses)
    def lose(self, loss: float, pause: float) -> None:
        network = self._now.cluster.network
        network.link = replace(network.link, loss=loss)
        self._is_done(pause)

    @rule(what=st.sampled_from(["nodes", "disks", "cuts"]), pause=pauses)
    def repair(self, what: str, pause: float) -> None:
        if what == "cuts":
            self._now.cluster.network.cuts.clear()
        for host in self._now.cluster.hosts:
            if what == "nodes":
                self._now.start(host)
            elif what == "disks":
                host.disk.repair()
        self._now.pass_time(pause)

    # What always holds

    @invariant()
    def no_violation(self) -> None:
        if self.checked is not None:
            self.checked.check()

    def _stalled_disk(self) -> str | None:
        refusals = [node.parts.journal.refusal for node in self._now.cluster.nodes]
        return next(filter(None, refusals), None)

    def teardown(self) -> None:
        checked = self.checked
        if checked is None:
            return
        try:
            if checked.violation is None:
                checked.stop_faults()
                checked.wait_until(self._stalled_disk, RESUME_S)
                checked.settle()
        finally:
            globalLogPublisher.removeObserver(checked.observe)


@pytest.mark.slow
class ClusterMachineTests(SynchronousTestCase):
    @pytest.mark.seeded
    def test_random_cluster_histories(self) -> None:
        run_machine(ClusterMachine, settings(LIVES, max_examples=12))
        gc.collect()  # what a Deferred failed with unheard is logged then
        self.flushLoggedErrors(TimeoutError)

    def test_a_crash_may_lose_the_merge_of_an_acknowledged_write_but_not_the_write(self) -> None:
        """Host 4 merges a concurrent state while it commits its write, and crashes before it has saved the merge."""
        life, link = ClusterMachine(), Link(LATENCIES["lan"])
        life.begin(seed=23660, size=5, join=1, swim=LAN, link=link, disk_s=0.1, calm_s=3.0, newcomer=True)
        life.stall(group=27, seconds=12.0, pause=6.91)
        life.lose_disk(index=3, pause=2.0)
        life.all_write(pause=0.0)
        host, write = life.checked.cluster.hosts[4], life.checked.clients.last
        life.crash_when_overtaken(index=2, moment=1.0, pause=0.0)
        life.lose_power_when_in_doubt(index=2, precondition="nothing", pause=0.1)
        assert write.state.generation < host.node.current.generation
        life.crash(index=4, power=False, back=True, pause=0.0)
        assert host.node.current == write.state
        life.no_violation()
        life.teardown()

    def test_a_disk_that_stalled_without_a_waiting_write_takes_writes_after_its_repair(self) -> None:
        life, link = ClusterMachine(), Link(LATENCIES["lan"])
        life.begin(seed=0, size=3, join=1, swim=LAN, link=link, disk_s=0.1, calm_s=3.0, newcomer=False)
        host = life.checked.cluster.hosts[2]
        host.disk.hangs = True
        journal = host.node.parts.journal
        journal.probe()
        life.time_passes(hundredths=int(100 * STALL_S) + 1)
        assert journal.refusal is not None
        life.teardown()
        assert journal.durable == life.checked.clients.last.state

    def test_runs_are_deterministic(self) -> None:
        one, same, other = _outcome(7), _outcome(7), _outcome(8)
        assert one == same
        assert one != other


def _outcome(seed: int) -> tuple[int, int, list[State]]:
    life = ClusterMachine()
    link = Link(LATENCIES["lan"], loss=0.05, copies=0.3)
    life.begin(seed=seed, size=4, join=2, swim=LOCAL, link=link, disk_s=0.01, calm_s=3.0, newcomer=True)
    life.write(where=[0, 1, 1], precondition="current", pause=0.002)
    life.lose_disk(index=1, pause=0.1)
    life.crash(index=2, power=True, back=True, pause=0.5)
    life.cut(group=3, both_ways=False, writes=True, pause=2.0)
    life.stall(group=4, seconds=1.0, pause=0.0)
    life.disk(index=0, how="hangs", precondition="current", pause=0.5)
    life.stop(index=3, pause=2.0)
    life.teardown()
    assert life.checked is not None
    cluster = life.checked.cluster
    return cluster.network.digest, cluster.clock.steps, [node.current for node in cluster.nodes]
