"""A node that was down during a kill shows the stored "on" neither in its files nor over OFREP."""

import json
import shutil

import pytest_twisted

from tests.support.waiting import eventually

EVALUATE = "/ofrep/v1/evaluate/flags/"


async def restarted_beside_frozen_peer(sandbox, join_timeout_s):
    """Return a node that has missed a kill, and whose files are gone as under systemd, and the node with the kill."""
    one = await sandbox.node("n1").start()
    two = await sandbox.node("n2", join=[one], options=["--ofrep", f"--join-timeout={join_timeout_s}"]).start()
    assert (await one.call("PATCH", "/v1/value?ack=2", json={"checkout": True, "search": False})).status == 200
    await two.stop()
    (sandbox.directory / "n2.value").unlink()
    shutil.rmtree(sandbox.directory / "n2.values")
    assert (await one.call("PATCH", "/v1/value", json={"checkout": False})).status == 200
    one.process.signal("STOP")
    await two.start(ready=False)
    return two, one


async def checkout_in_files(sandbox):
    file = sandbox.directory / "n2.value"
    key = sandbox.directory / "n2.values" / "checkout"

    async def exist():
        return file.exists() and key.exists()

    await eventually(exist, 10, "the files are written")
    return [json.loads(file.read_text())["checkout"], json.loads(key.read_text())]


@pytest_twisted.ensureDeferred
async def test_readers_get_the_kill_first(sandbox):
    node, peer = await restarted_beside_frozen_peer(sandbox, 60)
    assert (await node.call("POST", EVALUATE + "search")).json()["value"] is False
    assert (await node.call("POST", EVALUATE + "checkout", timeout_s=15)).status == 503
    assert not (sandbox.directory / "n2.value").exists()
    assert not (sandbox.directory / "n2.values").exists()

    peer.process.signal("CONT")
    assert await checkout_in_files(sandbox) == [False, False]
    assert (await node.call("POST", EVALUATE + "checkout")).json()["value"] is False


@pytest_twisted.ensureDeferred
async def test_a_node_that_boots_alone_serves_its_disk(sandbox):
    node, _ = await restarted_beside_frozen_peer(sandbox, 2)
    assert (await node.call("POST", EVALUATE + "checkout")).json()["value"] is True
    assert await checkout_in_files(sandbox) == [True, True]
