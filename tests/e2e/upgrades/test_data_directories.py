"""Data directories that were copied, moved to another host, or opened by the previous release."""

import shutil

import pytest_twisted

from tests.lab.command_process import printed
from tests.lab.network import Network
from tests.lab.releases import PREVIOUS, code_of
from tests.lab.sandbox import Node, Sandbox


@pytest_twisted.ensureDeferred
async def test_a_host_from_an_image_learns_the_value(sandbox: Sandbox) -> None:
    """The cluster wins even though the image has a higher generation."""
    image = await sandbox.node("image").start()
    for value in (1, 2, 3):
        await image.set(value)
    await image.stop()
    shutil.copytree(sandbox.directory / "image", sandbox.directory / "web-9", ignore=shutil.ignore_patterns("lock"))
    production = await sandbox.node("web-1").start()
    await production.set(7)
    host = await sandbox.node("web-9", join=[production]).start()
    assert (await host.get(), await production.get()) == ("7", "7")
    history = (await host.call("GET", "/v1/history")).json()["history"]
    assert [each["value"] for each in history if each["source"] == "copy"] == [3, 2, 1]
    assert "this data directory was last used by image: " in host.output


@pytest_twisted.ensureDeferred
async def test_a_copy_under_another_name_joins_only_when_told_to(sandbox: Sandbox) -> None:
    production, original = await sandbox.cluster(2)
    assert (await original.call("PUT", "/v1/value?ack=all", json=7)).status == 200
    await original.stop()
    rehearsal = sandbox.node("rehearsal")
    shutil.copytree(original.data_dir, rehearsal.data_dir)
    for value in (8, 9):
        await rehearsal.start()
        assert rehearsal.lines("joining no peers")
        await rehearsal.set(value)
        await rehearsal.kill()
    assert await production.get() == "7"

    [advice] = rehearsal.lines("restart with --join", all_runs=True)
    rehearsal.join = [advice.split()[-1]]
    await rehearsal.start()
    assert await production.get() == "9"


class Container(Node):
    """A node that is named after its host."""

    def command(self) -> list[str]:
        words = super().command()
        position = words.index("--name")
        return words[:position] + words[position + 2 :]


@pytest_twisted.ensureDeferred
async def test_a_container_with_a_new_host_name_runs_alone_but_accepts_peers(
    sandbox: Sandbox, network: Network
) -> None:
    async def start_container(hostname: str, volume: str, join: list[str]) -> Node:
        host = network.host(hostname=hostname)
        node = Container(volume, host.address, sandbox.directory, join=join, machine=host)
        sandbox.nodes.append(node)
        return await node.start()

    peer = await start_container("peer", "peer", [])
    old = await start_container("0123456789ab", "volume", [peer.host])
    await old.stop()
    new = await start_container("ba9876543210", "volume", [])
    assert new.lines("joining no peers")
    assert new.lines(f"restart with --join {peer.host}:7946")
    await new.set(7)
    await peer.stop()
    peer.join = [new.host]
    await peer.start()
    assert await peer.get() == "7"


@pytest_twisted.ensureDeferred
async def test_the_history_stays_whole_through_upgrades_and_rollbacks(sandbox: Sandbox) -> None:
    node = sandbox.node("n1")
    upgraded = node.environ
    previous = {**upgraded, "PYTHONPATH": code_of(PREVIOUS)}
    written: list[dict[str, object]] = []
    for environ in (previous, upgraded, previous, upgraded):
        node.environ = environ
        await node.start()
        for _ in range(5):
            written.insert(0, {"padding": "x" * 900, "limit": len(written)})
            assert (await node.call("PATCH", "/v1/value", json=written[0])).status == 200
        history = (await node.call("GET", "/v1/history")).json()["history"]
        assert [entry["value"] for entry in history] == written
        await node.kill()
    assert not node.lines("damaged", all_runs=True)


@pytest_twisted.ensureDeferred
async def test_the_previous_release_opens_a_large_directory_and_its_backup(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1").start()
    for changes in ({"checkout": True}, {"padding": "x" * 200_000}, {"checkout": False}):
        assert (await node.call("PATCH", "/v1/value", json=changes)).status == 200
    await node.kill()
    await node.start()
    await printed(node, sandbox, "set", ".padding=null", "--yes")
    await printed(node, sandbox, "set", ".banner=true", "--for", "1h")
    await printed(node, sandbox, "backup", "prod.backup")
    await node.stop()

    node.environ = {**node.environ, "PYTHONPATH": code_of(PREVIOUS)}
    await node.start()
    assert (await node.value())["value"] == {"checkout": False, "banner": True}
    await node.stop()

    (sandbox.directory / "n1").rename(sandbox.directory / "aside")
    await node.start()
    await printed(node, sandbox, "restore", "prod.backup")
    assert (await node.value())["value"] == {"checkout": False, "banner": True}
    assert [override["path"] for override in (await node.call("GET", "/v1/status")).json()["temporary"]] == [".banner"]
    await node.stop()
    await node.start()
    assert (await node.value())["value"] == {"checkout": False, "banner": True}
