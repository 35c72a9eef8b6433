"""`onevalue once` on separate hosts, while nodes and clients are killed and the network is partitioned.

Set ONCE_ROUNDS=50 for more rounds.
"""

import os
import signal
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

import pytest_twisted

from onevalue.client.task_attempt import BUSY, FAILED
from tests.lab.network import Host, Network
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox, free_address
from tests.support.waiting import at_once, eventually, pause, started

ROUNDS = int(os.environ.get("ONCE_ROUNDS", "3"))
ONEVALUE = str(Path(sys.executable).with_name("onevalue"))
VOTERS = ("--task-voters", "n1,n2,n3")
ENVIRON = {name: os.environ[name] for name in ("PATH", "PYTHONPATH") if name in os.environ}
STATUS = 7
BEGUN_WITHIN_S = 40.0
ENDED_WITHIN_S = 150.0
"""Seconds that a call may take: it gives up after two minutes at the latest."""


def is_sleeping(pid: int) -> bool:
    return "(sleeping)" in Path(f"/proc/{pid}/status").read_text()


@dataclass
class Caller:
    node: Node
    directory: Path

    def once(self, *words: str) -> Process:
        command = [ONEVALUE, "once", "--url", self.node.host, *words]
        return Process(f"once at {self.node.name}", command, ENVIRON, self.directory, machine=self.node.machine)

    async def decides(self) -> bool:
        process = self.once("--list")
        return await process.ended(30) == 0


async def fleet(sandbox: Sandbox, hosts: Sequence[Host]) -> list[Caller]:
    join = [host.address for host in hosts[:3]]
    nodes = [
        Node(f"n{i}", host.address, sandbox.directory, join=join, options=VOTERS, machine=host)
        for i, host in enumerate(hosts, 1)
    ]
    sandbox.nodes += nodes
    await at_once(*(node.start() for node in nodes))
    callers = [Caller(node, sandbox.directory) for node in nodes]
    await at_once(*(eventually(each.decides, BEGUN_WITHIN_S, f"{each.node.name} has voters") for each in callers))
    return callers


async def kill_node(callers: Sequence[Caller], rng: Random) -> None:
    node = rng.choice(callers).node
    await node.kill()
    await pause(rng.uniform(0, 3))
    await node.start(ready=False)


async def cut(network: Network, hosts: Sequence[Host], rng: Random) -> None:
    side = rng.sample(hosts, rng.randrange(1, 3))
    network.partition(side)
    await pause(rng.uniform(0.5, 8))
    network.heal(side)


@pytest_twisted.ensureDeferred
async def test_a_command_never_runs_twice(sandbox: Sandbox, network: Network) -> None:
    hosts = [network.host() for _ in range(5)]
    callers, rng = await fleet(sandbox, hosts), Random(ROUNDS)
    for number in range(ROUNDS):
        name, runs = f"task-{number}", sandbox.directory / f"runs-{number}"
        line = f"echo run >> {runs}; sleep {rng.choice((0, 0.5, 3))}; exit {STATUS}"
        calls = [caller.once(name, "sh", "-c", line) for caller in callers]
        await pause(rng.uniform(0, 2))
        killed: list[Process] = []
        match number % 3:
            case 0:
                fault = started(kill_node(callers, rng))
            case 1:
                fault = started(cut(network, hosts, rng))
            case _:
                killed.append(rng.choice(calls))
                fault = started(killed[0].kill())
        statuses = await at_once(*(each.ended(ENDED_WITHIN_S) for each in calls))
        await fault
        results = [(each.name, each.status, each.output) for each in calls]
        count = runs.read_text().count("run") if runs.exists() else 0
        assert count == 1 or (count == 0 and killed), (number, results)
        lost = bool(killed) and FAILED in statuses
        assert set(statuses) <= {FAILED if lost else STATUS, *(each.status for each in killed)}, (number, results)


@pytest_twisted.ensureDeferred
async def test_a_task_is_run_again_only_on_request(sandbox: Sandbox) -> None:
    join = [free_address() for _ in range(3)]
    nodes = [sandbox.node(f"n{i}", host=host, join=join, options=VOTERS) for i, host in enumerate(join, 1)]
    await at_once(*(node.start() for node in nodes))
    runs = sandbox.directory / "runs"

    def start(host: str, *words: str) -> Process:
        return Process("once", [ONEVALUE, "once", "--url", host, *words], ENVIRON, sandbox.directory)

    async def once(host: str, *words: str) -> int:
        return await start(host, *words).ended(ENDED_WITHIN_S)

    fails, works = ("sh", "-c", f"echo run >> {runs}; exit 3"), ("sh", "-c", f"echo run >> {runs}")
    assert [await once(host, "migrate", *fails) for host in join] == [3, 3, 3]
    assert runs.read_text().count("run") == 1
    assert [await once(host, "--again", "migrate", *works) for host in join] == [0, 0, 0]
    assert runs.read_text().count("run") == 2
    assert await once(join[1], "--forget", "migrate") == 0
    assert await once(join[2], "migrate", *works) == 0
    assert runs.read_text().count("run") == 3

    async def is_busy() -> bool:
        return await once(join[1], "--no-wait", "slow", "false") == BUSY

    async def begins() -> bool:
        process = start(join[1], "--list")
        return await process.ended() == 0 and "slow" in process.output

    slow = start(join[0], "slow", "sleep", "300")
    await eventually(begins, 10, "the task begins")
    assert await is_busy()
    slow.signal("TERM")
    assert [await slow.ended(), await once(join[1], "slow", "false")] == [143, 143]


@pytest_twisted.ensureDeferred
async def test_ctrl_c_reaches_the_command_once_and_ends_a_shell_loop(sandbox: Sandbox) -> None:
    node = sandbox.node("laptop", options=("--task-voters", "laptop"))
    await node.start()
    log = sandbox.directory / "log"
    wrapper = sandbox.directory / "wrapper.pid"
    script = (
        f"trap 'echo interrupted >> {log}' INT; echo $PPID > {wrapper};"
        f" (echo started >> {log}; exec sleep 60); sleep 0.5; exit 130"
    )
    loop = f'for name in first second; do {ONEVALUE} once --url {node.host} $name sh -c "$0"; done'
    shell = Process("loop", ["/bin/bash", "-c", loop, script], ENVIRON, sandbox.directory, terminal=True)

    async def has_started() -> bool:
        """Until `once` waits for its command, it forwards any signal, which may have come before the command began."""
        return log.exists() and is_sleeping(int(wrapper.read_text()))

    await eventually(has_started, BEGUN_WITHIN_S, "the first task runs")
    shell.write(b"\x03")
    assert await shell.ended() == -signal.SIGINT
    assert log.read_text().split() == ["started", "interrupted"]
