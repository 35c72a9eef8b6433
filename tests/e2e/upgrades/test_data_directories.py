"""The current code opens the data directories of earlier releases, as saved by tests/data/folders/make.py."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted

from onevalue.document.paths import value_at_path
from tests.data.folders.make import abridged
from tests.lab.command_process import printed
from tests.lab.network import Network
from tests.lab.releases import PREVIOUS, VERSIONS, code_of
from tests.lab.sandbox import Node, Sandbox

DIRECTORIES = Path(__file__).parents[2] / "data" / "folders"


def saved_directories() -> Iterator[object]:
    """Yield a parameter for each directory. Without --cov, `make test` opens only those of the previous release."""
    previous = VERSIONS[PREVIOUS].rpartition(".")[0]
    for name in sorted(path.stem for path in DIRECTORIES.glob("*.json")):
        if previous in name.split("-"):
            yield name
        else:
            yield pytest.param(name, marks=pytest.mark.thorough)


@pytest.mark.parametrize("name", list(saved_directories()))
@pytest_twisted.ensureDeferred
@pytest.mark.smoke
async def test_a_data_directory_of_an_earlier_version_opens_intact(sandbox: Sandbox, name: str) -> None:
    recorded = json.loads((DIRECTORIES / f"{name}.json").read_text(encoding="utf-8"))
    directory = shutil.copytree(DIRECTORIES / name, sandbox.directory / "n1")
    (directory / "keyring.json").chmod(0o600)  # git does not keep that others may not read it
    node = await sandbox.node("n1", options=recorded["options"]).start(ready=False)
    assert recorded["value"].items() <= abridged(await node.value()).items()
    history = (await node.call("GET", "/v1/history")).json()["history"]
    assert len(history) == len(recorded["history"])
    assert all(then.items() <= abridged(now).items() for then, now in zip(recorded["history"], history, strict=True))
    keys = (await node.call("GET", "/v1/keys")).json()
    assert (sorted(keys["keys"]), sorted(keys["primary_keys"])) == (recorded["keys"], recorded["primary_keys"])
    status = (await node.call("GET", "/v1/status")).json()
    assert (status["strict"] and status["strict"]["era"]) == recorded["era"]
    for then, now in zip(recorded.get("temporary", []), status["temporary"], strict=True):
        assert all(then[field] == now[field] for field in ("for_s", "author", "origin"))
        depth = len(then["names"])  # release 0.2 listed the whole second-level key
        assert (then["names"], value_at_path(then["back"], now["names"][depth:])) == (now["names"][:depth], now["back"])
    assert "damaged" not in node.output
    assert f"joining {', '.join(recorded['peers'])}\n" in node.output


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


@pytest.mark.extended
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
