"""How long a kill switch takes if it is typed just after a fault, beside etcd and Consul.

Every sample has a new cluster. The systems start together, and then get their faults one after the other.

A killed node refuses connections. A frozen node accepts them, and a host without power drops all packets. Clients can
still reach a partitioned node. For OneValue, the fault hits the first URL of the command and of one watcher. The other
watcher uses the third node.
"""

import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from functools import partial
from math import inf
from pathlib import Path
from statistics import median

from tests.lab.network import Host, Network, why_not
from tests.lab.programs import LIKE_SYSTEMD_S, Program
from tests.support.waiting import becomes_true
from tools.bench.failover_clusters import Cluster, ConsulCluster, EtcdCluster, OneValueCluster
from tools.bench.processes import POLL_S, TIMEOUT_S
from tools.bench.tables import table

ROUNDS = 3
SETTLING_S = 3.0  # so that no node is still busy with its start, and each watcher has its standby stream
TYPED_AFTER_S = 0.2
ALONE_S = 15.0  # by then, the survivor knows that it lacks a majority
RETYPED_WITHIN_S = 0.1
DELIVERY_TIME_MAX_S = 15.0
UNDISTURBED_S = 2.0
"""The next system gets its fault after this time at the latest. A switch that takes longer is waiting for a timeout."""

NewCluster = Callable[[Network, Path], Cluster]
Fault = Callable[[Cluster], None]


def _kill(count: int, cluster: Cluster) -> None:
    for host in cluster.hosts[:count]:
        cluster.processes[host].signal("KILL")


def _freeze(cluster: Cluster) -> None:
    cluster.processes[cluster.hosts[0]].signal("STOP")


def _partition(cluster: Cluster) -> None:
    cluster.network.partition(cluster.hosts[:1], cluster.hosts[1:])


def _power_off_two(cluster: Cluster) -> None:
    cluster.network.partition(cluster.hosts[:2])
    _kill(2, cluster)


def _leave_one_alone(cluster: Cluster) -> None:
    _power_off_two(cluster)
    time.sleep(ALONE_S)


FAULTS: dict[str, Fault] = {
    "no fault": lambda _: None,
    "one node is killed": partial(_kill, 1),
    "one node is frozen": _freeze,
    "one node is partitioned from the others": _partition,
    "two nodes are killed": partial(_kill, 2),
    "two nodes lose power": _power_off_two,
    f"the same, typed {ALONE_S:g} s later": _leave_one_alone,
}
QUICK_FAULT = "one node is killed"


class _Watcher(Program):
    """A system's watcher, which is restarted if it exits.

    Attributes:
        off_s: when it first printed that the switch is off; infinity until then.
    """

    def __init__(self, cluster: Cluster, host: Host) -> None:
        super().__init__(
            f"watcher-{host.address}",
            cluster.watcher(host),
            cluster.environ,
            cluster.directory,
            machine=host,
            pauses_s=LIKE_SYSTEMD_S,
        )
        self.off_s = inf
        self._cluster = cluster

    def on_line(self, line: str) -> None:
        super().on_line(line)
        if self._cluster.is_off(line):
            self.off_s = min(self.off_s, time.monotonic())


def failover(directory: Path, *, quick: bool) -> str:
    """A kill switch just after a fault, beside etcd and Consul. Needs root."""
    if reason := why_not():
        return f"--failover is skipped: {reason}"
    systems = _systems()
    rows = []
    for name in [QUICK_FAULT] if quick else FAULTS:
        rounds = []
        for _ in range(1 if quick else ROUNDS):
            rounds.append(_round(systems, FAULTS[name], directory))
            print(f"{name}:", *map(_format_time, rounds[-1]), sep="\t", file=sys.stderr)
        rows.append([name, *map(_cell, zip(*rounds, strict=True))])
    return table(["From typing a switch to two programs: median (worst), s", *systems], rows)


def _systems() -> dict[str, NewCluster]:
    """Consul is last, because its repeated command takes the most CPU time from the others."""
    systems: dict[str, NewCluster] = {"OneValue": OneValueCluster}
    if shutil.which("etcd") and shutil.which("etcdctl"):
        systems["etcd"] = EtcdCluster
    if shutil.which("consul"):
        systems["Consul"] = ConsulCluster
    return systems


def _round(systems: Mapping[str, NewCluster], fault: Fault, directory: Path) -> list[float]:
    """Return one time for each system."""
    with ExitStack() as stack, ThreadPoolExecutor(len(systems)) as threads:
        clusters = []
        for new_cluster in systems.values():
            scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
            clusters.append(new_cluster(stack.enter_context(closing(Network())), scratch))
        watchers = list(threads.map(partial(_start, stack), clusters))
        time.sleep(SETTLING_S)
        samples = []
        for cluster, its_watchers in zip(clusters, watchers, strict=True):
            samples.append(threads.submit(_time_switch, cluster, its_watchers, fault))
            wait(samples[-1:], UNDISTURBED_S)
        return [sample.result() for sample in samples]


def _start(stack: ExitStack, cluster: Cluster) -> list[_Watcher]:
    cluster.start()
    watchers = [_Watcher(cluster, host) for host in cluster.client_hosts]
    for watcher in watchers:
        watcher.start()
        stack.callback(watcher.stop)
    if not becomes_true(lambda: all(watcher.lines for watcher in watchers), TIMEOUT_S, POLL_S):
        errors = "".join(watcher.log.read_text()[-500:] for watcher in watchers)
        raise RuntimeError(f"{' '.join(watchers[0].command)} has printed no value: {errors}")
    return watchers


def _time_switch(cluster: Cluster, watchers: Sequence[_Watcher], fault: Fault) -> float:
    """Type the switch until its command succeeds. Return the time until all watchers have it, or infinity."""

    def delivered_s() -> float:
        return max(watcher.off_s for watcher in watchers)

    fault(cluster)
    time.sleep(TYPED_AFTER_S)
    start_s = time.monotonic()
    command = cluster.type(cluster.switch_off())
    while delivered_s() == inf and time.monotonic() - start_s < DELIVERY_TIME_MAX_S:
        time.sleep(RETYPED_WITHIN_S)
        if command.status not in (None, 0):
            command = cluster.type(cluster.switch_off())
    time_s = delivered_s() - start_s
    for process in [command, *cluster.processes.values()]:  # they would disturb the other systems
        process.close()
    return time_s


def _cell(times_s: Sequence[float]) -> str:
    if median(times_s) == inf:
        return _format_time(inf)
    return f"{_format_time(median(times_s))} ({_format_time(max(times_s))})"


def _format_time(time_s: float) -> str:
    if time_s == inf:
        return f"over {DELIVERY_TIME_MAX_S:g}"
    return f"{time_s:.2f}" if time_s < 1 else f"{time_s:.1f}"
