"""One key of a large document reaches real nodes in a patch event."""

import pytest
import pytest_twisted

from onevalue.document.values import canonical
from onevalue.simulation.key_change import flag_document
from tests.lab.releases import PREVIOUS, code_of
from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import eventually

EVENTS_ONLY = ("--members-to-notify", "0")


async def has_counter(node: Node, number: int) -> None:
    async def check() -> bool:
        return (await node.call("GET", "/v1/value.json?pointer=/counter")).text == str(number)

    await eventually(check, 10, f"{node.name} has counter {number}")


async def fetches(node: Node) -> int:
    return int((await node.call("GET", "/v1/status")).json()["spread"]["fetches"])


@pytest.mark.without("value-dir")
@pytest_twisted.ensureDeferred
async def test_a_patch_event_needs_no_fetch(sandbox: Sandbox) -> None:
    """With a deep context, also during a rollout, and beside an old node."""
    writer, reader = await sandbox.cluster(2, options=EVENTS_ONLY)
    document = flag_document(20_000)
    assert (await writer.call("PUT", "/v1/value", data=canonical(document))).status == 200
    await has_counter(reader, 0)
    stage = canonical({"id": "r1", "on": [writer.name], "next": {**document, "release": "v2"}})
    assert (await writer.call("PUT", "/v1/rollout?ack=all", data=stage)).status == 200
    assert (await writer.call("PATCH", "/v1/value?ack=all", data=b'{"counter":1}')).status == 200
    before = await fetches(reader)

    assert (await writer.call("PATCH", "/v1/value?author=ann&message=INC-412", data=b'{"counter":2}')).status == 200
    await has_counter(reader, 2)
    assert (await reader.value())["message"] == "INC-412"
    assert (await writer.call("GET", "/v1/value.json?pointer=/release")).text == '"v2"'

    environ = {"PYTHONPATH": code_of(PREVIOUS)}
    old = await sandbox.node("old", join=[writer], options=EVENTS_ONLY, environ=environ).start()
    await writer.sees({"old": "alive"})
    assert (await writer.call("PATCH", "/v1/value", data=b'{"counter":3}')).status == 200
    for node in reader, old:
        await has_counter(node, 3)
    assert await fetches(reader) == before


@pytest.mark.without("value-dir")
@pytest_twisted.ensureDeferred
async def test_a_write_with_an_attachment_reaches_the_previous_release(sandbox: Sandbox) -> None:
    writer, reader = await sandbox.cluster(2, options=EVENTS_ONLY)
    environ = {"PYTHONPATH": code_of(PREVIOUS)}
    old = await sandbox.node("old", join=[writer], options=EVENTS_ONLY, environ=environ).start()
    await writer.sees({"old": "alive"})
    assert (await writer.call("PUT", "/v1/value?ack=all", data=canonical(flag_document(2000)))).status == 200
    before = await fetches(reader)

    patch = canonical({"counter": 1, "description": "x" * 700})
    assert (await writer.call("PATCH", "/v1/value", data=patch)).status == 200
    for node in reader, old:
        await has_counter(node, 1)
    assert await fetches(reader) == before
    assert (await old.call("GET", "/v1/status")).json()["spread"]["events_malformed"] == 0
