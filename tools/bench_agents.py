"""Real Serf agents, and nodes beside them. Needs the command `serf` (the Debian package of this name)."""

import contextlib
import json
import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import psutil
from bench_cluster import TWISTD, Connection, addresses, listens, running, until, wait_for

INSTALLED = shutil.which("serf") is not None


def agents(hosts: Sequence[str], folder: Path, stack: contextlib.ExitStack) -> list[psutil.Process]:
    """Start agents that join the first. All end with the stack."""
    started = []
    for i, host in enumerate(hosts):
        agent = ["serf", "agent", f"-node=n{i}", f"-bind={host}:7946", f"-rpc-addr={host}:7373"]
        joining = [f"-join={hosts[0]}"] if i else []
        started.append(stack.enter_context(running([*agent, *joining], folder / f"a{i}.log")))
        until(partial(listens, 7373, host), "a Serf agent does not listen")
    return started


def beside_agents(count: int, folder: Path, stack: contextlib.ExitStack) -> list[str]:
    """Start nodes, each beside an agent that joins the first; return their hosts. All end with the stack."""
    hosts = addresses(count)
    agents(hosts, folder, stack)
    for i, host in enumerate(hosts):
        node = [TWISTD, "--nodaemon", "--pidfile=", "onevalue", "--engine", "agent", "--agent", host]
        node += ["--name", f"n{i}", "--http", f"tcp:8080:interface={host}", "--data-dir", str(folder / f"n{i}")]
        stack.enter_context(running(node, folder / f"n{i}.log"))
    for host in hosts:
        wait_for(host, "/readyz")
    until_all_are_known(hosts)
    return hosts


def until_all_are_known(hosts: Sequence[str]) -> None:
    """Wait until each node shows that it can ask all."""

    def known(host: str) -> int:
        members = json.loads(Connection(host).ask("GET", "/v1/members")[1])["members"]
        return sum(member["http"] is not None for member in members)

    until(lambda: all(known(host) == len(hosts) for host in hosts), "not all nodes know each other", 60.0)
