"""The history, the value file and the reset of a cluster, with real processes."""

import json
import os
import shutil
from collections.abc import Sequence
from typing import Any

import pytest
import pytest_twisted

from onevalue.common.security.key_text import decode_key
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.replication.sync_messages import SyncMessage, encode_sync_message
from onevalue.replication.trust.signing import Signer
from onevalue.store.state import State, state_from_json
from tests.lab.convergence import wait_for_convergence
from tests.lab.http_client import Response
from tests.lab.sandbox import Node, Sandbox
from tests.lab.secured_processes import key_file, new_key
from tests.lab.values import file_holds, history
from tests.support.waiting import at_once, eventually


async def values(node: Node, query: str = "") -> list[Any]:
    return [entry["value"] for entry in await history(node, query)]


async def put(node: Node, value: int, condition: str | None = None) -> Response:
    return await node.call(
        "PUT", "/v1/value", data=b"%d" % value, headers={} if condition is None else {"If-Match": condition}
    )


# The history ----------------------------------------------------------------------------------------------------------


@pytest_twisted.ensureDeferred
async def test_each_node_lists_what_it_has_accepted(sandbox: Sandbox) -> None:
    one, two = await sandbox.cluster(2)
    for value in (5, 6):
        await one.set(value)
        await two.holds(value)
    [newest, before] = await history(one)
    assert (newest["value"], newest["generation"], newest["origin"], newest["source"]) == (6, 2, "n1", "set")
    assert before["value"] == 5
    assert f'"{newest["tag"]}"' == (await one.call("GET", "/v1/value")).header("ETag")

    async def has_replicated() -> bool:
        listed = await history(two, "?limit=1")
        assert [entry["value"] for entry in listed] == [6]
        return listed[0]["source"] in {"event", "anti-entropy", "notify"}

    await eventually(has_replicated, 5, "the other has journalled what it learnt")


@pytest_twisted.ensureDeferred
async def test_the_configured_number_of_entries_is_kept(sandbox: Sandbox) -> None:
    node = sandbox.node("alone", options=["--history-max", "3"])
    await node.start()
    for value in range(5):
        await node.set(value)
    assert await values(node) == [4, 3, 2]
    await node.kill()
    await node.start()
    assert await values(node, "?limit=2") == [4, 3]
    for kept, expected in [("2", [5, 4]), ("0", [])]:
        await node.stop()
        node.options = ["--history-max", kept]
        await node.start()
        await node.set(5 if kept == "2" else 6)
        assert await values(node) == expected
    assert (await node.call("GET", "/v1/history")).json()["history_max"] == 0
    bare = await sandbox.node("bare", keep=False).start()
    await bare.set(1)
    assert await values(bare) == [1]
    assert (await bare.call("GET", "/v1/history")).json()["history_max"] == 100  # in memory
    assert (await bare.call("GET", "/v1/history?limit=x")).status == 400


# The value file -------------------------------------------------------------------------------------------------------


@pytest_twisted.ensureDeferred
async def test_a_value_file_that_cannot_be_written_stops_nothing(sandbox: Sandbox) -> None:
    path = sandbox.directory / "run" / "value"
    path.parent.mkdir()
    node = await sandbox.node("alone", options=["--value-file", str(path)]).start()
    await file_holds(path, "42\n")
    shutil.rmtree(path.parent)
    assert (await node.set(5)).status == 200

    async def reports_problem() -> bool:
        shown = (await node.call("GET", "/v1/status")).json()["value_file"]
        return shown["healthy"] is False and "No such file" in shown["trouble"]

    await eventually(reports_problem, 5, "it says so")
    assert (await node.set(6)).status == 200
    path.parent.mkdir()
    await file_holds(path, "6\n", within_s=10)
    assert node.output.count("The value file cannot be written") == 1


@pytest_twisted.ensureDeferred
async def test_an_impossible_value_file_gives_a_one_line_error(sandbox: Sandbox) -> None:
    node = sandbox.node("alone", options=["--value-file", str(sandbox.directory)])
    process = node.spawn()
    assert await process.ended() == 1
    assert f"--value-file: {str(sandbox.directory)!r} is a directory" in process.output
    assert "Traceback" not in process.output


# The reset ------------------------------------------------------------------------------------------------------------


def recorded(state: State, key: str) -> dict[str, Any]:
    """Return a signed call between nodes, as an eavesdropper could have recorded it."""
    body = encode_sync_message(SyncMessage(name="n1", learning=False, state=state))
    keyring = Keyring([decode_key(key)], os.urandom)
    return {"data": body, "headers": {**Signer(Envelope(b"", keyring), os.urandom).request(body)}}


async def start_all(nodes: Sequence[Node]) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        await eventually(node.is_ready, 20, f"{node.name} is ready")
        await node.sees({each.name: "alive" for each in nodes})


@pytest_twisted.ensureDeferred
async def test_a_cluster_is_reset(sandbox: Sandbox) -> None:
    old, new = new_key(), new_key()
    nodes = await sandbox.cluster(3, options=["--key-file", key_file(sandbox, old)])
    for value in (5, 6, 7):
        await nodes[0].set(value)
    for node in nodes:
        await node.holds(7)
    call = recorded(state_from_json(await nodes[0].value()), old)
    await at_once(*(node.stop() for node in nodes))
    for node in nodes:
        shutil.rmtree(sandbox.directory / node.name)
    key_file(sandbox, new)
    await start_all(nodes)
    response = await nodes[1].call("POST", "/notify", **call)
    assert response.status == 403
    for node in nodes:
        state = await node.value()
        assert (state["value"], state["generation"]) == (42, 0)
        assert await history(node) == []
    assert (await put(nodes[2], 1)).json()["generation"] == 1
    await wait_for_convergence(nodes, within_s=5)


@pytest.mark.without("label")  # the test signs for a cluster without one
@pytest_twisted.ensureDeferred
async def test_without_a_new_key_a_recorded_call_undoes_a_reset(sandbox: Sandbox) -> None:
    """This is why docs/operations/backup.md requires a new key."""
    key = new_key()
    node = await sandbox.node("n1", options=["--key-file", key_file(sandbox, key)]).start()
    await node.set(5)
    call = recorded(state_from_json(await node.value()), key)
    await node.stop()
    shutil.rmtree(sandbox.directory / node.name)
    await node.start()
    assert await node.get() == "42"
    assert json.loads((await node.call("POST", "/notify", **call)).body)["changed"] is True
    assert await node.get() == "5"


@pytest_twisted.ensureDeferred
async def test_a_reset_can_keep_the_value_of_one_node(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3, options=["--key-file", key_file(sandbox, new_key())])
    on_all_disks = await nodes[0].call("PUT", "/v1/value?ack=all", data=b"5")
    assert on_all_disks.status == 200, on_all_disks.text
    await nodes[2].kill()
    await nodes[0].set(6)
    await nodes[1].holds(6)
    await at_once(*(node.stop() for node in nodes[:2]))
    for node in nodes[:2]:
        shutil.rmtree(sandbox.directory / node.name)
    (sandbox.directory / nodes[2].name / "keyring.json").unlink(missing_ok=True)
    key_file(sandbox, new_key())
    await start_all(nodes)
    for node in nodes:
        await node.holds(5)
    assert (await nodes[0].value())["generation"] == 1
    assert (await put(nodes[0], 8)).json()["generation"] == 2
    await wait_for_convergence(nodes, within_s=5)
