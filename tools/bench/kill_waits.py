"""How long a kill waits behind the largest requests.

Two nodes run. One gets the request, and both get a new kill every KILL_INTERVAL_S, until the other node has a write
that followed the request. A row has the slowest of those kills. The requests are those of the test of growth.
"""

import json
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple

from onevalue.replication.sync_messages import SyncMessage, encode_sync_message
from tests.lab.http_client import Response, request_on
from tests.support.features.growth import OTHERS, REQUESTS, SHAPES, Call, Client
from tools.bench.processes import Server, cluster
from tools.bench.tables import table

KILL_INTERVAL_S = 0.05
QUICK_ITEMS = 40
SEGMENT_USERS = 100  # each flag repeats them in flagd's document, which 4,000 flags then overfill


class Row(NamedTuple):
    shape: str
    items: int
    prepare: Callable[[Client], Call]


def _with_selectors(selector_count: int, patch: Any, client: Client) -> Call:
    """Overfill flagd's document, and report that another node has served it, with and without selectors."""
    client.create()
    users = {f"user-{number}": True for number in range(SEGMENT_USERS)}
    client.call("PATCH /v1/value", {"shop": {"segments": {"s0": {"users": users}}}})
    hour = int(time.time() // 3600)
    selectors = {f"shop,team{number}": hour for number in range(selector_count)}
    tag = client.call("GET /v1/value")["tag"]
    message = SyncMessage("other", False, None, named=tag, digests={"unselected": str(hour)}, selectors=selectors)
    client.call("POST /notify", json.loads(encode_sync_message(message)))
    return Call("PATCH /v1/value", {"shop": patch})


_NEW_KEY = {"new": 1}
_NEW_USER = {"segments": {"s0": {"users": {"eve": True}}}}

ROWS = {
    "an override that creates 5,000 flags": Row("audiences", 5000, REQUESTS["create for a time"]),
    "90 new flags with 32 steps each": Row("steps", 90 * 32, REQUESTS["create"]),
    "900 such flags": Row("steps", 900 * 32, REQUESTS["create"]),
    "the web UI's rows, for 90 such flags": Row("steps", 90 * 32, REQUESTS["the web UI's rows"]),
    "turning off 5,000 flags": Row("audiences", 5000, REQUESTS["narrow"]),
    "an undo of that": Row("audiences", 5000, REQUESTS["undo"]),
    "lowering a rule in 5,000 flags": Row("rules", 5000, REQUESTS["narrow"]),
    "5,000 new experiments": Row("splits", 5000, REQUESTS["create"]),
    "the kill of a parent with 5,000 children": Row("children", 5000, REQUESTS["narrow"]),
    "turning off 60,000 switches": Row("switches", 60_000, REQUESTS["narrow"]),
    "60,000 new switches, 10 levels deep": Row("depth", 60_000, REQUESTS["create"]),
    "a new key, if flagd's document is overfull": Row("shared segment", 4000, partial(_with_selectors, 0, _NEW_KEY)),
    "one more user there, with 200 selectors": Row("shared segment", 4000, partial(_with_selectors, 200, _NEW_USER)),
}


def kill_waits(directory: Path, *, quick: bool) -> str:
    """How long a kill waits behind the largest requests."""
    rows = []
    for number, (name, row) in enumerate([*ROWS.items()][:: 6 if quick else 1]):
        own_directory = directory / str(number)
        own_directory.mkdir()
        with cluster(2, own_directory, "--ofrep") as nodes:
            rows.append((name, *_measure(row._replace(items=QUICK_ITEMS) if quick else row, nodes)))
    return table(("A kill waits behind", "At that node, s", "At another, s", "Result"), rows)


def _measure(row: Row, nodes: Sequence[Server]) -> tuple[float, float, str]:
    client = Client(partial(_send, nodes[0]), SHAPES[row.shape](row.items))
    client.call("PUT /v1/value", OTHERS)
    call = row.prepare(client)._replace(headers={"If-Match": "*"})  # the kills change the tag
    _wait_for_sync(nodes, "prepared")
    is_over = Event()
    with ThreadPoolExecutor() as threads:
        own, other = (threads.submit(_slowest_kill_s, node, is_over) for node in nodes)
        try:
            status = _send(nodes[0], *call.arguments).status
            _wait_for_sync(nodes, "measured")
        finally:
            is_over.set()
    return own.result(), other.result(), "complete" if status == 200 else f"refused, {status}"


def _slowest_kill_s(node: Server, is_over: Event) -> float:
    slowest_s = 0.0
    for number in count():
        start_s = time.monotonic()
        _kill(node, f"kill-{node.host.replace('.', '-')}-{number}")
        slowest_s = max(slowest_s, time.monotonic() - start_s)
        if is_over.wait(KILL_INTERVAL_S):
            break
    return slowest_s


def _wait_for_sync(nodes: Sequence[Server], name: str) -> None:
    _kill(nodes[0], name)
    nodes[1].wait_for(f"/v1/value.json?pointer=/pay/{name}")


def _kill(node: Server, name: str) -> None:
    response = _send(node, *Call("PATCH /v1/value", {"pay": {name: False}}).arguments)
    if response.status != 200:
        raise ConnectionError(f"{node.host} has refused a kill: {response.body[:200]!r}")


def _send(node: Server, *arguments: Any) -> Response:
    with closing(node.connect()) as connection:
        return request_on(connection, *arguments)
