"""Inject a scenario's faults into the network, hosts and nodes of a simulated cluster.

Each kind of fault is a method, such as `_partition`, that injects one fault and schedules its recovery.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from onevalue.common.types import Generation
from onevalue.replication.admission import GENERATION_LEAP_MAX
from onevalue.simulation.cluster import Cluster, Host
from tests.simulation.checker import Checker
from tests.simulation.scenario import NETWORK_FAULTS, Scenario

STAYS_DOWN = 0.15
"""Share of crashed nodes that never come back."""

PARTITIONED_LEAVES = 0.5
"""With network faults, the fraction of leaves that happen during a partition, so that some peers miss them."""

POWER_CUTS_MAX = 2
"""Power cuts of the whole cluster in one run."""

CALM_LOSS_MAX = 0.05
"""A network that loses at most this fraction of packets counts as healthy."""


class Faults:
    """The fault injector of one run.

    Args:
        scenario: the kinds and frequency of faults.
        cluster: the hosts and nodes.
        checker: notified of lost disks.
        start: restarts the node of a host.
        trace: called with a line for each fault.
    """

    def __init__(
        self,
        scenario: Scenario,
        cluster: Cluster,
        checker: Checker,
        start: Callable[[Host], None],
        trace: Callable[[str], object],
    ) -> None:
        self._scenario = scenario
        self._cluster = cluster
        self._checker = checker
        self._start = start
        self._trace = trace
        self._rng = Random(f"{scenario.seed} faults")
        self._active: dict[int, None] = {}  # faults under way that keep nodes from each other
        self._was_disturbed = False
        self._count = 0
        self._stopped = False
        self._power_cuts = 0
        self._permanently_down: dict[str, None] = {}

    def disturbed(self) -> bool:
        """Return whether a fault has separated nodes at any time since the last call."""
        link = self._cluster.network.link
        lately, self._was_disturbed = self._was_disturbed, False
        return lately or bool(self._active) or link.loss > CALM_LOSS_MAX or link.spikes > 0

    def begin(self) -> None:
        if self._scenario.faults:
            self._next()

    def stop(self) -> None:
        """End all network, disk and host faults, and start all nodes. A stall still runs to its end."""
        self._trace("the faults stop")
        self._stopped = True
        network = self._cluster.network
        network.cuts.clear()
        network.without_udp.clear()
        network.link = replace(network.link, loss=0.0, copies=0.0, spikes=0.0)
        self._active.clear()
        for host in self._cluster.hosts:
            host.disk.repair()
            node = host.node
            if node is not None:
                node.clock.step_s = 0.0
            elif host.name not in self._permanently_down:
                self._cluster.power_on(host)
                self._start(host)

    def _next(self) -> None:
        self._later(self._rng.expovariate(1 / self._scenario.fault_pause_s), self._inject)

    def _inject(self) -> None:
        kind = self._rng.choice(self._scenario.faults)
        self._trace(f"fault: {kind}")
        getattr(self, f"_{kind}")()
        self._next()

    def _later(self, delay_s: float, action: Callable[[], None]) -> None:
        def act() -> None:
            if not self._stopped:
                action()

        self._cluster.clock.call(delay_s, None, act)

    def _for(self, seconds: float, end: Callable[[], None]) -> None:
        """Call `end` after a delay. Until then, count the fault as one that separates nodes."""
        self._count += 1
        number = self._count
        self._active[number] = None
        self._was_disturbed = True

        def over() -> None:
            end()
            self._active.pop(number, None)

        self._later(seconds, over)

    # The network

    def _groups(self) -> tuple[list[str], list[str]]:
        hosts = [host.address for host in self._cluster.hosts]
        self._rng.shuffle(hosts)
        cut = self._rng.randrange(1, len(hosts))
        return hosts[:cut], hosts[cut:]

    def _cut(self, pairs: list[tuple[str, str]], seconds: float) -> None:
        cuts = self._cluster.network.cuts
        cuts.update(dict.fromkeys(pairs))

        def heal() -> None:
            for pair in pairs:
                cuts.pop(pair, None)

        self._for(seconds, heal)

    def isolate(self, host: Host, seconds: float) -> None:
        self._separate([host.address], [other.address for other in self._cluster.hosts if other is not host], seconds)

    def _divide(self, seconds: float) -> None:
        self._separate(*self._groups(), seconds)

    def _separate(self, left: list[str], right: list[str], seconds: float) -> None:
        both = [(a, b) for a in left for b in right]
        self._cut(both + [(b, a) for a, b in both], seconds)

    def _partition(self) -> None:
        self._divide(self._rng.uniform(1, 40))

    def _one_way(self) -> None:
        left, right = self._groups()
        self._cut([(a, b) for a in left for b in right], self._rng.uniform(1, 20))

    def _partial(self) -> None:
        left, right = self._groups()
        share = self._rng.random()
        pairs = [(a, b) for a in left for b in right if self._rng.random() < share]
        self._cut(pairs + [(b, a) for a, b in pairs], self._rng.uniform(1, 20))

    def _no_udp(self) -> None:
        without = self._cluster.network.without_udp
        address = self._any_host().address
        without[address] = None
        self._for(self._rng.uniform(2, 30), lambda: without.pop(address, None) and None)

    def _loss(self) -> None:
        network = self._cluster.network
        before = self._scenario.link
        network.link = replace(before, loss=self._rng.uniform(0.1, 0.6))

        def over() -> None:
            network.link = before

        self._for(self._rng.uniform(2, 20), over)

    # Hosts and nodes

    def _any_host(self) -> Host:
        return self._cluster.hosts[self._rng.randrange(len(self._cluster.hosts))]

    def _stall(self) -> None:
        node = self._any_host().node
        if node is not None:
            seconds = self._rng.uniform(0.3, 15)
            node.clock.stalled_until = self._cluster.clock.now + seconds
            self._for(seconds, lambda: None)

    def _slow(self) -> None:
        node = self._any_host().node
        if node is not None:
            node.clock.step_s = self._rng.uniform(0.0005, 0.02)

            def over() -> None:
                node.clock.step_s = 0.0

            self._for(self._rng.uniform(3, 20), over)

    def _crash(self) -> None:
        self._take_down(self._any_host())

    def _power(self) -> None:
        self._take_down(self._any_host(), power=True)

    def _wipe(self) -> None:
        host = self._any_host()
        if host.node is not None:
            self._take_down(host)
            host.disk.wipe()
            self._checker.wiped(host)

    def _move(self) -> None:
        """Give a host another address. Seed nodes keep theirs, or they could not be found."""
        host = self._any_host()
        if host.node is not None and host.index >= self._scenario.seeds:
            self._take_down(host)
            host.moves += 1

    def _take_down(self, host: Host, *, power: bool = False) -> None:
        if host.node is None:
            return
        self._trace(f"{host.name} at {host.address} goes down")
        self._cluster.crash(host, power=power)
        if self._rng.random() < STAYS_DOWN and self._is_spare(host):
            self._permanently_down[host.name] = None
        else:
            self._later(self._rng.choice((0.05, 1.0, 20.0)) * self._rng.random(), lambda: self._start_again(host))

    def _is_spare(self, host: Host) -> bool:
        """Return whether the host may stay down: some host that all nodes join must be left."""
        seeds = self._cluster.hosts[: self._scenario.seeds]
        left = [seed for seed in seeds if seed is not host and seed.name not in self._permanently_down]
        return bool(left)

    def _start_again(self, host: Host) -> None:
        self._cluster.power_on(host)
        self._start(host)

    def _restart_all(self) -> None:
        """Cut the power of all hosts. Do so rarely: all nodes dial each other then, which takes long to simulate."""
        if self._power_cuts < POWER_CUTS_MAX:
            self._power_cuts += 1
            for host in self._cluster.hosts:
                self._take_down(host, power=True)

    def _leave(self) -> None:
        """Make a node leave, possibly during a partition so that some nodes miss it."""
        host = self._any_host()
        if host.node is not None and host.node.service.running:
            if self._rng.random() < PARTITIONED_LEAVES and any(
                kind in NETWORK_FAULTS for kind in self._scenario.faults
            ):
                self._divide(self._rng.uniform(1, 10))
            self._cluster.stop(host).addCallback(lambda _: self._has_left(host))

    def _has_left(self, host: Host) -> None:
        if self._stopped:  # nothing else restarts it: it was still running when the faults ended
            self._start_again(host)
        else:
            self._later(self._rng.uniform(0, 10), lambda: self._start_again(host))

    def _broken_disk(self) -> None:
        disk = self._any_host().disk
        disk.broken = "database or disk is full"
        self._later(self._rng.uniform(1, 20), disk.repair)

    def _hanging_disk(self) -> None:
        disk = self._any_host().disk
        disk.hangs = True
        self._later(self._rng.uniform(1, 20), disk.repair)

    def _clock(self) -> None:
        host = self._any_host()
        host.wall_offset_s += self._rng.uniform(-1, 1) * self._rng.choice((10.0, 3600.0, 86400.0))
        if host.node is not None:
            host.node.clock.wall_offset_s = host.wall_offset_s

    def _leap(self) -> None:
        """Push a state, as the original program does, whose generation is as far ahead as is admitted."""
        node = self._any_host().node
        if node is not None and not node.parts.replicator.learning:
            leap = GENERATION_LEAP_MAX if self._rng.random() < 0.5 else self._rng.randrange(1, GENERATION_LEAP_MAX)
            state_class = type(node.current)  # that of the node's release
            state = state_class(Generation(node.current.generation + leap), self._rng.randrange(10))
            node.clock.callLater(0, node.parts.replicator.receive_original, state, node.clock.seconds())
