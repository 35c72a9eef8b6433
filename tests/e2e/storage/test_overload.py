"""A node under stress: many writes, a full disk, crashes during writes, and a hung peer."""

import random
import resource
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet.defer import gatherResults

from onevalue.replication.settings import ReplicationSettings
from tests.lab.disks import fill, small_disk, small_disk_skip_reason
from tests.lab.http_client import Response
from tests.lab.nodes import TWISTD
from tests.lab.sandbox import Node, Sandbox, free_address
from tests.support.load.raw import connect
from tests.support.skips import skip_if_missing
from tests.support.waiting import eventually, pause, started
from tools.bench.deadlines import Deadline

WRITES = 1000
CONNECTIONS = 20
OTHER_EVENTS = 20
KILLS = 4


async def write_many(host: str, values: Sequence[int]) -> float:
    """Write all values over a few concurrent connections, and return the elapsed seconds."""
    begun = time.monotonic()
    raws = []
    for index in range(CONNECTIONS):
        own = values[index::CONNECTIONS]
        raws.append(
            await connect(host, data=b"".join(b"GET /set/%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % v for v in own))
        )
    for raw in raws:
        await raw.until(lambda raw: raw.received.count(b"HTTP/1.1 200 ") == len(values) // CONNECTIONS, 60)
        raw.abort()
    return time.monotonic() - begun


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_a_thousand_writes_cause_few_events(sandbox: Sandbox) -> None:
    one, two, three = await sandbox.cluster(3)
    agents = [await sandbox.agent(name).start() for name in ("a1", "a2")]
    for agent in agents:
        await agent.join(one.host)
    for agent in agents:
        await agent.sees(dict.fromkeys(("n1", "n2", "n3", "a1", "a2"), "alive"))

    async def send_other_events() -> None:
        for index in range(OTHER_EVENTS):
            text, code = await agents[0].run("event", f"deploy-{index}", "now")
            assert code == 0, text

    sending = started(send_other_events())
    took_s = await write_many(one.host, range(1, WRITES + 1))
    await sending
    last = await one.value()
    assert last["generation"] == WRITES
    for node in (two, three):
        await node.holds(last["value"], within_s=5)

    async def others_arrived() -> bool:
        for where in (agents[1], two, three):
            missing = [i for i in range(OTHER_EVENTS) if f"deploy-{i}" not in where.output]
            assert not missing, (where.name, missing)
        return True

    await eventually(others_arrived, 20, "the other events are everywhere")
    settings = ReplicationSettings()
    bound = settings.events_burst + settings.events_per_s * took_s + 1  # the last one may wait until after the writes
    sent = (await one.call("GET", "/v1/status")).json()["spread"]["events_sent"]
    event_counts = [agent.output.count("Received event: user-event: onevalue") for agent in agents]
    assert 1 <= sent <= bound, f"{sent} value events of {WRITES} writes in {took_s:.2f} s"
    assert all(1 <= count <= sent for count in event_counts), event_counts


async def refuses_writes(node: Node) -> Response:
    """Write until the response is 503. Earlier writes may still fit into the journal's file."""
    for value in range(500, 2500):
        response = await node.set(value)
        if response.status != 200:
            return response
    raise AssertionError("the disk took everything")


async def assert_serves_despite_disk_error(node: Node, other: Node) -> Any:
    """Check that writes fail with 503 while replication and reads continue. Return the replicated state."""
    refusal = await refuses_writes(node)
    assert refusal.status == 503, refusal.text
    held = await node.get()
    assert (await node.set(600)).status == 503
    assert (await node.call("PUT", "/v1/value", data=b"600")).status == 503
    assert await node.get() == held  # what was refused is not shown
    await other.set(7000)
    await node.holds(7000)
    await node.set(601)
    await other.set(7001)
    await node.holds(7001)
    assert await other.get() == "7001"
    journal = (await node.call("GET", "/v1/status")).json()["journal"]
    assert not journal["healthy"]
    assert "journal.sqlite" in journal["trouble"]
    ready = await node.call("GET", "/readyz")
    assert (ready.status, "writes are refused" in ready.text) == (200, True)
    return await node.value()


async def check_recovery(node: Node, learned: Any) -> None:
    async def takes_writes() -> bool:
        return (await node.set(8000)).status == 200

    await eventually(takes_writes, 45, "it takes writes again")
    assert (await node.call("GET", "/v1/status")).json()["journal"]["healthy"]
    written = await node.value()
    assert written["generation"] > learned["generation"]
    await node.kill()
    node.join = ()
    await node.start(ready=False)
    after = await node.value()
    assert (after["value"], after["generation"]) == (8000, written["generation"])
    assert "Traceback" not in node.output


@pytest_twisted.ensureDeferred
async def test_a_full_disk_stops_own_writes_only(sandbox: Sandbox) -> None:
    other = await sandbox.node("other").start()
    skip_if_missing(small_disk_skip_reason())
    directory = sandbox.directory / "small"
    with small_disk(directory):
        node = sandbox.node("n", join=[other])
        node.directory = directory
        await node.start()
        assert (await node.set(1)).status == 200
        ballast = fill(directory)
        learned = await assert_serves_despite_disk_error(node, other)
        await node.kill()
        await node.start(ready=False)
        await node.holds(7001)
        ballast.unlink()
        await check_recovery(node, learned)
        await node.kill()


@pytest_twisted.ensureDeferred
async def test_a_file_that_cannot_grow_stops_own_writes_only(sandbox: Sandbox) -> None:
    """A file size limit replaces the full disk where mounting is not permitted."""
    other = await sandbox.node("other").start()
    node = await sandbox.node("n", join=[other]).start()
    assert (await node.set(1)).status == 200
    assert node.process is not None
    soft, hard = resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (4096, hard))
    learned = await assert_serves_despite_disk_error(node, other)
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (soft, hard))
    await check_recovery(node, learned)


class Writers:
    def __init__(self, node: Node) -> None:
        self._node = node
        self.acknowledged: dict[int, int] = {}

    async def are_busy(self) -> bool:
        return len(self.acknowledged) >= 20

    async def write(self, first: int, step: int) -> None:
        value = first
        while True:
            try:
                response = await self._node.call("PUT", "/v1/value", data=b"%d" % value)
            except Exception:  # noqa: BLE001  # it was killed, which surfaces as many kinds of error
                return
            if response.status == 200:
                state = response.json()
                assert state["value"] == value
                assert state["generation"] not in self.acknowledged
                self.acknowledged[state["generation"]] = value
            value += step


@pytest_twisted.ensureDeferred
async def test_no_acknowledged_write_is_lost_when_a_node_is_killed(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    rng = random.Random(5)
    for _ in range(KILLS):
        writers = Writers(node)
        writing: list[Any] = [started(writers.write(first, 8)) for first in range(8)]
        await eventually(writers.are_busy, 20, "writes are acknowledged")
        await pause(rng.uniform(0, 0.3))
        await node.kill()
        await gatherResults(writing)
        await node.start()
        newest = max(writers.acknowledged)
        state = await node.value()
        assert state["generation"] >= newest
        if state["generation"] == newest:
            assert state["value"] == writers.acknowledged[newest]


@pytest_twisted.ensureDeferred
@pytest.mark.timed
async def test_a_node_stops_while_a_peer_hangs(sandbox: Sandbox) -> None:
    one, two, hung = await sandbox.cluster(3)
    assert hung.process is not None
    hung.process.signal("STOP")
    await one.set(5)
    await pause(2.5)  # so that exchanges with the peer that hangs are under way
    begun = time.monotonic()
    await one.stop(within_s=30)
    Deadline.STOP.record(time.monotonic() - begun)
    await two.sees({"n1": "left"})
    assert "Traceback" not in one.output


@pytest_twisted.ensureDeferred
async def test_twist_runs_a_node_too(sandbox: Sandbox) -> None:
    node = sandbox.node("n", host=free_address(), keep=False, forked=False)
    twist = str(Path(TWISTD).with_name("twist"))
    options = ["--name", "n", "--advertise", node.host, "--no-journal"]
    node.command = lambda: [twist, "onevalue", *options]
    await node.start()
    assert (await node.set(9)).status == 200
    assert await node.get() == "9"
    await node.stop()
    assert "Traceback" not in node.output
