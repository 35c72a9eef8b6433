"""Part of `make bench`: what a node costs among 5000 members, beside a Serf agent.

The others are names at loopback addresses. One push/pull tells of them, and the figures are taken before many of them
are missed.
"""

import ipaddress
import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import bench_agents
import psutil
from bench_cluster import Connection, addresses, cluster, free_port, until
from bench_nodes import size_mib
from bench_rows import head, row

from onevalue.common.types import GOSSIP_PORT_DEFAULT
from onevalue.gossip.serf.core import VSN
from onevalue.gossip.wire.memberlist_messages import NodeState, NodeStatus, PushPull
from onevalue.gossip.wire.serf_messages import SerfState, encode_tags
from onevalue.gossip.wire.streams import encode_stream

MEMBERS = 5000
FIRST_ADDRESS = ipaddress.IPv4Address("127.251.0.1")  # beyond those that `addresses` gives
FIGURES = {
    "until it knows all of them, s": "",
    "resident size, MiB": "",
    "its side of a push/pull, KB": "60",
}
"""What `figures` returns, and the target."""


def table(folder: Path, *, quick: bool) -> Iterator[str]:
    """What one node costs in a large cluster."""
    count = MEMBERS // 10 if quick else MEMBERS
    with cluster(1, folder) as ([host], [node], _):
        found = {"a node": figures(host, node, count, _known_to_node)}
    if bench_agents.INSTALLED:
        with ExitStack() as stack:
            hosts = addresses(1)
            [agent] = bench_agents.agents(hosts, folder, stack)
            found["a Serf agent"] = figures(hosts[0], agent, count, _known_to_agent)
            agent.kill()  # it would wait for its leave to reach the others
    yield head(f"One among {count} members", *found, "target")
    for (what, target), *cells in zip(FIGURES.items(), *found.values(), strict=True):
        yield row(what, *cells, target)


def figures(host: str, process: psutil.Process, count: int, known: Callable[[str], int]) -> list[float]:
    """Tell a member of the others, and return the figures of FIGURES."""
    port = free_port()  # nobody listens there
    meta = encode_tags({"http": f"http:{port}"})
    others = tuple(
        NodeState(f"m{number:05}", (FIRST_ADDRESS + number).packed, port, meta, 1, NodeStatus.ALIVE, VSN)
        for number in range(count - 1)
    )
    state = SerfState(2, {each.name: 1 for each in others}, (), 1, (), 1)
    told = encode_stream(PushPull(False, others, state), compress=False)
    begun = time.monotonic()
    _push_pull(host, told)
    until(lambda: known(host) == count, "not all members are known")
    took_s = time.monotonic() - begun
    size = _push_pull(host, told)
    return [took_s, size_mib(process), size / 1000]


def _push_pull(host: str, told: bytes) -> int:
    """Send one side of a push/pull, and return the bytes of the other."""
    with socket.create_connection((host, GOSSIP_PORT_DEFAULT), timeout=30) as stream:
        stream.sendall(told)
        return len(stream.makefile("rb").read())


def _known_to_node(host: str) -> int:
    time.sleep(0.05)  # to ask takes its time, too
    return json.loads(Connection(host).ask("GET", "/v1/status")[1])["members"]["alive"]


def _known_to_agent(host: str) -> int:
    told = subprocess.check_output(["serf", "info", f"-rpc-addr={host}:7373", "-format=json"], timeout=30)
    return int(json.loads(told)["serf"]["members"])
