"""How long hundreds of real programs wait for a kill switch while their node fails.

All programs start at the failing node, and have three URLs, TLS and a token. The time runs from the write's own
timestamp until the last program has evaluated the flag as off.

The programs share the machine with the nodes. Linux divides the CPU evenly among sessions, so they all run in one.
"""

import json
import re
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from tests.lab.network import Network, why_not
from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process
from tests.lab.releases import PREVIOUS, ROOT, code_of
from tests.support.waiting import becomes_true, until
from tools.bench.failover import FAULTS, TYPED_AFTER_S, Fault
from tools.bench.failover_clusters import OneValueCluster
from tools.bench.tables import PREVIOUS_RELEASE, table

PYTHON_COUNT = 240
NODE_COUNT = 60
ROWS = ("no fault", "one node is killed", "one node is frozen", "one node is partitioned from the others")
START_TIME_MAX_S = 120.0
OTHER_WRITES = 2  # before the fault, so that no program runs its code for the first time
SETTLING_S = 4.0  # after each, for receipts, standby streams and the first reports of checks
DELIVERY_TIME_MAX_S = 30.0

NODE_PROGRAM = Path(__file__).with_name("fleet_program.mjs")
PROGRAMS = """
import os, subprocess, sys, time
from onevalue import Watched, watch  # before the forks, which then share this code

for _ in range(int(sys.argv[2])):
    subprocess.Popen(sys.argv[3:])
    time.sleep(0.2)
for _ in range(int(sys.argv[1]) - 1):
    if not os.fork():
        break
    time.sleep(0.03)  # if all started at once, some would take another node
flags = watch(cache_dir=False)
for _ in flags:
    os.write(1, b"ready\\n" if flags.enabled("shop.checkout", default=True) else b"off %f\\n" % time.time())
"""


def fleet(directory: Path, *, quick: bool) -> str:
    """A kill switch for 300 real programs in Python and Node.js, whose node fails. Needs root."""
    if reason := why_not():
        return f"--fleet is skipped: {reason}"
    counts = (PYTHON_COUNT // 20, NODE_COUNT // 20) if quick else (PYTHON_COUNT, NODE_COUNT)
    rows = []
    for name in ROWS:
        rows.append(
            [name, *(_last_program_s(directory, release, FAULTS[name], *counts) for release in (None, PREVIOUS))]
        )
        print(*rows[-1], sep="\t", file=sys.stderr)
    return table((f"From a write to the last of {sum(counts)} programs, s", "OneValue", PREVIOUS_RELEASE), rows)


def _last_program_s(parent: Path, release: str | None, fault: Fault, python_count: int, node_count: int) -> float | str:
    with tempfile.TemporaryDirectory(dir=parent) as directory, closing(Network()) as network:
        cluster = OneValueCluster(network, Path(directory), Path(code_of(release)) if release else ROOT)
        cluster.start()
        log = Path(directory, "programs.log")
        command = [sys.executable, "-c", PROGRAMS, str(python_count), str(node_count)]
        _start(cluster, log, command + provider_command(NODE_PROGRAM, release=release), python_count + node_count)
        for number in range(OTHER_WRITES):
            cluster.type([*ONEVALUE, "set", f".other={number}"]).wait(START_TIME_MAX_S)
            time.sleep(SETTLING_S)
        fault(cluster)
        time.sleep(TYPED_AFTER_S)
        cluster.type(cluster.switch_off())

        def times_s() -> list[float]:
            return [*map(float, re.findall(r"off (.+)\n", log.read_text()))]

        if not becomes_true(lambda: len(times_s()) >= python_count + node_count, DELIVERY_TIME_MAX_S, 0.5):
            return f"over {DELIVERY_TIME_MAX_S:g}"
        return max(times_s()) - _time_of_write(cluster)


def _start(cluster: OneValueCluster, log: Path, command: Sequence[str], count: int) -> None:
    log.touch()
    errors = log.with_suffix(".errors")
    host = cluster.client_hosts[1]
    Process("program", command, cluster.environ, cluster.directory, machine=host, stdout=log, stderr=errors)
    until(lambda: log.read_text().count("ready") >= count, START_TIME_MAX_S, "the programs have a value")


def _time_of_write(cluster: OneValueCluster) -> float:
    last_url = cluster.environ["ONEVALUE_URL"].rpartition(",")[2]
    command = cluster.type([*ONEVALUE, "get", "--json", "--url", last_url])
    command.wait(START_TIME_MAX_S)
    return json.loads(command.output)["time"]
