"""A cluster forms, and replicates writes through departures, crashes and restarts."""

import re
import signal
import sys

import pytest_twisted

from tests.lab.http_client import HTTP_PORT
from tests.lab.processes import Process
from tests.lab.sandbox import Sandbox, request
from tests.lab.secured_processes import READ, WRITE, assert_silent, bearer, key_file, new_key, token_file
from tests.support.waiting import eventually

LINE = re.compile(r"\d\d:\d\d:\d\d \S.*")


@pytest_twisted.ensureDeferred
async def test_the_same_command_on_two_hosts_forms_a_cluster(sandbox: Sandbox) -> None:
    hosts = [sandbox.node("n1"), sandbox.node("n2")]  # only for their addresses
    join = ",".join(host.gossip_address for host in hosts)
    environ = {"HOME": str(sandbox.directory)}
    nodes = []
    for host in hosts:
        words = ["--join", join, "--bind", host.gossip_address, "--name", host.name]
        if host.http_port != HTTP_PORT:
            words += ["--http", str(host.http_port)]
        nodes.append(Process(host.name, [sys.executable, "-m", "onevalue", "run", *words], environ, sandbox.directory))

    async def started() -> bool:
        return all(f"Open {host.url}/" in node.output for host, node in zip(hosts, nodes, strict=True))

    try:
        await eventually(started, 20, "both nodes are ready")
        assert (await request("GET", f"{hosts[0].url}/set/7")).status == 200

        async def arrived() -> bool:
            return (await request("GET", f"{hosts[1].url}/get")).text == "7"

        await eventually(arrived, 5, "the write is at the other node")
        for host, node in zip(hosts, nodes, strict=True):
            assert f" HTTP at {host.host}:{host.http_port}\n" in node.output, "scripts wait for this line"
            lines = node.output.splitlines()
            assert len(lines) < 15  # some say that the other node was not there yet
            assert [line for line in lines if not LINE.fullmatch(line)] == []
        nodes[0].signal("INT")
        nodes[0].signal("INT")
        nodes[1].signal("TERM")
        assert [await node.ended() for node in nodes] == [0, 0]
        assert "Traceback" not in nodes[0].output
        assert [path.name for path in sandbox.directory.iterdir()] == [".local"]
    finally:
        for node in nodes:
            await node.kill()


@pytest_twisted.ensureDeferred
async def test_a_write_on_one_is_read_on_all(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    for value, writer in enumerate(nodes, start=100):
        assert (await writer.set(value)).text == str(value)
        for node in nodes:
            await node.holds(value, within_s=5)


@pytest_twisted.ensureDeferred
async def test_a_killed_node_catches_up_after_a_restart(sandbox: Sandbox) -> None:
    one, two, three = await sandbox.cluster(3)
    await three.kill()
    await one.sees({"n3": "failed"}, within_s=30)
    await two.sees({"n3": "failed"}, within_s=30)
    await one.set(7)
    await three.start()
    assert await three.get() == "7"
    await one.sees({"n3": "alive"})
    await three.set(8)
    await one.holds(8, within_s=5)


@pytest_twisted.ensureDeferred
async def test_the_value_survives_a_crash_of_all_nodes(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    await nodes[0].set(5)
    await nodes[1].holds(5)
    await nodes[1].set(6)
    for node in nodes:
        await node.holds(6)
    before = await nodes[0].value()
    for node in nodes:
        await node.kill()
    for node in nodes:
        node.spawn()
    for node in nodes:
        await node.holds(6, within_s=20)
    after = await nodes[2].value()
    assert (after["generation"], after["origin"]) == (before["generation"], before["origin"])


@pytest_twisted.ensureDeferred
async def test_a_node_joins_one_that_starts_later(sandbox: Sandbox) -> None:
    """The original program never retries a join."""
    late = sandbox.node("late")
    early = await sandbox.node("early", join=[late]).start()  # ready: its join timeout of 5 s has passed
    await early.set(9)
    node = await late.start()
    await early.sees({"late": "alive"}, within_s=40)
    await node.sees({"early": "alive"})
    await node.holds(9, within_s=10)


@pytest_twisted.ensureDeferred
async def test_a_stopped_node_leaves(sandbox: Sandbox) -> None:
    one, two, three = await sandbox.cluster(3)
    # Twisted ends a program that a signal stopped by that same signal, after all has been shut down.
    assert await three.stop(within_s=10) == -signal.SIGTERM
    assert "Server Shut Down" in three.output
    await one.sees({"n3": "left"})
    await two.sees({"n3": "left"})
    await three.start()
    await one.sees({"n3": "alive"})
    assert "Traceback" not in three.output


@pytest_twisted.ensureDeferred
async def test_a_cluster_with_tokens_and_a_key(sandbox: Sandbox) -> None:
    path = token_file(sandbox, f"write {WRITE} deploys", f"read {READ}", "# end")
    options = ["--token-file", str(path), "--key-file", key_file(sandbox, new_key())]
    n1 = sandbox.node("n0", options=options)
    n2 = sandbox.node("n1", join=[n1], options=options)
    for node in (n1, n2):
        await node.start()  # /healthz and /readyz are open
    assert (await n1.set(7)).status == 401
    assert (await n1.call("GET", "/set/7", headers=bearer(READ))).status == 403
    assert (await n1.call("GET", "/set/7", headers=bearer(WRITE))).text == "7"

    async def arrived() -> bool:
        return (await n2.call("GET", "/get", headers=bearer(READ))).text == "7"

    await eventually(arrived, 10, "the value is on the other node")
    assert (await n2.call("GET", "/get")).status == 401
    refused = await n2.call("PUT", "/v1/value", json=8)
    assert (refused.status, refused.header("WWW-Authenticate")) == (401, 'Bearer realm="onevalue"')
    assert (await n2.call("PUT", "/v1/value", json=8, headers=bearer(WRITE))).json()["value"] == 8
    status = (await n2.call("GET", "/v1/status", headers=bearer(READ))).json()
    assert status["spread"]["exchanges"] > 0
    assert status["spread"].get("failures", 0) == 0
    assert status["http"]["requests_denied"] == 2
    assert status["exposure"] == []  # on loopback, with a key
    keys = await n2.call("GET", "/v1/keys", headers=bearer(WRITE))
    assert (keys.status, keys.json()["answers"]) == (200, 2)
    assert_silent(sandbox)
