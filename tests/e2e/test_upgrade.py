"""A rolling upgrade of real nodes from release acaf664, under writes, and the downgrade of one node afterwards."""

import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from itertools import count
from typing import Any

import pytest
from twisted.internet.error import ConnectError
from twisted.web.client import RequestTransmissionFailed, ResponseFailed

from onevalue.common.members import VERSION_TAG
from onevalue.document.paths import Path
from onevalue.store.crdt.registers import value_at
from tests.support.harness import Node, Sandbox
from tests.support.releases import TWO_LEVEL, code_of
from tests.support.waiting import POLL_S, at_once, ensure_deferred, eventually, pause, started

DOCUMENT = {
    team: {
        "limits": {f"region-{number}": 100 for number in range(8)},
        "features": {f"feature-{number}": True for number in range(8)},
        "log": {"app": "info", "db": "info"},
        "release": "v1",
        "enabled": True,
    }
    for team in ("pay", "search", "mail")
}

TTL_S = 5


class Writers:
    """Two teams that write at two nodes. Every write adds a key, so that a later one cannot hide its loss."""

    def __init__(self, pay: Node, search: Node) -> None:
        self.acknowledged: dict[Path, int] = {}
        self._nodes = {"pay": pay, "search": search}
        self._numbers = count()
        self._is_running = False

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Write during the block. Each team's last write begins after it, and must be acknowledged."""
        self._is_running = True
        loops = started(at_once(*map(self._loop, self._nodes)))
        try:
            yield
        finally:
            self._is_running = False
            await loops
        assert await at_once(*map(self._write, self._nodes)) == [True, True]

    async def _loop(self, team: str) -> None:
        while self._is_running:
            with suppress(ConnectError, RequestTransmissionFailed, ResponseFailed):  # its node is restarting
                await self._write(team)
            await pause(POLL_S)

    async def _write(self, team: str) -> bool:
        number = next(self._numbers)
        response = await self._nodes[team].call("PATCH", "/v1/value", json={team: {"limits": {f"k{number}": number}}})
        assert response.status in {200, 503}, response.text
        if response.status == 200:
            self.acknowledged[team, "limits", f"k{number}"] = number
        return response.status == 200


async def restart(node: Node, nodes: list[Node], environ: dict[str, str]) -> None:
    """Restart a node on other code, and wait until all nodes list its version."""
    await node.stop()
    node.environ = environ
    await node.start()
    version = (await status(node))["version"]

    async def is_known() -> bool:
        return all([(await each.members())[node.name]["tags"][VERSION_TAG] == version for each in nodes])

    await eventually(is_known, 45, f"all nodes list the version of {node.name}")


async def status(node: Node) -> Any:
    """Return the response to /v1/status."""
    return (await node.call("GET", "/v1/status")).json()


async def patch(node: Node, change: object, query: str = "") -> None:
    """Change keys, and wait until all nodes have the change."""
    response = await node.call("PATCH", f"/v1/value?ack=all{query}", json=change)
    assert response.status == 200, response.text


async def agreed(nodes: list[Node]) -> Any:
    """Wait until all nodes hold the same state, and return its value."""

    async def check() -> Any:
        values = [await node.value() for node in nodes]
        return len({each["tag"] for each in values}) == 1 and values[0]["value"]

    return await eventually(check, 10, "all nodes agree")


async def is_deep(node: Node) -> bool:
    """Return whether a node's context is deep. Fetch its state as a new node does."""
    request = {"name": "test", "learning": True, "keys": True, "state": {"generation": 0, "value": 0}}
    state = (await node.call("POST", "/notify", json=request)).json()["state"]
    assert ("context" in state) != ("past" in state), state
    return "context" in state


async def overrides(node: Node) -> list[str]:
    """Return the paths of the pending overrides."""
    return sorted(each["path"] for each in (await status(node))["temporary"])


@pytest.mark.without("key-file")  # the test fetches states as a node does
@ensure_deferred
async def test_a_rolling_upgrade_and_a_downgrade_lose_nothing(sandbox: Sandbox) -> None:
    """Any write ends a rollout of the old release, so the writers pause while its canary is upgraded."""
    old = {"PYTHONPATH": code_of(TWO_LEVEL)}
    one, two, three = nodes = await sandbox.cluster(3, environ=old)
    writers = Writers(one, three)
    assert (await one.call("PUT", "/v1/value?ack=all", json=DOCUMENT)).status == 200
    await patch(two, {"mail": {"enabled": False}}, "&for=3600")

    async with writers.running():
        await restart(one, nodes, {})
    value = await agreed(nodes)
    assert [await is_deep(node) for node in nodes] == [False] * 3

    released = {**value, "mail": {**value["mail"], "release": "v2"}}
    stage = await three.call("PUT", "/v1/rollout?ack=all", json={"on": [two.name], "next": released})
    await restart(two, nodes, {})
    assert [json.loads(await node.get()) for node in nodes] == [value, released, value]
    promotion = await three.call("PUT", "/v1/value?ack=all", json=released, headers={"If-Match": stage.header("ETag")})
    assert promotion.status == 200, promotion.text
    await patch(two, {"mail": {"log": {"db": "warn"}}})
    assert [await is_deep(node) for node in nodes] == [False] * 3

    begun = time.monotonic()
    await patch(three, {"pay": {"enabled": False}}, f"&for={TTL_S}")
    async with writers.running():
        await restart(three, nodes, {})

    async def has_expired() -> bool:
        return bool((await agreed(nodes))["pay"]["enabled"])

    await agreed(nodes)
    assert [await is_deep(node) for node in nodes] == [True] * 3
    await eventually(has_expired, 30, "the override of .pay.enabled expires")
    assert time.monotonic() - begun >= TTL_S

    await patch(one, {"mail": {"log": {"app": "debug"}}}, "&for=3600")
    value = await agreed(nodes)
    await restart(three, nodes, old)
    assert (await three.value())["value"] == value
    assert len((await three.call("GET", "/v1/history")).json()["history"]) > 5
    await patch(one, {"pay": {"release": "v3"}})
    await patch(three, {"search": {"release": "v4"}})

    value = await agreed(nodes)
    assert [value[team]["release"] for team in ("mail", "pay", "search")] == ["v2", "v3", "v4"]
    assert (value["mail"]["enabled"], value["mail"]["log"]) == (False, {"app": "debug", "db": "warn"})
    assert {path: value_at(value, path) for path in writers.acknowledged} == writers.acknowledged
    for node in (one, two):
        assert await overrides(node) == [".mail.enabled", ".mail.log.app"]
    await check_no_loop(three, nodes)
    assert [(await status(node))["lost"] for node in nodes] == [[]] * 3
    for node in (one, two):
        assert (await node.call("GET", "/v1/fleet")).json()["health"]["troubles"] == []


async def check_no_loop(old: Node, nodes: list[Node]) -> None:
    """Check that anti-entropy with an old node starts no fetch, and that neither side responds with the whole state."""

    async def counters(name: str) -> list[int]:
        return [(await status(node))["spread"][name] for node in nodes]

    async def each_exchanges(times: int) -> None:
        before = await counters("exchanges")

        async def check() -> bool:
            return all(now >= then + times for now, then in zip(await counters("exchanges"), before, strict=True))

        await eventually(check, 10, f"each node begins {times} exchanges")

    await each_exchanges(1)  # the last write may still cause a fetch
    fetches = await counters("fetches")
    await each_exchanges(2)
    assert await counters("fetches") == fetches
    message = {"name": "test", "learning": False, "tag": (await old.value())["tag"]}
    for node in (old, nodes[0], old):  # a response is also a valid request
        message = (await node.call("POST", "/notify", json=message)).json()
        assert "state" not in message, node.name
    assert "digest" in message
