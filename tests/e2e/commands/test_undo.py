"""Undo on real members, which miss writes and serve other teams."""

import json

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from tests.lab.command_process import printed, run
from tests.lab.releases import PREVIOUS, code_of
from tests.lab.sandbox import free_address
from tests.support.waiting import eventually

RULES = {
    "state": "ENABLED",
    "variants": {"on": True, "off": False},
    "defaultVariant": "off",
    "targeting": {"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]},
}


async def patch(node, changes):
    response = await node.call("PATCH", "/v1/value", data=json.dumps(changes).encode())
    assert response.status == 200, response.text
    return response.json()


async def value_of(node):
    return (await node.call("GET", "/v1/value.json")).json()


async def wait_for(node, written):
    async def is_in_history():
        entries = (await node.call("GET", "/v1/history?limit=1")).json()["history"]
        return any(entry["generation"] >= written["generation"] for entry in entries)

    await eventually(is_in_history, 30, "the write is in the history")


@pytest_twisted.ensureDeferred
async def test_a_member_undoes_writes_that_it_missed_during_a_restart(sandbox):
    one, two = await sandbox.cluster(2)
    await wait_for(two, await patch(one, {"shop": {"release": "v1", "rps": 1}, "ads": {"enabled": True}}))
    await two.stop()
    await patch(one, {"shop": {"release": "v2"}})
    limit = await patch(one, {"shop": {"rps": 2}})
    last = await patch(one, {"ads": {"enabled": False}})
    await one.stop()  # so that it cannot replay the writes' gossip events
    await one.start()
    await two.start()
    await two.sees({"n1": "alive", "n2": "alive"})
    await wait_for(two, last)
    assert limit["tag"] not in await printed(two, sandbox, "history")
    await printed(two, sandbox, "undo", ".shop.release", "--yes")
    assert await value_of(two) == {"shop": {"release": "v1", "rps": 2}, "ads": {"enabled": False}}
    await printed(two, sandbox, "undo", limit["tag"], "--yes")
    assert await value_of(two) == {"shop": {"release": "v1", "rps": 1}, "ads": {"enabled": False}}


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("older", ["n1", "n2"])
async def test_a_missed_write_is_undone_during_an_upgrade(sandbox, older):
    hosts = {"n1": free_address(), "n2": free_address()}
    settings = {older: {"environ": {"PYTHONPATH": code_of(PREVIOUS)}}}
    one, two = (
        sandbox.node(name, host=hosts[name], join=[*hosts.values()], **settings.get(name, {})) for name in hosts
    )
    await one.start()
    await two.start()
    await wait_for(two, await patch(one, {"release": "v1", "ads": True}))
    await two.stop()
    await patch(one, {"release": "v2"})
    last = await patch(one, {"ads": False})
    await one.stop()
    await one.start()
    await two.start()
    await two.sees({"n1": "alive", "n2": "alive"})
    await wait_for(two, last)
    assert (await run(two, sandbox, "undo", ".release", "--yes"))[0] == 0
    assert await value_of(two) == {"release": "v1", "ads": False}


@pytest_twisted.ensureDeferred
async def test_another_teams_writes_defeat_neither_undo_nor_flag(sandbox):
    one, two = await sandbox.cluster(2)
    flags = {f"flag{number}": {"enabled": True, "enabled_for": {"percent": 10}} for number in range(600)}
    await wait_for(two, await patch(one, {"shop": {"release": "v1", "nav": RULES}, "pay": flags}))
    is_done = False

    async def write_continuously():
        count = 0
        while not is_done:
            count += 1
            await patch(one, {"ads": count})
            await deferLater(reactor, 0.05)

    writing = Deferred.fromCoroutine(write_continuously())
    try:
        await wait_for(two, await patch(one, {"shop": {"release": "v2"}}))
        await printed(two, sandbox, "undo", ".shop.release", "--yes")
        await printed(two, sandbox, "flag", ".shop.nav", "off")
        await printed(two, sandbox, "flag", ".shop.nav", "on")
    finally:
        is_done = True
        await writing
    assert (await value_of(two))["shop"] == {"release": "v1", "nav": RULES}
