"""Parts of `make bench`: reads, durable writes and strict writes a second, beside other programs that do the same.

All programs of a table run all the time and are measured in turns, so that a machine that slows down does so for all.
"""

import os
import shutil
import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from bench_cluster import HTTP_PORT, addresses, cluster, free_port, running, wait_for
from bench_loads import ETCD_PUT, PUT, READ, Speed, by_redis_benchmark, by_wrk
from bench_others import etcd, go_command, klein_command, redis
from bench_rows import head, row

Load = Callable[[int], Speed]
"""Loads a program on so many connections, for a second."""

NODE = "a node"
KLEIN = "a bare Klein route"
GO = "Go, net/http"
PUTTING = "a node, PUT /v1/value"
SET = "a node, SET by the Redis protocol"
ETCD = "etcd, put over HTTP"


def medians(loads: Mapping[str, Load], connections: Sequence[int], *, quick: bool) -> dict[str, list[Speed]]:
    """Return the median run of each program for each number of connections."""
    runs = [
        [{name: load(count) for name, load in loads.items()} for _ in range(1 if quick else 5)] for count in connections
    ]
    return {name: [statistics.median_low(each[name] for each in some) for some in runs] for name in loads}


def reads(folder: Path, *, quick: bool) -> Iterator[str]:
    """How fast a node answers GET /get, beside a bare Klein route and Go."""
    commands = {KLEIN: klein_command}
    if shutil.which("go"):
        commands[GO] = lambda host: go_command(host, folder)
    with ExitStack() as stack:
        nodes = stack.enter_context(cluster(1, folder))
        servers = {NODE: (nodes.hosts[0], nodes.processes[0])}
        for (name, command), host in zip(commands.items(), addresses(len(commands)), strict=True):
            servers[name] = host, stack.enter_context(running(command(host), folder / f"{host}.log"))
            wait_for(host, "/get")
        loads = {name: _reading(*server) for name, server in servers.items()}
        found = medians(loads, (1, 32), quick=quick)
    yield head("GET /get a second", "1 connection", "32 connections", "32, per processor second", "target")
    for name, (one, many) in found.items():
        yield row(name, one.per_s, many.per_s, many.per_cpu_s, "")
    for name, target in ((KLEIN, 8), (GO, 1.24)):
        if name in found:
            (one, many), (its_one, its_many) = found[NODE], found[name]
            ratios = one.per_s / its_one.per_s, many.per_s / its_many.per_s, many.per_cpu_s / its_many.per_cpu_s
            yield row(f"a node to {name}", *ratios, target)


def _reading(host: str, process: object) -> Load:
    return lambda count: by_wrk(f"http://{host}:{HTTP_PORT}/get", READ, count, server=process)


def writes(folder: Path, *, quick: bool) -> Iterator[str]:
    """How many durable writes a node takes in a second, beside redis and etcd."""
    port, connections = free_port(), (32, 100)
    with ExitStack() as stack:
        [host], _, _ = stack.enter_context(cluster(1, folder, "--redis", str(port)))
        loads: dict[str, Load] = {PUTTING: _putting(host)}
        if shutil.which("redis-benchmark"):
            its_port = stack.enter_context(redis(folder))
            loads[SET] = lambda count: by_redis_benchmark(port, count)
            loads["redis, SET, appendfsync always"] = lambda count: by_redis_benchmark(its_port, count)
        if shutil.which("etcd"):
            url = stack.enter_context(etcd(folder, 1))
            loads[ETCD] = lambda count: by_wrk(url, ETCD_PUT, count)
        found = medians(loads, connections, quick=quick)
        disk = syncs_a_second(folder)
    targets = ["4000 (75)", "", "", ""]
    yield from _rows("Durable writes a second (p99, ms)", connections, found, targets)
    for name, what, target in ((PUTTING, "PUT", "0.5"), (SET, "SET", "1.5")):
        if name in found and ETCD in found:
            yield row(f"{what} of a node to etcd", *_ratios(found[name], found[ETCD]), target)
    yield row("the disk: one small write and sync after the other", disk, "", "")


def strict(folder: Path, *, quick: bool) -> Iterator[str]:
    """How many writes a strict cluster of three nodes takes in a second, beside three nodes of etcd."""
    connections = (1, 32, 100)
    with ExitStack() as stack:
        nodes = stack.enter_context(cluster(3, folder, "--voters", "n0,n1,n2", at_once=True))
        ours = "a strict cluster, PUT /v1/value"
        loads = {ours: _putting(nodes.hosts[0])}
        if shutil.which("etcd"):
            url = stack.enter_context(etcd(folder, 3))
            loads[ETCD] = lambda count: by_wrk(url, ETCD_PUT, count)
        found = medians(loads, connections, quick=quick)
    yield from _rows("Strict writes a second (p99, ms)", connections, found, ["", ""])
    if ETCD in found:
        yield row("the strict cluster to etcd", *_ratios(found[ours], found[ETCD]), "0.4")


def _putting(host: str) -> Load:
    return lambda count: by_wrk(f"http://{host}:{HTTP_PORT}/v1/value", PUT, count)


def _rows(
    what: str, connections: Sequence[int], found: Mapping[str, Sequence[Speed]], targets: Sequence[str]
) -> Iterator[str]:
    yield head(what, *(f"{count} connection{'s' * (count > 1)}" for count in connections), "target")
    for (name, speeds), target in zip(found.items(), targets, strict=False):
        yield row(name, *(f"{each.per_s:.0f} ({each.p99_ms:.1f})" for each in speeds), target)


def _ratios(ours: Sequence[Speed], theirs: Sequence[Speed]) -> Iterator[float]:
    return (one.per_s / other.per_s for one, other in zip(ours, theirs, strict=True))


def syncs_a_second(folder: Path) -> float:
    """Return how often this disk takes a small write and a sync, one after the other."""
    path, count, end = folder / "sync", 0, time.monotonic() + 1
    with path.open("wb", buffering=0) as file:
        while time.monotonic() < end:
            file.write(b"x" * 512)
            os.fdatasync(file.fileno())
            count += 1
    path.unlink()
    return float(count)
