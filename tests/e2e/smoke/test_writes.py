"""Values of any kind, conditions, undo, and writes that wait for other nodes."""

from typing import Any

import pytest_twisted

from tests.lab.sandbox import SEEN_WITHIN_S, Sandbox
from tests.lab.values import LARGE, all_show, history, write
from tests.support.waiting import at_once


@pytest_twisted.ensureDeferred
async def test_values_of_any_kind_are_read_on_all(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    values: list[Any] = ["v1.2", 4.5, None, [1, {"b": [], "a": True}], LARGE, "x" * 500, {**LARGE, "n": 2}, 43]
    for turn, value in enumerate(values):
        response = await write(nodes[turn % 3], value)
        assert response.status == 200, response.text[:200]
        await all_show(nodes, value, within_s=5)
    tags = [(await node.call("GET", "/v1/value")).header("ETag") for node in nodes]
    assert tags == [tags[0]] * 3
    fetches = [(await node.call("GET", "/v1/status")).json()["spread"]["fetches"] for node in nodes]
    assert sum(fetches) >= 4, "two large values, to two nodes each"


@pytest_twisted.ensureDeferred
async def test_a_large_value_replicates_quickly_and_survives_restarts(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3, options=["--broadcast-interval", "3600"])
    for count in range(5):
        await write(nodes[0], {**LARGE, "n": count})
        await all_show(nodes, {**LARGE, "n": count}, within_s=SEEN_WITHIN_S)
    await nodes[2].kill()
    await write(nodes[1], {**LARGE, "n": 99})
    await nodes[2].start()
    await all_show(nodes, {**LARGE, "n": 99}, within_s=10)


@pytest_twisted.ensureDeferred
async def test_writes_wait_for_the_requested_number_of_acks(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3, options=["--cluster-size", "3"])
    for ack, needed in (("all", 3), ("3", 3), ("majority", 2), ("2", 2)):
        for value in (ack, {**LARGE, "ack": ack}):
            response = await write(nodes[0], value, f"?ack={ack}&timeout=20")
            assert response.status == 200, response.text[:300]
            assert response.json()["acks"]["needed"] == needed
            tag = response.json()["tag"]
            statuses = [(await node.call("GET", "/v1/status")).json() for node in nodes]
            assert sum(status["journal"]["durable"] == tag for status in statuses) >= needed


@pytest_twisted.ensureDeferred
async def test_a_confirmed_write_survives_the_loss_of_its_node(sandbox: Sandbox) -> None:
    """The node is killed as it responds, before all peers have received the write."""
    one, two, three = await sandbox.cluster(3)
    two.process.signal("STOP")
    response = await write(one, [1, 2], "?ack=2&timeout=20")
    assert response.status == 200, response.text
    await one.kill()
    two.process.signal("CONT")
    await all_show([two, three], [1, 2], within_s=20)


@pytest_twisted.ensureDeferred
async def test_of_many_conditional_writers_at_one_node_one_wins(sandbox: Sandbox) -> None:
    one, two = await sandbox.cluster(2)
    for round_ in range(10):
        tag = (await one.call("GET", "/v1/value")).header("ETag") or ""
        responses = await at_once(*(write(one, [round_, writer], If_Match=tag) for writer in range(8)))
        assert sorted(response.status for response in responses) == [200] + [412] * 7
        [winner] = [response.json() for response in responses if response.status == 200]
        currents = [response.json()["current"]["generation"] for response in responses if response.status == 412]
        assert all(generation <= winner["generation"] for generation in currents)
        await all_show([one, two], winner["value"], within_s=5)
        assert (await write(one, 0, If_None_Match=f'"{winner["tag"]}"')).status == 412


@pytest_twisted.ensureDeferred
async def test_a_write_can_be_undone(sandbox: Sandbox) -> None:
    one, two = await sandbox.cluster(2)
    await one.set(41)
    await one.set(666)
    wrong, right = await history(one, "?limit=2")
    undone = await write(one, right["value"], If_Match=f'"{wrong["tag"]}"')
    assert (undone.status, undone.json()["generation"]) == (200, wrong["generation"] + 1)
    await two.holds(41)
    assert (await write(one, 7, If_Match=f'"{wrong["tag"]}"')).status == 412
