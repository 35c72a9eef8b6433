"""The command, the Twisted client, a stream and the value file each read a write."""

import json

import pytest
import pytest_twisted

from onevalue.client import Client, Reading, UnreachableError
from tests.lab.command_process import NOBODY, run
from tests.lab.sandbox import Sandbox
from tests.lab.values import file_holds
from tests.support.load.raw import Raw, watch
from tests.support.waiting import eventually, reactor

RECEIVED_WITHIN_S = 1.0


async def receives(raw: Raw, value: int, within_s: float) -> None:
    await raw.until(lambda raw: b'"value": %d,' % value in raw.received, within_s)


@pytest_twisted.ensureDeferred
async def test_get_and_set_at_a_node(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    assert (await run(node, sandbox, "get"))[:2] == (0, "42\n")
    status, tag, err = await run(node, sandbox, "set", "43")
    assert (status, err) == (0, "43 in cluster tests (was 42)\n")
    printed = json.loads((await run(node, sandbox, "get", "--json"))[1])
    assert (printed["value"], printed["tag"], printed["origin"]) == (43, tag.strip(), "n")
    assert (await run(node, sandbox, "set", "44", "--if-match", tag.strip()))[0] == 0
    status, out, err = await run(node, sandbox, "set", "45", "--if-match", tag.strip())
    assert (status, out) == (3, "")
    assert "412" in err
    assert (await run(node, sandbox, "set", "-", stdin=b"46\n"))[0] == 0
    assert await node.get() == "46"


@pytest_twisted.ensureDeferred
async def test_a_twisted_program_gets_and_sets(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    client = Client(reactor, [NOBODY, node.url])
    before: Reading = await client.get()
    assert (before.value, before.generation) == (42, 0)
    after = await client.set(43, if_match=before.tag)
    assert (after.value, after.tag) == (43, (await client.get()).tag)
    await client.stop()
    alone = Client(reactor, [NOBODY])
    with pytest.raises(UnreachableError, match=NOBODY):
        await alone.set(44)
    await alone.stop()


@pytest_twisted.ensureDeferred
async def test_a_write_on_one_node_reaches_a_watcher_of_another(sandbox: Sandbox) -> None:
    one, two = await sandbox.cluster(2)
    raw = await watch(two.host, two.http_port)
    assert raw.received.startswith(b"HTTP/1.1 200 OK\r\n")
    for value in (43, 44, 45):
        written = (await one.call("PUT", "/v1/value", data=str(value).encode())).json()
        await receives(raw, value, RECEIVED_WITHIN_S)
        assert b"id: " + written["tag"].encode() + b"\ndata: " in raw.received
        assert raw.received.count(b'"value": %d,' % value) == 1
        last = json.loads(raw.received.rpartition(b"data: ")[2].partition(b"\n")[0])
        shown = await two.value()
        assert last.pop("founded") <= shown["time"]
        assert last == {name: shown[name] for name in last}
    raw.abort()


@pytest_twisted.ensureDeferred
async def test_the_value_file_follows_writes_on_another_node(sandbox: Sandbox) -> None:
    path = sandbox.directory / "run" / "value"
    path.parent.mkdir()
    one, two = await sandbox.cluster(2)
    await two.stop()
    two.options = ["--value-file", str(path)]
    await two.start()
    await file_holds(path, "42\n")
    assert oct(path.stat().st_mode)[-3:] == "644"
    await one.set(7)
    await file_holds(path, "7\n")

    async def status_has_tag() -> bool:
        status = (await two.call("GET", "/v1/status")).json()
        tag = status["state"]["tag"]
        return bool(status["value_file"] == {"path": str(path), "healthy": True, "trouble": None, "tag": tag})

    await eventually(status_has_tag, 5, "the status has the tag of the file")  # the file is there a moment before
    await two.kill()
    assert path.read_text("utf-8") == "7\n"
    await one.set(8)
    await two.start()
    await file_holds(path, "8\n")
    await two.set(9)
    await two.stop()
    assert path.read_text("utf-8") == "9\n"
    assert [each.name for each in path.parent.iterdir()] == ["value"]
