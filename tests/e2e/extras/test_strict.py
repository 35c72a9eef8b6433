"""A strict cluster of real nodes."""

import json
import os
import re
import shutil
import sys
from functools import partial
from pathlib import Path

import pytest
import pytest_twisted

from onevalue.document.values import Value
from tests.lab.command_process import ROOT
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox, free_address
from tests.support.waiting import at_once, eventually

REFUSED_S = 6.0
REPLACED_S = 30.0


async def strict_cluster(sandbox: Sandbox, count: int = 4) -> list[Node]:
    hosts = [free_address() for _ in range(count)]
    options = ["--voters", "n1,n2,n3"]
    nodes = [sandbox.node(f"n{i + 1}", host=host, join=hosts, options=options) for i, host in enumerate(hosts)]
    for node in nodes:
        node.spawn()
    for node in nodes:
        await eventually(node.is_ready, 40, f"{node.name} is ready: the voters decide")
    return nodes


async def decides(node: Node, value: Value) -> bool:
    response = await node.call("PUT", "/v1/value", data=json.dumps(value).encode(), timeout_s=10)
    assert response.status == 200, response.text
    return True


@pytest_twisted.ensureDeferred
async def test_of_all_hosts_one_wins_and_lost_disks_are_replaced(sandbox: Sandbox) -> None:
    nodes = await strict_cluster(sandbox)
    n1, n2, n3, n4 = nodes
    tag = (await n4.value())["tag"]
    tries = [
        node.call("PUT", "/v1/value", data=b"%d" % i, headers={"If-Match": f'"{tag}"'}) for i, node in enumerate(nodes)
    ]
    statuses = sorted(response.status for response in await at_once(*tries))
    assert statuses == [200, 412, 412, 412]
    read = [(await node.call("GET", "/v1/value?consistent=yes")).json()["tag"] for node in nodes]
    assert len(set(read)) == 1

    wrote = await at_once(*(n4.call("PUT", "/v1/value", data=b"%d" % i) for i in range(8)))
    history = (await n4.call("GET", "/v1/history")).json()["history"]
    assert {response.json()["tag"] for response in wrote} <= {entry["tag"] for entry in history}

    await n1.kill()
    shutil.rmtree(sandbox.directory / "n1")
    await eventually(partial(decides, n4, 7), 15, "two voters decide")
    await n1.start(ready=False)

    async def replaced() -> bool:
        epochs = [(await node.call("GET", "/v1/status")).json()["strict"]["era"] for node in (n1, n3)]
        return epochs == [3, 3]

    await eventually(replaced, REPLACED_S, "the new disk of n1 votes")
    await n2.kill()
    await eventually(partial(decides, n4, 8), 15, "n1 and n3 decide")

    await n1.kill()
    await n3.sees({"n1": "failed", "n2": "failed"}, 30)
    for node in (n3, n4):
        refused = await node.call("PUT", "/v1/value", data=b"9", timeout_s=REFUSED_S)
        assert refused.status == 503, refused.text
        assert await node.get() == "8"


async def is_primary(sandbox: Sandbox, node: Node, lines: str) -> bool:
    directory = sandbox.directory / f"host of {node.name}"
    directory.mkdir(exist_ok=True)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environ = {"PATH": path, "ONEVALUE_URL": node.url, "HOME": str(directory)}
    lines = lines.replace("$(hostname)", node.name).replace("./be-primary.sh", "echo I am it")
    shell = Process("sh", ["sh", "-c", lines], environ, directory)
    await shell.ended(60)
    return "I am it" in shell.output


@pytest.mark.skipif(shutil.which("jq") is None, reason="the page uses jq")
@pytest_twisted.ensureDeferred
async def test_one_host_becomes_the_primary(sandbox: Sandbox) -> None:
    nodes = await strict_cluster(sandbox)
    page = (ROOT / "docs/extras/consensus.md").read_text(encoding="utf-8")
    [lines] = re.findall(r"^    me=.*?\./be-primary\.sh$", page, re.DOTALL | re.MULTILINE)
    await decides(nodes[0], {"checkout": True})
    won = await at_once(*(is_primary(sandbox, node, lines) for node in nodes))
    assert won.count(True) == 1
    assert await at_once(*(is_primary(sandbox, node, lines) for node in nodes)) == won
    assert (await nodes[0].value())["value"]["checkout"] is True


@pytest_twisted.ensureDeferred
async def test_an_open_cluster_becomes_strict_and_open_again(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    assert (await nodes[2].set(7)).status == 200
    await at_once(*(node.holds(7) for node in nodes))
    for node in nodes:
        await node.stop()
        node.options = ["--voters", "n1,n2,n3"]
        await node.start(ready=False)
    for node in nodes:
        await eventually(node.is_ready, 40, f"{node.name} is ready: the voters decide")
    assert await nodes[0].get() == "7"
    assert await decides(nodes[1], 8)
    await at_once(*(node.holds(8) for node in nodes))
    await nodes[0].stop()
    nodes[0].options = ["--forget-voters"]
    assert await nodes[0].spawn().ended() == 1
    assert "Stop all other nodes first" in nodes[0].output
    for node in nodes:
        await node.stop()
        shutil.rmtree(sandbox.directory / node.name) if node is not nodes[0] else None
        node.options = ["--forget-voters"] if node is nodes[0] else []
    await nodes[0].start()
    await nodes[1].start()
    await nodes[1].holds(8)
    assert (await nodes[1].set(9)).status == 200
    await nodes[0].holds(9)
    await nodes[0].stop()
    await nodes[0].start()  # the option may stay in its unit file
