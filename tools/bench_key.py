"""Part of `make bench`: how quickly one key of a large document spreads, compared with a tiny value."""

import json
import statistics
import time
from collections.abc import Iterator
from pathlib import Path

from bench_cluster import Connection, Nodes, cluster, cpu_s, until
from bench_nodes import NODES, PAUSE_S, spread_ms
from bench_rows import head, row

from onevalue.document.values import Value, canonical
from onevalue.simulation.key_change import flag_document

DOCUMENT_SIZE = 55_000
WRITES_PER_ROUND = 10


def table(folder: Path, *, quick: bool) -> Iterator[str]:
    """How quickly one key of a large document reaches all nodes."""
    documents: dict[str, Value] = {
        "a tiny document": {"counter": 0},
        f"one key of {DOCUMENT_SIZE // 1000} KB": flag_document(DOCUMENT_SIZE),
    }
    times: dict[str, list[float]] = {name: [] for name in documents}
    busy_s = dict.fromkeys(documents, 0.0)
    rounds = 1 if quick else 6
    with cluster(NODES, folder) as nodes:
        for _ in range(rounds):  # the workloads alternate, so that other load on the machine affects both
            for name, document in documents.items():
                _install(nodes, document)
                before_s = sum(map(cpu_s, nodes.processes))
                times[name] += spread_ms(nodes.hosts, WRITES_PER_ROUND, key="counter")
                busy_s[name] += sum(map(cpu_s, nodes.processes)) - before_s
    writes = rounds * WRITES_PER_ROUND
    title = f"Acknowledged PATCH to the last of {NODES} nodes, ms, {writes} writes"
    yield head(title, "median", "worst", "CPU per node and write", "target")
    for name, found in times.items():
        yield row(name, statistics.median(found), max(found), 1000 * busy_s[name] / writes / NODES, "")
    tiny, large = map(statistics.median, times.values())
    yield row("ratio", large / tiny, "", "", "1.5")


def _install(nodes: Nodes, document: Value) -> None:
    """Write a document, and wait until all nodes have it."""
    connections = [Connection(host) for host in nodes.hosts]
    connections[0].ask("PUT", "/v1/value", canonical(document))
    until(
        lambda: all(json.loads(each.ask("GET", "/v1/value.json")[1]) == document for each in connections),
        "the document has not reached all nodes",
    )
    for connection in connections:
        connection.socket.close()
    time.sleep(PAUSE_S)
