"""How long hundreds of real programs wait for a kill switch while their node fails.

All programs start at the failing node, and have three URLs, TLS and a token. They share one address, so most of their
receipts need a handshake. The time runs from the write's own timestamp until the last program has evaluated the flag as
off.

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
from tests.support.waiting import becomes_true, until
from tools.bench.failover import FAULTS, TYPED_AFTER_S, Fault
from tools.bench.failover_clusters import OneValueCluster
from tools.bench.tables import table

PYTHON_COUNT = 240
NODE_COUNT = 60
ROWS = ("no fault", "one node is killed", "one node is frozen", "one node is partitioned from the others")
FLAGS = ("shop.checkout", "shop.search")  # the programs name these too
SECOND_AFTER_S = 4.0  # the programs are then moving to other nodes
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
on = {"shop.checkout", "shop.search"}
assert all(flags.enabled(name, default=False) for name in on)
os.write(1, b"ready\\n")
for _ in flags:
    for name in [name for name in on if not flags.enabled(name, default=True)]:
        os.write(1, f"{name} off {time.time()}\\n".encode())
        on.remove(name)
"""


def fleet(directory: Path, *, quick: bool) -> str:
    """Two kill switches for 300 real programs in Python and Node.js, whose node fails. Needs root."""
    if reason := why_not():
        return f"--fleet is skipped: {reason}"
    counts = (2, 1) if quick else (PYTHON_COUNT, NODE_COUNT)
    rows = []
    for name in ROWS[-1:] if quick else ROWS:
        times_s = _last_programs_s(directory, FAULTS[name], *counts, 0 if quick else OTHER_WRITES)
        rows += zip((name, f"the same, typed again {SECOND_AFTER_S:g} s later"), times_s, strict=True)
        print(*rows[-2:], sep="\n", file=sys.stderr)
    return table((f"From a write to the last of {sum(counts)} programs, s", "OneValue"), rows)


def _last_programs_s(
    parent: Path, fault: Fault, python_count: int, node_count: int, other_writes: int
) -> list[float | str]:
    """Return a figure for each of FLAGS."""
    count = python_count + node_count
    with tempfile.TemporaryDirectory(dir=parent) as directory, closing(Network()) as network:
        cluster = OneValueCluster(network, Path(directory))
        cluster.start()
        cluster.type([*ONEVALUE, "set", *(f".{flag}=true" for flag in FLAGS)]).wait(START_TIME_MAX_S)
        log = Path(directory, "programs.log")
        command = [sys.executable, "-c", PROGRAMS, str(python_count), str(node_count)]
        _start(cluster, log, command + provider_command(NODE_PROGRAM), count)
        for number in range(other_writes):
            cluster.type([*ONEVALUE, "set", f".other={number}"]).wait(START_TIME_MAX_S)
            time.sleep(SETTLING_S)
        fault(cluster)
        commands = {}
        for flag, pause_s in zip(FLAGS, (TYPED_AFTER_S, SECOND_AFTER_S), strict=True):
            time.sleep(pause_s)
            commands[flag] = cluster.type([*ONEVALUE, "flag", f".{flag}", "off", "--json"])
        return [_last_program_s(log, flag, command, count) for flag, command in commands.items()]


def _last_program_s(log: Path, flag: str, command: Process, count: int) -> float | str:
    def times_s() -> list[float]:
        return [*map(float, re.findall(rf"{flag} off (.+)\n", log.read_text()))]

    if not becomes_true(lambda: len(times_s()) >= count, DELIVERY_TIME_MAX_S, 0.5):
        return f"over {DELIVERY_TIME_MAX_S:g}"
    command.wait(START_TIME_MAX_S)
    [state] = [line for line in command.output.splitlines() if line.startswith("{")]
    return max(times_s()) - json.loads(state)["time"]


def _start(cluster: OneValueCluster, log: Path, command: Sequence[str], count: int) -> None:
    log.touch()
    errors = log.with_suffix(".errors")
    host = cluster.client_hosts[1]
    Process("program", command, cluster.environ, cluster.directory, machine=host, stdout=log, stderr=errors)
    until(lambda: log.read_text().count("ready") >= count, START_TIME_MAX_S, "the programs have a value")
