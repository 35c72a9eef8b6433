"""A cluster of real nodes replicates writes through joins, departures, crashes and restarts."""

from typing import Any

import pytest_twisted
from twisted.internet.defer import gatherResults

from tests.lab.convergence import wait_for_convergence
from tests.lab.sandbox import Sandbox, free_address
from tests.support.waiting import at_once, eventually, started

CONCURRENT_ROUNDS = 15


@pytest_twisted.ensureDeferred
async def test_concurrent_writes_leave_one_value(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3, options=["--debug-interval", "0"])
    for i in range(CONCURRENT_ROUNDS):
        both = [started(nodes[0].set(1000 + i)), started(nodes[1].set(2000 + i))]
        responses: list[Any] = await gatherResults(both)
        assert [response.status for response in responses] == [200, 200]
        await wait_for_convergence(nodes, within_s=5)
        assert (await nodes[2].get()) in {str(1000 + i), str(2000 + i)}


@pytest_twisted.ensureDeferred
async def test_two_writes_during_one_commit_get_two_generations(sandbox: Sandbox) -> None:
    node = await sandbox.node("alone").start()
    puts = [started(node.call("PUT", "/v1/value", data=str(i).encode())) for i in range(20)]
    responses: list[Any] = await gatherResults(puts)
    assert sorted(response.json()["generation"] for response in responses) == list(range(1, 21))
    assert (await node.value())["generation"] == 20


@pytest_twisted.ensureDeferred
async def test_a_node_without_its_disk_loses_no_acknowledged_write(sandbox: Sandbox) -> None:
    """A node that restarts without its disk must either refuse an immediate write or replicate it."""
    one, two, three = await sandbox.cluster(3)
    for value in range(10, 20):
        await one.set(value)
    for node in (one, two, three):
        await node.holds(19)
    for attempt in range(3):
        await three.kill()
        three.name = f"n3-{attempt}"  # a new data directory, as after the loss of a disk
        three.spawn()
        await eventually(three.is_up, 15, "n3 responds")
        response = await three.set(600 + attempt)
        if response.status == 200:
            await wait_for_convergence([one, two, three], within_s=10)
            assert await one.get() == str(600 + attempt)
        else:
            assert response.status == 503
            assert response.header("Retry-After")
        await eventually(three.is_ready, 10, "n3 is ready")


@pytest_twisted.ensureDeferred
async def test_a_node_that_only_joins_itself_is_ready_immediately(sandbox: Sandbox) -> None:
    host = free_address()
    await sandbox.node("self", host=host, join=[host], options=["--join-timeout", "3600"]).start()


@pytest_twisted.ensureDeferred
async def test_a_cluster_reforms_from_its_journals_after_a_full_stop(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(2)
    await nodes[0].set(5)
    await nodes[1].holds(5)
    await at_once(*(node.stop() for node in nodes))
    for node in nodes:
        node.join = ()
        node.spawn()
    for node in nodes:
        await node.sees({each.name: "alive" for each in nodes})
        await node.holds(5)


@pytest_twisted.ensureDeferred
async def test_an_isolated_node_reports_a_growing_last_contact(sandbox: Sandbox) -> None:
    one, two = await sandbox.cluster(2)

    async def is_fresh() -> bool:
        return (await one.value())["last_contact_s"] < 3

    await eventually(is_fresh, 5, "the last contact is recent")
    await two.kill()

    async def stale() -> bool:
        return bool((await one.value())["last_contact_s"] > 4)

    await eventually(stale, 10, "its last contact is long ago")
    alone = await sandbox.node("alone").start()
    assert (await alone.value())["last_contact_s"] is None
