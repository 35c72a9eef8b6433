"""`onevalue run`: a node in the foreground."""

import sys

import pytest_twisted

from tests.lab.every_option import OF_AGENTS
from tests.lab.processes import Process
from tests.lab.sandbox import Sandbox, free_address


@pytest_twisted.ensureDeferred
async def test_a_closed_terminal_ends_a_node(sandbox: Sandbox) -> None:
    other = await sandbox.node("other", without=OF_AGENTS).start()
    words = ["--join", other.host, "--bind", free_address(), "--name", "n"]
    command = [sys.executable, "-m", "onevalue", "run", *words]
    node = Process("n", command, {"HOME": str(sandbox.directory)}, sandbox.directory, terminal=True)
    try:
        await other.sees({"n": "alive"})
        node.close_input()
        await node.ended()
        await other.sees({"n": "left"})
    finally:
        await node.kill()
