"""Each node of a cluster writes a key at once. How long until all nodes have all keys?

All nodes share the machine, so the time is mostly the sum of their CPU times, divided by the cores. A suspicion means
that a node was too busy to respond to a probe.
"""

import json
import re
import statistics
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from http.client import HTTPResponse
from pathlib import Path

from tests.lab.releases import PREVIOUS, ROOT, code_of
from tests.support.flags.company import described_flags
from tests.support.waiting import until
from tools.bench.main_job import patch_stream
from tools.bench.overhead import RATIO_MAX
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.tables import Ratio, ratio_table, table

SIZES = (3, 6, 20)
FLAG_COUNT = 50
PAUSE_S = 1.0


def writers(directory: Path, *, quick: bool) -> str:
    """Concurrent writes at all nodes of a cluster."""
    bursts = 3 if quick else 9
    results = {size: _measure(directory, size, ROOT, bursts) for size in SIZES}
    older = _measure(directory, SIZES[-1], Path(code_of(PREVIOUS)), bursts)
    header = ("Nodes that each write a key at once", "Median, ms", "Worst, ms", "CPU per node, ms", "Suspicions")
    ratio = Ratio(f"{SIZES[-1]} nodes, median", results[SIZES[-1]][0], older[0], RATIO_MAX)
    ours = table(header, [(size, *result) for size, result in results.items()])
    return f"{ours}\n\n{ratio_table('Concurrent writes against the previous release, ms', [ratio])}"


def _measure(directory: Path, size: int, code: Path, bursts: int) -> tuple[float, float, float, int]:
    times_ms = []
    costs_ms = []
    with cluster(size, directory, code=code) as nodes, ExitStack() as stack:
        until(lambda: all(_alive_count(node) == size for node in nodes), TIMEOUT_S, "all nodes know each other")
        nodes[0].request("PUT", "/v1/value?ack=all&timeout=20", json.dumps(described_flags(FLAG_COUNT)).encode())
        streams = [patch_stream(stack.enter_context(closing(node.connect()))) for node in nodes]
        earlier_suspicions = _suspicions(nodes)
        for burst in range(bursts):
            until(lambda: len({_tag(node) for node in nodes}) == 1, TIMEOUT_S, "all nodes have one state")
            time.sleep(PAUSE_S)
            cpu_s = sum(node.cpu_s() for node in nodes)
            times_ms.append(_burst_ms(nodes, streams, burst))
            costs_ms.append(1000 * (sum(node.cpu_s() for node in nodes) - cpu_s) / size)
        suspicions = _suspicions(nodes) - earlier_suspicions
    return statistics.median(times_ms), max(times_ms), statistics.median(costs_ms), suspicions


def _burst_ms(nodes: Sequence[Server], streams: Sequence[HTTPResponse], burst: int) -> float:
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(node.connect())) for node in nodes]
        start_s = time.monotonic()
        for number, connection in enumerate(connections):
            connection.request(
                "PATCH", "/v1/value", json.dumps({f"key{number}": f"burst {burst} of {number}"}).encode()
            )
        for stream in streams:
            arrived = set()
            while len(arrived) < len(nodes):
                arrived.update(re.findall(rb'"burst %d of \d+"' % burst, next(stream)))
                if time.monotonic() > start_s + TIMEOUT_S:
                    raise TimeoutError(f"a node has only {len(arrived)} of {len(nodes)} writes")
        return 1000 * (time.monotonic() - start_s)


def _alive_count(node: Server) -> int:
    return sum(member["status"] == "alive" for member in json.loads(node.request("GET", "/v1/members"))["members"])


def _tag(node: Server) -> str:
    return json.loads(node.request("GET", "/v1/value"))["tag"]


def _suspicions(nodes: Sequence[Server]) -> int:
    """Count how often any node has begun to suspect another."""
    counts = [re.search(rb"(?m)^onevalue_suspicions_total (\d+)", node.request("GET", "/metrics")) for node in nodes]
    return sum(int(found[1]) for found in counts)
