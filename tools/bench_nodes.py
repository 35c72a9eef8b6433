"""Parts of `make bench`: how soon a node starts, what it costs while idle, and how soon a write is on all hosts.

The functions that measure are for `bench_against.py`, too.
"""

import contextlib
import json
import random
import select
import selectors
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import bench_agents
import psutil
from bench_cluster import TWISTD, Connection, Nodes, addresses, cluster, cpu_s
from bench_rows import head, row

NODES = 8
POLL_S = 0.004
PAUSE_S = 0.22
"""Seconds between two writes, within the bound of 5 value events a second: else the bound is what is measured."""
REST_S = 5.0
"""Seconds until nodes that were busy have nothing to do."""
IP_UDP_HEADERS = 28
PACKAGES = """
import twisted.scripts.twistd, klein, treq, psutil
print(psutil.Process().memory_info().rss / 2**20)
"""


def alone(folder: Path, *, quick: bool) -> Iterator[str]:
    """What one node alone needs."""
    starts = [first_steps(folder / str(number)) for number in range(2 if quick else 7)]
    yield head(f"One node alone, {len(starts)} starts", "median", "worst", "target")
    for (what, target), figures in zip(FIRST_STEPS.items(), zip(*starts, strict=True), strict=True):
        yield row(what, statistics.median(figures), max(figures), target)
    sizes = [float(subprocess.check_output([sys.executable, "-c", PACKAGES], timeout=60)) for _ in range(3)]
    yield row("resident size of twistd, Klein and treq alone, MiB", statistics.median(sizes), max(sizes), "")


FIRST_STEPS = {
    "from the start of the process to ready, s": "0.45",
    "the first `GET /metrics`, ms": "",
    "the slowest `GET /get` meanwhile, ms": "10",
    "the next `GET /metrics`, ms": "",
    "resident size when ready, MiB": "",
    "resident size after `/metrics`, MiB": "",
    "resident size while a page is open, MiB": "",
}
"""What `first_steps` returns, and the target."""


def first_steps(folder: Path, twistd: str = TWISTD) -> list[float]:
    """Start a node alone, and return the figures of FIRST_STEPS."""
    folder.mkdir()
    with cluster(1, folder, twistd=twistd) as nodes:
        [host], [node] = nodes.hosts, nodes.processes
        time.sleep(0.5)  # what the node does just after its start
        sizes, times = [size_mib(node)], [*scrape_ms(host), scrape_ms(host)[0]]
        sizes.append(size_mib(node))
        page = Connection(host)
        page.send("GET", "/v1/live")
        time.sleep(0.5)  # it sends what the page shows
        return [nodes.started_s[0], *times, *sizes, size_mib(node)]


def scrape_ms(host: str) -> tuple[float, float]:
    """Return how long GET /metrics takes, and the longest that a reader of the value waits meanwhile."""
    scraper, reader, waits = Connection(host), Connection(host), []
    reader.ask("GET", "/get")
    begun = time.monotonic()
    scraper.send("GET", "/metrics")
    while not (waits and select.select([scraper.socket], [], [], 0.001)[0]):
        asked = time.monotonic()
        reader.ask("GET", "/get")
        waits.append(time.monotonic() - asked)
    scraper.receive()
    return 1000 * (time.monotonic() - begun), 1000 * max(waits)


def together(folder: Path, *, quick: bool) -> Iterator[str]:
    """What a node costs in a cluster, and how soon a write is everywhere."""
    writes, idle_s = (10, 5.0) if quick else (100, 20.0)
    with cluster(NODES, folder) as nodes:
        spread = {f"members themselves, {writes} writes": spread_ms(nodes.hosts, writes)}
        idle = idle_costs(nodes, idle_s)
    targets = dict(zip(idle, ("64", "0.45", "3", "500"), strict=True))
    if bench_agents.INSTALLED:
        idle |= idle_costs_of_agents(folder, idle_s / 2)
        writes = 5 if quick else 30
        spread[f"beside a Serf agent each, {writes} writes"] = spread_ms_beside_agents(writes)
    yield head(f"Acknowledged write to the last of {NODES} nodes, ms", "median", "worst", "target")
    for (name, times), target in zip(spread.items(), ("20 and 500", ""), strict=False):
        yield row(name, statistics.median(times), max(times), target)
    yield "\n" + head(f"One idle node of {NODES}, over {idle_s:.0f} s", "mean", "worst", "target")
    for name, figures in idle.items():
        yield row(name, statistics.mean(figures), max(figures), targets.get(name, ""))


def idle_costs(nodes: Nodes, seconds: float) -> dict[str, list[float]]:
    """Return what each node takes while nothing happens."""
    time.sleep(REST_S)
    sent = [udp_sent(host) for host in nodes.hosts]
    shares = _shares(nodes.processes, seconds)
    more = [
        (packets - before[0], size - before[1])
        for (packets, size), before in zip(map(udp_sent, nodes.hosts), sent, strict=True)
    ]
    return {
        "resident size, MiB": [size_mib(each) for each in nodes.processes],
        "of one core, %": shares,
        "UDP packets sent a second": [packets / seconds for packets, _ in more],
        "UDP bytes sent a second, with IP headers": [
            (size + IP_UDP_HEADERS * packets) / seconds for packets, size in more
        ],
    }


def idle_costs_of_agents(folder: Path, seconds: float) -> dict[str, list[float]]:
    """Return what each of as many Serf agents takes while nothing happens."""
    with contextlib.ExitStack() as stack:
        agents = bench_agents.agents(addresses(NODES), folder, stack)
        time.sleep(REST_S)
        shares = _shares(agents, seconds)
        return {"a Serf agent: resident size, MiB": [*map(size_mib, agents)], "a Serf agent: of one core, %": shares}


def _shares(processes: Sequence[psutil.Process], seconds: float) -> list[float]:
    """Return the percent of one core that each process takes in the next seconds."""
    before = [cpu_s(each) for each in processes]
    time.sleep(seconds)
    return [100 * (cpu_s(each) - busy_s) / seconds for each, busy_s in zip(processes, before, strict=True)]


def size_mib(process: psutil.Process) -> float:
    """Return the memory of a process that is really there."""
    return float(process.memory_info().rss) / 2**20


def udp_sent(host: str) -> tuple[int, int]:
    """Return the packets and payload bytes that the node has sent, as its status tells."""
    counters = json.loads(Connection(host).ask("GET", "/v1/status")[1])["engine"]["swim"]["counters"]
    return counters["packets_out"], counters["bytes_out"]


def spread_ms_beside_agents(writes: int) -> list[float]:
    """Do as `spread_ms`, with nodes that each use a Serf agent."""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        return spread_ms(bench_agents.beside_agents(NODES, Path(folder), stack), writes)


def spread_ms(hosts: Sequence[str], count: int, *, from_request: bool = False, key: str = "") -> list[float]:
    """Write `count` times on a random node; return the ms from each answer until the last of the others shows it.

    `from_request` counts from the request instead. Else, of two versions, the one that answers later would look faster.
    With a `key`, only that key of the document is written and read.
    """
    connections = [Connection(host) for host in hosts]
    selector = selectors.DefaultSelector()
    for connection in connections:
        selector.register(connection.socket, selectors.EVENT_READ, connection)
    times, path = [], f"/v1/value.json?pointer=/{key}" if key else "/get"
    for value in range(1, count + 1):
        writer, asked = random.choice(connections), time.monotonic()
        body = json.dumps({key: value} if key else value).encode()
        status, _ = writer.ask("PATCH" if key else "PUT", "/v1/value", body)
        if status != 200:
            raise RuntimeError(f"write refused: {status}")
        begun = asked if from_request else time.monotonic()
        last = _when_all_show(selector, [each for each in connections if each is not writer], value, path)
        times.append(1000 * (last - begun))
        time.sleep(PAUSE_S)
    for connection in connections:
        connection.socket.close()
    return times


def _when_all_show(selector: selectors.BaseSelector, connections: Sequence[Connection], value: int, path: str) -> float:
    """Return when the last of these has shown the value; each is asked every POLL_S."""
    due = {connection: time.monotonic() + random.random() * POLL_S for connection in connections}
    last = time.monotonic()
    while due:
        now = time.monotonic()
        for connection, at in due.items():
            if not connection.waiting and at <= now:
                connection.send("GET", path)
                due[connection] = now + POLL_S
        for key, _ in selector.select(timeout=0.001):
            connection = key.data
            if connection.waiting and connection.receive()[1] == str(value).encode():
                last = time.monotonic()
                due.pop(connection, None)
    for connection in connections:
        if connection.waiting:
            connection.receive()
    return last
