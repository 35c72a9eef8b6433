"""Watching and waiting on real sockets: across nodes, with readers that do not read, and when the node stops."""

import socket
import time

import pytest
import pytest_twisted

from onevalue.web.watch.event_stream import BEHIND_TIME_MAX_S, SEND_BUFFER_SIZE, UNSENT_SIZE_MAX
from tests.lab.http_client import HTTP_PORT
from tests.lab.sandbox import Node, Sandbox
from tests.support.load.raw import WATCH, Raw, connect, watch
from tests.support.waiting import at_once, eventually, pause

WAIT_S = 30
STALLED = 20
CHANGES = 200
LONG = b"x" * 5000
"""Padding for a value. Buffering every event for clients that do not read would take 1 MB each."""

BUFFERED_SIZE_MAX = UNSENT_SIZE_MAX + 2 * SEND_BUFFER_SIZE + 6 * len(LONG)
"""The node's buffer and the kernel's, which Linux doubles. The rest is the client's, and events that overshoot."""


async def write_often(host: str, count: int, watcher: Raw) -> bytes:
    writer, value = await connect(host), b""
    for number in range(count):
        value = b'"%b %d"' % (LONG, number)
        writer.send(b"PUT /v1/value HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%b" % (len(value), value))
        await watcher.until(lambda raw, value=value: value in raw.received, 5)
        watcher.received = b""
    writer.abort()
    return value


def stalled(host: str) -> socket.socket:
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.connect((host, HTTP_PORT))
    client.sendall(WATCH)
    client.setblocking(False)
    return client


def read_some(client: socket.socket) -> bytes:
    data = b""
    try:
        while part := client.recv(65536):
            data += part
    except BlockingIOError:
        pass
    return data


@pytest_twisted.ensureDeferred
async def test_a_long_poll_sees_a_write_on_another_node(sandbox: Sandbox) -> None:
    one, two = await sandbox.cluster(2)
    tag = (await two.call("GET", "/v1/value")).header("ETag")
    begun = time.monotonic()
    unchanged = await two.call("GET", "/v1/value?wait=1", headers={"If-None-Match": tag})
    assert (unchanged.status, unchanged.header("ETag")) == (304, tag)
    assert time.monotonic() - begun >= 1.0

    async def write_later() -> None:
        await pause(0.3)
        assert (await one.set(50)).status == 200

    changed, _ = await at_once(
        two.call("GET", f"/v1/value?wait={WAIT_S}", headers={"If-None-Match": tag}, timeout_s=WAIT_S), write_later()
    )
    assert (changed.status, changed.json()["value"]) == (200, 50)
    for value in range(60, 80):
        written = (await one.call("PUT", "/v1/value", data=str(value).encode())).json()
        read = await two.call("GET", f"/v1/value?min_generation={written['generation']}&wait={WAIT_S}&max_stale=60")
        assert (read.status, read.json()["tag"]) == (200, written["tag"])
    never = await two.call("GET", f"/v1/value?min_generation={written['generation'] + 1}&wait=0.2")
    assert (never.status, never.json()["current"]["value"]) == (504, 79)


@pytest.mark.without("value-file", "value-dir", "flags-file")  # hundreds of changes would mostly write files
@pytest_twisted.ensureDeferred
async def test_the_node_buffers_a_bounded_number_of_bytes_for_a_stalled_reader(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1", keep=False).start()
    clients = [stalled(node.host) for _ in range(STALLED)]
    quick = await watch(node.host)

    async def all_watch() -> bool:
        http = (await node.call("GET", "/v1/status")).json()["http"]
        return bool(http["watchers"] == STALLED + 1)

    await eventually(all_watch, 10, "all watch")
    latest = await write_often(node.host, CHANGES, quick)
    received = dict.fromkeys(clients, b"")

    async def all_have_the_latest() -> bool:
        for client in clients:
            received[client] += read_some(client)
        return all(latest in data for data in received.values())

    await eventually(all_have_the_latest, 30, "all have the latest")
    assert max(map(len, received.values())) < BUFFERED_SIZE_MAX  # all of it has waited in a buffer
    quick.abort()
    for client in clients:
        client.close()

    async def all_are_gone() -> bool:
        http = (await node.call("GET", "/v1/status")).json()["http"]
        return bool(http["watchers"] == 0)

    await eventually(all_are_gone, 5, "their places are free")


@pytest_twisted.ensureDeferred
async def test_shutdown_ends_streams_and_long_polls(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1").start()
    streams = [await watch(node.host) for _ in range(3)]
    client = stalled(node.host)
    await write_often(node.host, CHANGES // 4, streams[0])
    tag = (await node.call("GET", "/v1/value")).header("ETag") or ""
    poll = await connect(
        node.host, data=b"GET /v1/value?wait=50 HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: %b\r\n\r\n" % tag.encode()
    )

    async def all_wait() -> bool:
        return bool((await node.call("GET", "/v1/status")).json()["http"]["watchers"] == 5)

    await eventually(all_wait, 5, "all wait")
    begun = time.monotonic()
    assert await node.stop() == -15
    assert time.monotonic() - begun < BEHIND_TIME_MAX_S  # it has not waited for the stalled client to time out
    for raw in streams:
        await raw.closed(1)
        assert raw.received.endswith(b"0\r\n\r\n")
    await poll.closed(1)
    assert poll.received.startswith(b"HTTP/1.1 304 ")
    assert b"\r\nConnection: close\r\n" in poll.received
    client.close()


@pytest.mark.without("redis", "flagd", "ofrep-public")  # their clients have a part of the connections
@pytest_twisted.ensureDeferred
async def test_connection_limits_follow_from_the_open_file_limit(sandbox: Sandbox) -> None:
    node: Node = sandbox.node("n1", keep=False)
    node.prefix = ["/bin/sh", "-c", 'ulimit -S -n 64; ulimit -H -n 300; exec "$@"', "sh"]
    await node.start()
    http = (await node.call("GET", "/v1/status")).json()["http"]
    assert (http["connections_max"], http["watchers_max"]) == (67, 53)
