"""The response cache over real sockets, with concurrent writes and a client that does not read."""

import re
from typing import Any

import pytest_twisted

from tests.lab.sandbox import Node, Sandbox
from tests.support.load.raw import Raw, connect, resident_mb
from tests.support.waiting import eventually

GET = b"GET /get HTTP/1.1\r\nHost: localhost\r\n\r\n"
SET = b"GET /set/%d HTTP/1.1\r\nHost: localhost\r\n\r\n"
CLIENTS = 5
WRITES = 30

READS_PER_WRITE = 3_000
GROWTH_MAX_MB = 6.0
"""For a client that has requested 12 MB of responses and reads none."""

_HEAD = re.compile(rb"HTTP/1\.1 200 OK\r\n.*?\r\n\r\n", re.DOTALL)


def values(raw: Raw) -> list[int]:
    return [int(part) for part in _HEAD.split(raw.received)[1:]]


async def count(node: Node) -> int:
    return int((await node.call("GET", "/v1/status")).json()["http"]["requests_remembered"])


@pytest_twisted.ensureDeferred
async def test_a_read_after_a_write_shows_it_on_every_connection(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1").start()
    writer, *readers = [await connect(node.host) for _ in range(CLIENTS + 1)]
    for number in range(WRITES):
        writer.send(SET % number)
        await writer.until(lambda raw, n=number: len(values(raw)) == n + 1, 10)
        for reader in readers:
            reader.send(GET)
            await reader.until(lambda raw, n=number: len(values(raw)) == n + 1, 10)
    assert [values(raw) for raw in (writer, *readers)] == [list(range(WRITES))] * (CLIENTS + 1)
    assert await count(node) > WRITES * CLIENTS / 2


@pytest_twisted.ensureDeferred
async def test_a_slow_reader_uses_bounded_memory_and_gets_responses_in_order(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1", keep=False).start()
    assert node.process is not None
    before_mb = resident_mb(node.process.pid)
    raw = await connect(node.host)
    transport: Any = raw.transport
    transport.pauseProducing()
    raw.send(b"".join(SET % number + GET * READS_PER_WRITE for number in range(WRITES)))
    counts = [0, 0]

    async def has_stalled() -> bool:
        counts.append(await count(node))
        return counts[-3] == counts[-2] == counts[-1] > 0

    await eventually(has_stalled, 60, "the node reads no more requests")
    assert counts[-1] < WRITES * READS_PER_WRITE / 2, "the buffers of the system are larger than this test thinks"
    assert resident_mb(node.process.pid) - before_mb < GROWTH_MAX_MB
    transport.resumeProducing()
    responses = WRITES * (READS_PER_WRITE + 1)
    end = b"\r\n\r\n%d" % (WRITES - 1)  # of a complete response to the last write's reads

    async def has_all() -> bool:
        return end in raw.received[-8:] and raw.received.count(b"HTTP/1.1 ") == responses

    await eventually(has_all, 120, "all responses have arrived")
    assert values(raw) == [number for number in range(WRITES) for _ in range(READS_PER_WRITE + 1)]
    raw.abort()
