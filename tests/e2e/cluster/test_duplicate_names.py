"""Duplicate names and changed addresses, among Serf agents and nodes."""

import time
from collections.abc import Sequence
from typing import Any

import pytest
import pytest_twisted

from tests.lab.nodes import GOSSIP_PORT
from tests.lab.sandbox import Node, Sandbox, SerfAgent
from tests.support.waiting import at_once, eventually

PROMPTLY_S = 20.0
"""Failure detection takes about 6 s in so small a cluster, reclaiming 1 s, and the node announces itself every 2 s."""


async def dispute(node: Node) -> Any:
    return (await node.call("GET", "/v1/status")).json()["engine"]["name_dispute"]


async def disputed_with(node: Node, host: str, within_s: float = 20.0) -> None:
    async def check() -> bool:
        return bool((await dispute(node))["other"] == f"{host}:{GOSSIP_PORT}")

    await eventually(check, within_s, f"{node.name} at {node.host} hears of the one at {host}")


async def known_at(watchers: Sequence[Node], name: str, host: str, within_s: float) -> None:
    async def check() -> bool:
        for watcher in watchers:
            member = (await watcher.members())[name]
            assert (member["address"], member["status"]) == (host, "alive"), member
        return True

    await eventually(check, within_s, f"{name} is known at {host}")


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_a_second_node_with_the_same_name_waits_until_the_name_is_free(sandbox: Sandbox) -> None:
    agent = await sandbox.agent("a1").start()
    n2 = await sandbox.node("n2", join=[agent]).start()
    n3 = await sandbox.node("n3", join=[agent]).start()
    first = await sandbox.node("n1", join=[agent, n2]).start()
    await at_once(*(each.sees(dict.fromkeys(("n1", "n2", "n3", "a1"), "alive")) for each in (agent, n2, n3, first)))
    twin = sandbox.node("n1", join=[agent, n2], keep=False)
    await twin.start(ready=False)

    await disputed_with(twin, first.host)
    assert f"the node at {first.host}:{GOSSIP_PORT} uses the name n1" in twin.output
    assert (await agent.members())["n1"]["addr"] == f"{first.host}:{GOSSIP_PORT}"
    assert (await n2.set(5)).status == 200
    await first.holds(5)
    assert (await twin.set(6)).status == 503

    killed = time.monotonic()
    await first.kill()
    await known_at([n2, n3], "n1", twin.host, PROMPTLY_S)
    assert time.monotonic() - killed > 1.0
    await twin.holds(5)
    await eventually(twin.is_ready, PROMPTLY_S, "the twin accepts writes")


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_an_agent_that_takes_the_name_of_a_node_is_voted_out(sandbox: Sandbox) -> None:
    """Our nodes vote in the name conflict, and Serf shuts down the loser."""
    agent = await sandbox.agent("a1").start()
    n2 = await sandbox.node("n2", join=[agent]).start()
    n1 = await sandbox.node("n1", join=[agent, n2]).start()
    watchers: list[Node | SerfAgent] = [agent, n1, n2]
    await at_once(*(each.sees(dict.fromkeys(("n1", "n2", "a1"), "alive")) for each in watchers))
    twin = await sandbox.agent("n1").start()
    await twin.run("join", f"{n2.host}:{GOSSIP_PORT}")
    assert twin.process is not None
    await twin.process.ended(30)
    assert "minority in name conflict" in twin.output
    await at_once(*(each.sees({"n1": "alive"}) for each in watchers))
    assert (await agent.members())["n1"]["addr"] == f"{n1.host}:{GOSSIP_PORT}"
    assert n1.process is not None
    assert n1.process.running


@pytest_twisted.ensureDeferred
async def test_a_node_that_was_killed_is_soon_known_at_its_new_address(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    assert (await nodes[0].set(9)).status == 200
    await nodes[0].kill()
    moved = sandbox.node("n1", join=[nodes[1]])
    await moved.start()
    await known_at([*nodes[1:], moved], "n1", moved.host, PROMPTLY_S)
    assert await moved.get() == "9"

    await moved.stop()
    again = sandbox.node("n1", join=[nodes[1]])
    await again.start()
    await known_at([*nodes[1:], again], "n1", again.host, 5.0)  # one that has left may come back anywhere
