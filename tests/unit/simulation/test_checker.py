"""The simulation's checker reports violations, and nothing else."""

from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation, Incarnation
from onevalue.gossip.settings import LOCAL
from onevalue.simulation.cluster import Cluster, Host, Settings, SimNode
from onevalue.simulation.network import LATENCIES, Link
from onevalue.store.state import State
from tests.simulation.checker import STABLE_S, Checker, Violation

SETTINGS = Settings(swim=replace(LOCAL, compression=False))


def state(generation: int, value: int = 7) -> State:
    return State(Generation(generation), value)


class CheckerTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(1, 3, Link(LATENCIES["lan"]), SETTINGS, self.starting)
        self.checker = Checker(self.cluster, fault_free=True)
        for host in self.cluster.hosts:
            self.start(host)
        self.wait(STABLE_S + 5)
        self.host = self.cluster.hosts[2]
        self.node = self.running(self.host)

    def start(self, host: Host) -> None:
        self.cluster.start(host, [self.cluster.hosts[0].address])

    def starting(self, node: SimNode, host: Host) -> None:
        self.checker.starting(node, host, self.cluster.hosts[:1])

    def running(self, host: Host) -> SimNode:
        assert host.node is not None
        return host.node

    def wait(self, seconds: int) -> None:
        for _ in range(seconds):
            self.cluster.clock.run_until(self.cluster.clock.now + 1.0, self.checker.after)
            self.checker.second()

    def write(self, host: Host, value: int) -> None:
        node = self.running(host)
        known = self.checker.known(node)
        writing = node.parts.writer.write(value)
        writing.addCallback(lambda made: self.checker.acknowledged(node, host, made, known))
        self.wait(1)
        self.successResultOf(writing)

    def check_violation(self, about: str, corrupt: Callable[[], object]) -> None:
        assert self.checker.violation is None
        corrupt()
        self.node.clock.callLater(0, int)
        with pytest.raises(Violation, match=about):
            self.wait_for_violation()

    def wait_for_violation(self) -> None:
        self.wait(2)
        if self.checker.violation is not None:
            raise Violation(self.checker.violation)

    def test_a_healthy_cluster_passes(self) -> None:
        self.write(self.host, 1)
        self.cluster.crash(self.host)
        self.wait(3)
        self.start(self.host)
        self.wait(5)
        self.write(self.host, 2)
        self.cluster.stop(self.cluster.hosts[1])
        self.wait(15)
        assert (self.checker.violation, self.checker.unsettled()) == (None, None)

    def test_the_visible_generation_must_be_monotonic(self) -> None:
        self.write(self.host, 1)
        self.check_violation("went from 1 at 1 back to 7 at 0", lambda: self.corrupt_current(state(0)))

    def corrupt_current(self, corrupted: State) -> None:
        self.node.parts.store._current = corrupted

    def test_the_durable_state_must_be_monotonic(self) -> None:
        self.write(self.host, 1)

        def corrupt() -> None:
            self.host.disk.contents = replace(self.host.disk.contents, state=state(0))

        self.check_violation("the disk of n00002 went from 1 at 1 to 7 at 0", corrupt)

    def test_the_own_incarnation_must_be_monotonic(self) -> None:
        states = self.node.embedded.serf.swim._states

        def corrupt() -> None:
            self.wait(1)
            states.table.put(replace(states.local, incarnation=Incarnation(0)), Random(1))

        self.check_violation("went from incarnation 1 back to 0", corrupt)

    def test_acknowledged_writes_must_be_on_disk(self) -> None:
        self.check_violation(
            "acknowledged 7 at 9, its disk has nothing",
            lambda: self.checker.acknowledged(self.node, self.host, state(9), None),
        )

    def test_a_restarted_node_has_what_it_acknowledged(self) -> None:
        self.write(self.host, 1)

        def corrupt() -> None:
            self.cluster.crash(self.host)
            self.host.disk.wipe()
            self.start(self.host)

        self.check_violation("starts with 42 at 0, but acknowledged 1 at 1", corrupt)

    def test_a_lost_disk_is_not_a_violation(self) -> None:
        self.write(self.host, 1)
        self.cluster.crash(self.host)
        self.host.disk.wipe()
        self.checker.wiped(self.host)
        self.start(self.host)
        self.wait(3)
        assert (self.checker.violation, self.running(self.host).current) == (None, state(1, 1))

    def test_a_write_must_exceed_states_that_others_have_long_had(self) -> None:
        self.write_and_restart()
        known = self.checker.known(self.node)
        assert known == state(1, 1)
        self.check_violation(
            "though others have held 1 at 1 for long",
            lambda: self.checker.acknowledged(self.node, self.host, state(1, 0), known),
        )

    def write_and_restart(self) -> None:
        self.write(self.cluster.hosts[0], 1)
        self.wait(STABLE_S)
        self.cluster.crash(self.host)
        self.start(self.host)
        self.node = self.running(self.host)

    def test_checks_are_relaxed_after_a_fault(self) -> None:
        assert self.checker.known(self.node) is None
        self.write_and_restart()
        assert self.checker.known(self.node) == state(1, 1)
        self.checker.disturbed()
        assert self.checker.known(self.node) is None

    def test_an_undisturbed_node_is_never_declared_failed(self) -> None:
        serf = self.node.embedded.serf
        self.check_violation(
            "n00002 calls n00000 failed",
            lambda: serf.swim._states._declare_dead("n00000", self.node.clock.seconds()),
        )

    def test_packets_have_a_limit(self) -> None:
        self.check_violation(
            "a packet of 10.0.0.3 has 1401 bytes, not 1400 at most",
            lambda: self.node.endpoint.send(bytes(1401), ("10.0.0.1", 7946)),
        )

    def test_queues_have_bounds(self) -> None:
        self.check_violation("the queue .* has 5000 entries, not 4096 at most", self.corrupt_queue)

    def corrupt_queue(self) -> None:
        queue = self.node.embedded.serf._broadcasts._events
        queue._entries_max = 9999
        for number in range(5000):
            queue.add(b"%d" % number)

    def test_every_node_makes_progress(self) -> None:
        self.checker.calm()
        assert self.checker.unsettled() == "n00000 has probed nobody since"
        self.wait(3)
        assert self.checker.unsettled() is None

    def test_a_diverged_node_is_named(self) -> None:
        assert self.checker.unsettled() is None
        self.corrupt_current(state(9))
        assert self.checker.unsettled() == "n00001 holds 42 at 0, and n00002 7 at 9"
        for host in self.cluster.hosts:
            self.running(host).parts.store._current = state(9)
        assert self.checker.unsettled() == "the disk of n00000 has nothing, its node 7 at 9"
        for host in self.cluster.hosts:
            host.disk.contents = replace(host.disk.contents, state=state(9))
        self.cluster.crash(self.cluster.hosts[1])
        assert self.checker.unsettled() == "n00000 takes for alive n00001"
        self.start(self.cluster.hosts[1])
        assert self.checker.unsettled() == "n00001 takes no writes"
