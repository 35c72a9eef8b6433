"""Large values, and writes that too few nodes acknowledge, with real processes."""

import time

import pytest
import pytest_twisted

from tests.lab.sandbox import Sandbox
from tests.lab.values import LARGE, all_show, write
from tests.support.waiting import at_once, eventually


@pytest_twisted.ensureDeferred
async def test_an_oversized_value_is_413_and_changes_nothing(sandbox: Sandbox) -> None:
    """A node accepts larger values from peers than from clients."""
    small = sandbox.node("n1", options=["--value-size-max", "100"])
    await small.start()
    response = await write(small, "x" * 99)
    assert (response.status, "limit of 100 bytes" in response.json()["detail"]) == (413, True)
    assert (await small.value())["generation"] == 0
    assert (await small.call("GET", "/v1/status")).json()["value_size_max"] == 100
    other = await sandbox.node("n2", join=[small]).start()
    assert (await write(other, LARGE)).status == 200
    await all_show([small, other], LARGE, within_s=10)


@pytest_twisted.ensureDeferred
async def test_too_few_acks_is_504_and_the_write_is_committed(sandbox: Sandbox) -> None:
    one, two, three = await sandbox.cluster(3)
    for node in (two, three):
        node.process.signal("STOP")
    begun = time.monotonic()
    response = await write(one, 7, "?ack=2&timeout=1.5")
    assert response.status == 504, response.text
    assert time.monotonic() - begun > 1.0
    assert response.json()["acks"] == {"needed": 2, "held": 1}
    for node in (two, three):
        node.process.signal("CONT")
    await all_show([one, two, three], 7, within_s=20)
    assert (await write(one, 8, "?ack=all")).status == 200


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_a_large_value_is_announced_through_agents_too(sandbox: Sandbox) -> None:
    events_file = sandbox.directory / "heard"
    agent = await sandbox.agent(
        "agent", f"-event-handler=user:onevalue=cat >> {events_file}; echo >> {events_file}"
    ).start()
    one, two = sandbox.node("n1", join=[agent]), sandbox.node("n2", join=[agent])
    await at_once(one.start(), two.start())
    all_members = dict.fromkeys(["n1", "n2", "agent"], "alive")
    await at_once(one.sees(all_members), two.sees(all_members), agent.sees(all_members))
    await write(one, LARGE)
    await all_show([one, two], LARGE, within_s=5)
    tag = (await one.value())["tag"]

    async def announced() -> bool:
        assert f'"tag":"{tag}"' in events_file.read_text()
        return True

    await eventually(announced, 5, "the agent has the announcement")
