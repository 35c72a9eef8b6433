"""Nodes as on macOS, and the command and clients as on Windows, as far as Python can imitate them on Linux."""

import json
import sys
from collections.abc import Sequence

import pytest
import pytest_twisted

from tests.lab.command_process import ROOT
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.support.environment.other_systems import as_on
from tests.support.waiting import eventually

COMMAND = "import sys\nfrom onevalue.cli.main import main\nsys.exit(main())"

CLIENTS = """
import asyncio, onevalue
assert onevalue.get().value == 42
onevalue.set({"a": 1})
assert onevalue.watch().value == {"a": 1}
assert asyncio.run(onevalue.aio.get()).value == {"a": 1}
"""

TWISTED = """
import os
from twisted.internet.defer import Deferred
from twisted.internet.task import react
from onevalue.client import Client

async def main(reactor):
    client = Client(reactor, [os.environ["ONEVALUE_URL"]])
    assert (await client.get()).value == 42
    await client.stop()

react(lambda reactor: Deferred.fromCoroutine(main(reactor)))
"""
REACTOR = "import twisted.internet.reactor\n"
"""Twisted selects its reactor by platform, so it is imported before the platform is disguised."""


def on_windows(sandbox: Sandbox, node: Node, program: str, words: Sequence[str] = ()) -> Process:
    environ = {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": node.url, "HOME": str(sandbox.directory), "USERNAME": "ann"}
    return Process(" ".join(words), [sys.executable, "-c", program, *words], environ, sandbox.directory)


@pytest_twisted.ensureDeferred
async def test_a_node_runs_as_on_macos(sandbox: Sandbox) -> None:
    (sandbox.directory / "sitecustomize.py").write_text(as_on("macOS"))
    node = await sandbox.node("n", environ={"PYTHONPATH": f"{sandbox.directory}:{ROOT}"}).start()
    assert (await node.set(43)).status == 200
    for path in ("/metrics", "/v1/status", "/v1/members", "/v1/history", "/"):
        assert (await node.call("GET", path)).status == 200, path
    assert "onevalue_value_number 43.0" in (await node.call("GET", "/metrics")).text
    await node.stop()
    assert "Traceback" not in node.output


@pytest_twisted.ensureDeferred
async def test_the_command_runs_as_on_windows(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    token = sandbox.directory / "token"
    token.write_text("write a-token-of-tests\n")
    token.chmod(0o666)  # Windows says so of every file
    value = sandbox.directory / "value.json"
    value.write_text("7")
    for line, printed in [
        ("get", "42"),
        ("set 43 -m why", ""),
        (f"get --token-file {token}", "43"),
        ("history", "why"),
        ("undo --yes", ""),
        (f"check {value}", ""),
        ("members", "alive"),
        ("status", "healthy"),
        ("query onevalue", "42"),
        ("event deploy", "sent deploy"),
        ("keys list", "PRIMARY"),
        (f"init --dir {sandbox.directory / 'secrets'}", "onevalue.key"),
        ("help", "onevalue run"),
    ]:
        command = on_windows(sandbox, node, as_on("Windows") + COMMAND, line.split())
        assert await command.ended(30) == 0, (line, command.output)
        assert printed in command.output, (line, command.output)
    simulated = on_windows(sandbox, node, REACTOR + as_on("Windows") + COMMAND, ["simulate", "--nodes", "5"])
    assert await simulated.ended(60) == 0, simulated.output
    completion = on_windows(sandbox, node, REACTOR + as_on("Windows") + COMMAND, ["completion", "bash"])
    assert await completion.ended(30) == 0, completion.output
    assert "--cluster-size" in completion.output
    refused = on_windows(sandbox, node, REACTOR + as_on("Windows") + COMMAND, ["run"])
    assert await refused.ended(30) == 1, refused.output
    [line] = refused.output.splitlines()
    assert line.startswith("onevalue: `onevalue run` needs Linux or macOS")


@pytest_twisted.ensureDeferred
async def test_the_command_watches_as_on_windows(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    watching = on_windows(sandbox, node, as_on("Windows") + COMMAND, ["watch", "--json"])

    async def has_printed() -> bool:
        watching.assert_running()
        return "\n" in watching.output

    await eventually(has_printed, 15, "the value is printed")
    assert json.loads(watching.output.splitlines()[0])["value"] == 42
    watching.signal("TERM")
    assert await watching.ended() == 0, watching.output


@pytest.mark.parametrize("program", [as_on("Windows") + CLIENTS, REACTOR + as_on("Windows") + TWISTED])
@pytest_twisted.ensureDeferred
async def test_clients_run_as_on_windows(sandbox: Sandbox, program: str) -> None:
    node = await sandbox.node("n").start()
    client = on_windows(sandbox, node, program)
    assert await client.ended(30) == 0, client.output
