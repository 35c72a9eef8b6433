"""What a fleet's programs do to the other nodes when their own node dies or stalls.

After a death, the programs are one script that reconnects on the Python client's schedule, but searches for no better
node. That script needs a whole core, so a second one has their standby streams.

After a stall, they are real processes with `watch()`, and each needs at least three handshakes to move.
"""

import math
import os
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from tests.lab.certificates import Authority
from tests.lab.http_client import HTTP_PORT
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import environment
from tests.support.waiting import until
from tools.bench.processes import Server
from tools.bench.production import SHARING_TIME_S, STORM_POLL_S, Cluster, Figures, time_until
from tools.bench.production_programs import Programs
from tools.bench.tables import table

TIME_MAX_S = 60.0
OVER_TIME_MAX = f"over {TIME_MAX_S:.0f}"

SCRIPTED_COUNT = 3000
SWITCH_AFTER_DEATH_S = 0.2
CURL_COUNT = 20
CURL_INTERVAL_S = 0.2

REAL_COUNT = 240
STALL_S = 3.0
SWITCH_AFTER_STALL_S = 14.0
FIRST_REPORTS_S = 5.0  # programs report the flags that they evaluate within this time
CPU_SHARE = 0.05
CPU_PERIOD_S = 0.1  # as in a cgroup
CPU_POLL_S = 0.002

REAL_PROGRAMS = """
import os, sys, time
from onevalue import Watched, watch

for _ in range(int(sys.argv[1]) - 1):
    if not os.fork():
        break
    time.sleep(0.03)  # if all started at once, some would take another node
sys.addaudithook(lambda event, details: event == "socket.connect" and os.write(1, f"{details[1][0]}\\n".encode()))
for _ in watch():
    os.write(1, b"value\\n")
"""


def storms(directory: Path, *, quick: bool) -> str:
    """A kill switch while thousands of programs reconnect."""
    authority = Authority.new(directory / "ca")
    divisor = 60 if quick else 1
    figures: Figures = {}
    with ExitStack() as stack:
        figures |= _death(Cluster(stack, directory / "death", authority), SCRIPTED_COUNT // divisor)
    with ExitStack() as stack:
        figures |= _freeze(Cluster(stack, directory / "freeze", authority), SCRIPTED_COUNT // divisor)
    with ExitStack() as stack:
        figures |= _stall(Cluster(stack, directory / "stall", authority), REAL_COUNT // divisor, quick=quick)
    return table(("A storm of connections", "OneValue"), figures.items())


def _death(cluster: Cluster, count: int) -> Figures:
    victim, survivor, _ = cluster.nodes
    programs = Programs(count, cluster.hosts, HTTP_PORT, cluster.read_token)
    programs.keeps_connections.value = True
    with _with_standbys(programs) as groups:
        generation = max(programs.received[:]) + 1
        survivor_before_s = survivor.cpu_s()
        handshakes_before = programs.handshakes.value
        victim.process.close()
        time.sleep(SWITCH_AFTER_DEATH_S)
        with ThreadPoolExecutor(1 + CURL_COUNT) as pool:
            command = pool.submit(_flag_off_s, cluster)
            curls = [pool.submit(_curl_s, cluster, number * CURL_INTERVAL_S) for number in range(CURL_COUNT)]
        time_until(programs.confirmed, generation, time.monotonic())
        curls_s = [curl.result() for curl in curls]
        survivor_cpu_s = survivor.cpu_s() - survivor_before_s
        return {
            f"a node with {count:,} programs dies: `flag off`, s": command.result(),
            "from that write until the last program reads it, s": _last_program_s(cluster, groups, generation),
            "the CPU of the node that they move to, until all have confirmed the switch, s": survivor_cpu_s,
            f"curl at that node meanwhile: median of {CURL_COUNT} requests, s": statistics.median(curls_s),
            "the slowest of them, s": max(curls_s),
            "handshakes per program": (programs.handshakes.value - handshakes_before) / count,
        }


def _freeze(cluster: Cluster, count: int) -> Figures:
    programs = Programs(count, cluster.hosts, HTTP_PORT, cluster.read_token)
    label = f"a node with {count:,} programs freezes: from the write until the last program reads it, s"
    with _with_standbys(programs) as groups, _starved(cluster.nodes[0], TIME_MAX_S):
        generation = max(programs.received[:]) + 1
        _flag_off_s(cluster)
        return {label: _last_program_s(cluster, groups, generation)}


@contextmanager
def _with_standbys(programs: Programs) -> Iterator[list[Programs]]:
    """Run the programs, and yield each group of their streams."""
    groups = [programs, replace(programs, are_standbys=True)]
    with ExitStack() as stack:
        for group in groups:
            stack.enter_context(group.running())
            time_until(group.received, 1, time.monotonic())
        time_until(programs.confirmed, 1, time.monotonic())
        time.sleep(SHARING_TIME_S)
        yield groups


def _last_program_s(cluster: Cluster, groups: Sequence[Programs], generation: int) -> float:
    """Return the time from the newest write until each program has had it from one of its streams."""

    def arrival(number: int) -> float:
        arrivals = [group.received_at[number] for group in groups if group.received[number] >= generation]
        return min(arrivals, default=math.inf)

    numbers = range(groups[0].count)
    until(lambda: max(map(arrival, numbers)) < math.inf, TIME_MAX_S, "all programs have the switch", STORM_POLL_S)
    return max(map(arrival, numbers)) - cluster.client(1).get().state.time


def _curl_s(cluster: Cluster, delay_s: float) -> float:
    """Time a request on one new connection to the second node. It is a read, so that the programs get no more work."""
    command = ["curl", "--silent", "--fail", "--noproxy", "*", "--cacert", str(cluster.ca_file)]
    command += ["--oauth2-bearer", cluster.read_token, f"{cluster.urls[1]}/v1/value"]
    time.sleep(delay_s)
    start_s = time.monotonic()
    subprocess.run(command, capture_output=True, timeout=TIME_MAX_S, check=True)
    return time.monotonic() - start_s


def _stall(cluster: Cluster, count: int, *, quick: bool) -> Figures:
    with _real_programs(cluster, count) as log, ExitStack() as stack:
        time.sleep(0 if quick else FIRST_REPORTS_S)
        earlier_count = len(log.read_text().split())
        stack.enter_context(_starved(cluster.nodes[0], STALL_S))
        for node in cluster.nodes[1:]:
            stack.enter_context(_starved(node))
        cluster.client(1).patch({"banner": "sale"})  # the standbys deliver this write first
        time.sleep(STALL_S if quick else STALL_S + SWITCH_AFTER_STALL_S)
        connections = log.read_text().split()[earlier_count:]
        return {
            f"a slow node with {count} programs stalls: `flag off`, s": _flag_off_s(cluster),
            "connections that they open to the other nodes": str(sum(map(connections.count, cluster.hosts[1:]))),
        }


@contextmanager
def _real_programs(cluster: Cluster, count: int) -> Iterator[Path]:
    """Yield a file with a line for each value that a program gets, and the address of each of its connections."""
    log = cluster.directory / "programs.log"
    command = [sys.executable, "-c", REAL_PROGRAMS, str(count)]
    environ = _environment(cluster, cluster.read_token)
    with (
        log.open("ab") as out,
        subprocess.Popen(
            command, env=environ, cwd=cluster.directory, stdout=out, stderr=subprocess.DEVNULL, process_group=0
        ) as parent,
    ):
        try:
            until(lambda: log.read_text().count("value") >= count, TIME_MAX_S, "all programs have a value")
            yield log
        finally:
            os.killpg(parent.pid, signal.SIGKILL)


@contextmanager
def _starved(node: Server, stall_s: float = 0.0) -> Iterator[None]:
    """Stall a node, and then stop it whenever it has used its share of a core. A cgroup would need root."""
    ended = threading.Event()

    def stop_for(time_s: float) -> None:
        os.kill(node.process.pid, signal.SIGSTOP)
        ended.wait(time_s)
        os.kill(node.process.pid, signal.SIGCONT)

    def throttle() -> None:
        stop_for(stall_s)
        while not ended.is_set():
            start_s = time.monotonic()
            before_s = node.cpu_s()
            while node.cpu_s() - before_s < CPU_SHARE * CPU_PERIOD_S and not ended.is_set():
                time.sleep(CPU_POLL_S)
            stop_for(start_s + (node.cpu_s() - before_s) / CPU_SHARE - time.monotonic())

    with ThreadPoolExecutor(1) as pool:
        throttling = pool.submit(throttle)
        try:
            yield
        finally:
            ended.set()
            throttling.result()


def _flag_off_s(cluster: Cluster) -> float | str:
    """Return the time until the command succeeds. An operator would repeat it after a failure."""
    command = [*ONEVALUE, "flag", ".shop.feature_0", "off"]
    environ = _environment(cluster, cluster.write_token)
    start_s = time.monotonic()
    with suppress(subprocess.TimeoutExpired):
        while (left_s := start_s + TIME_MAX_S - time.monotonic()) > 0:
            run = subprocess.run(
                command, env=environ, cwd=cluster.directory, capture_output=True, timeout=left_s, check=False
            )
            if run.returncode == 0:
                return time.monotonic() - start_s
    return OVER_TIME_MAX


def _environment(cluster: Cluster, token: str) -> dict[str, str]:
    return {**environment(cluster.directory), **cluster.variables(token), "ONEVALUE_CA_FILE": str(cluster.ca_file)}
