"""A write at one of three servers reaches a watcher at another. All systems write to disk first.

The peers keep one key for each flag, and take the writes at their leader. All clusters run at the same time and take
turns, so that a slow moment of the machine affects each of them. With TLS and tokens, the servers also encrypt what
they send to each other.

Distant servers each have a host in a `Network`, whose router delays the packets between hosts. The writer and the
watcher run on that router, so their own packets are not delayed, as for clients beside their servers.

Each write hashes a part of the document, which takes several times as long on a CPU without SHA instructions. So on
x86, further rows have nodes whose OpenSSL does not use those instructions.
"""

import platform
import statistics
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.lab.certificates import Authority
from tests.lab.network import Network, why_not
from tests.support.flags.company import TEAMS, described_flags
from tools.bench import peers, production
from tools.bench.delivery.systems import Consul, Etcd, EtcdGrpc, Flags, OneValue, System
from tools.bench.processes import Credentials, Server, cluster
from tools.bench.tables import table

OURS = "OneValue"
FLAG_COUNTS = (50, 5000)
DELAYS_MS = (1, 5, 20)
REST_S = 0.25  # before each write, so that caches are cold, as for a real switch
QUICK_SAMPLE_COUNT = 2
ONE_MACHINE_SAMPLE_COUNT = 100
OTHER_WRITES_PER_S = 10
SETTLE_S = 1.5  # for the other writes to use up any burst allowance
WRITES_PER_TURN = 10
WITHOUT_SHA = {"OPENSSL_ia32cap": ":~0x20000000"}  # masks that bit of CPUID
_numbers = count(100_000)


class Case(NamedTuple):
    """What is timed: the last of `write_count` writes in a row, each of a string of at least `size` bytes."""

    label: str
    size: int = 0
    write_count: int = 1
    sample_count: int = 30
    rest_s: float = REST_S


SWITCH = Case("one switch", sample_count=40)
LONG = Case("a write of 600 bytes", size=600)
FETCHED = Case("a write of 3,000 bytes", size=3000, sample_count=15)
SERIES = Case("the last of 20 writes in a row", write_count=20, sample_count=12, rest_s=1.2)
TO_PYTHON = Case("one switch, to Python's `watch()`")
BUSY = Case("one switch among ten other writes a second", sample_count=40)

Rows = dict[str, dict[str, list[float]]]  # milliseconds, by the row's label and the system's name


def one_switch(directory: Path, *, quick: bool) -> str:
    """From a switch at one server to a watcher at another, beside etcd and Consul. Distant servers need root."""
    if reason := why_not():
        return f"--switch is skipped: {reason}"
    rows = _measure_one_machine(directory, quick=quick)
    for delay_ms in DELAYS_MS[:1] if quick else DELAYS_MS:
        rows[f"servers {delay_ms} ms apart, {FLAG_COUNTS[0]} flags"] = _measure_apart(directory, delay_ms, quick=quick)
    return _table("From a switch to a watcher: median (95th percentile), ms", rows)


def other_writes(directory: Path, *, quick: bool) -> str:
    """The same on one machine, for longer writes, series of writes, and a Python program."""
    heading = "From a write to a watcher: median (95th percentile), ms"
    return _table(heading, _measure_sizes(directory, (LONG, FETCHED, SERIES), None, quick=quick))


def secure_writes(directory: Path, *, quick: bool) -> str:
    """The same with TLS and tokens, beside etcd."""
    heading = "With TLS and tokens: median (95th percentile), ms"
    authority = Authority.new(directory / "ca")
    return _table(heading, _measure_sizes(directory, (SWITCH, LONG, FETCHED, SERIES), authority, quick=quick))


def _measure_one_machine(directory: Path, *, quick: bool) -> Rows:
    """The clusters of all sizes take turns too, because their times are compared with each other."""
    flag_counts = FLAG_COUNTS[:1] if quick else FLAG_COUNTS
    with ExitStack() as stack:
        systems = {}
        for flag_count in flag_counts:
            for name, system in stack.enter_context(_systems(directory / str(flag_count), flag_count)).items():
                systems[f"one machine, {flag_count:,} flags", name] = system
        if platform.machine() == "x86_64":
            for flag_count in flag_counts:
                system = stack.enter_context(_without_sha(directory / f"{flag_count}-without-sha", flag_count))
                systems[f"one machine without SHA instructions, {flag_count:,} flags", OURS] = system
        times = _measure(systems, [SWITCH._replace(sample_count=ONE_MACHINE_SAMPLE_COUNT)], quick=quick)
    [times_ms] = times.values()
    rows: Rows = {}
    for label, name in systems:
        rows.setdefault(label, {})[name] = times_ms[label, name]
    return rows


def _measure_apart(directory: Path, delay_ms: int, *, quick: bool) -> dict[str, list[float]]:
    with (
        closing(Network(delay_s=delay_ms / 1000)) as network,
        network.router.inside(),
        _systems(directory / f"{delay_ms}ms", FLAG_COUNTS[0], network=network) as systems,
    ):
        return _measure(systems, [SWITCH], quick=quick)[SWITCH]


def _measure_sizes(directory: Path, cases: Sequence[Case], authority: Authority | None, *, quick: bool) -> Rows:
    rows = {}
    flag_counts = FLAG_COUNTS[:1] if quick else FLAG_COUNTS
    for flag_count in flag_counts:
        with _systems(directory / str(flag_count), flag_count, authority) as systems:
            times = _measure(systems, cases, quick=quick)
            times[TO_PYTHON] = _measure_programs(systems, directory, quick=quick)
            if authority is None and flag_count == max(flag_counts):
                times[BUSY] = _measure_busy(systems, quick=quick)
        for case, times_ms in times.items():
            rows[f"{flag_count:,} flags: {case.label}"] = times_ms
    return rows


def _table(heading: str, rows: Rows) -> str:
    names = [*next(iter(rows.values()))]
    lines = []
    for label, times_ms in rows.items():
        lines.append((label, *(_summary(times_ms.get(name)) for name in names)))
    return table((heading, *names), lines)


@contextmanager
def _systems(
    directory: Path, flag_count: int, authority: Authority | None = None, network: Network | None = None
) -> Iterator[dict[str, System]]:
    directory.mkdir()
    flags = _flags(flag_count)
    with ExitStack() as stack:
        nodes = stack.enter_context(_nodes(directory, authority, network))
        systems: dict[str, System] = {OURS: OneValue(nodes, flags)}
        if authority is None and (servers := stack.enter_context(peers.etcd_servers(directory, 3, network=network))):
            systems["etcd, gRPC"] = EtcdGrpc(servers, flags)
        if servers := stack.enter_context(peers.etcd_servers(directory, 3, authority, network)):
            systems["etcd, JSON"] = Etcd(servers, flags)
        if authority is None and (servers := stack.enter_context(peers.consul_servers(directory, 3, network))):
            systems["Consul"] = Consul(servers, flags)
        for system in systems.values():
            stack.enter_context(closing(system))
            _warm_up(system)
        yield systems


@contextmanager
def _without_sha(directory: Path, flag_count: int) -> Iterator[System]:
    directory.mkdir()
    with cluster(3, directory, environ=WITHOUT_SHA) as nodes, closing(OneValue(nodes, _flags(flag_count))) as system:
        _warm_up(system)
        yield system


def _flags(flag_count: int) -> Flags:
    return {team: {**group, "release": "", "other": ""} for team, group in described_flags(flag_count).items()}


def _warm_up(system: System) -> None:
    """A team's first write takes longer."""
    for team in TEAMS:
        _delivery_ms(system, SWITCH, team, 0.0)


@contextmanager
def _nodes(directory: Path, authority: Authority | None, network: Network | None) -> Iterator[list[Server]]:
    with ExitStack() as stack:
        if authority is None:
            yield stack.enter_context(cluster(3, directory, network=network))
            return
        secured = production.Cluster(stack, directory / "nodes", authority)
        credentials = Credentials(str(authority.file), f"Bearer {secured.write_token}")
        yield [node._replace(credentials=credentials) for node in secured.nodes]


def _measure[K](systems: Mapping[K, System], cases: Sequence[Case], *, quick: bool) -> dict[Case, dict[K, list[float]]]:
    """Mix the cases, since they are compared too. Each system rests while the others take their turns."""
    rng = Random(0)
    turns = [case for case in cases for _ in range(QUICK_SAMPLE_COUNT if quick else case.sample_count)]
    rng.shuffle(turns)
    times: dict[Case, dict[K, list[float]]] = {case: {name: [] for name in systems} for case in cases}
    for case in turns:
        team = rng.choice(TEAMS)
        for name in rng.sample([*systems], len(systems)):
            times[case][name].append(_delivery_ms(systems[name], case, team, case.rest_s / len(systems)))
        if case.write_count > 1:
            time.sleep(REST_S)  # or a rate limit could delay the next case
    return times


def _measure_programs(systems: Mapping[str, System], directory: Path, *, quick: bool) -> dict[str, list[float]]:
    ours = systems[OURS]
    assert isinstance(ours, OneValue)
    with ours.program(directory):
        _warm_up(ours)
        return _measure({OURS: ours}, [TO_PYTHON], quick=quick)[TO_PYTHON]


def _measure_busy(systems: Mapping[str, System], *, quick: bool) -> dict[str, list[float]]:
    times_ms: dict[str, list[float]] = {name: [] for name in systems}
    for turn in range(1 if quick else BUSY.sample_count // WRITES_PER_TURN):
        for name, system in systems.items():
            rng = Random(turn)
            with _other_writes(system):
                for _ in range(QUICK_SAMPLE_COUNT if quick else WRITES_PER_TURN):
                    rest_s = rng.uniform(0.5, 1.0) * BUSY.rest_s
                    times_ms[name].append(_delivery_ms(system, BUSY, rng.choice(TEAMS), rest_s))
    return times_ms


def _delivery_ms(system: System, case: Case, team: str, pause_s: float) -> float:
    *earlier, text = (f"v{next(_numbers)}".ljust(case.size, "x") for _ in range(case.write_count))
    with closing(system.connect()) as writer:
        system.expect(team, "release")
        time.sleep(pause_s)
        for other in earlier:
            writer.prepare(team, "other", other)()
            writer.require_success()
        send = writer.prepare(team, "release", text)
        start_s = time.monotonic()
        send()
        system.receive(text)
        time_ms = 1000 * (time.monotonic() - start_s)
        writer.require_success()
    return time_ms


@contextmanager
def _other_writes(system: System) -> Iterator[None]:
    stopped = threading.Event()

    def write() -> None:
        rng = Random(0)
        next_s = time.monotonic()
        while not stopped.wait(next_s - time.monotonic()):
            with closing(system.connect()) as writer:
                writer.prepare(rng.choice(TEAMS), "other", f"v{next(_numbers)}")()
                writer.require_success()
            next_s += 1 / OTHER_WRITES_PER_S

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            time.sleep(SETTLE_S)
            yield
        finally:
            stopped.set()
        writing.result()


def _p95(times_ms: Sequence[float]) -> float:
    return statistics.quantiles(times_ms, n=20, method="inclusive")[-1]


def _summary(times_ms: Sequence[float] | None) -> str | None:
    if times_ms is None:
        return None
    return f"{statistics.median(times_ms):.1f} ({_p95(times_ms):.1f})"
