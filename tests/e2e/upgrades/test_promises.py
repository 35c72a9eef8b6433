"""The interfaces of docs/reference/guarantees.md still exist."""

import os

import pytest
import pytest_twisted

from tests.lab.command_process import Command, run
from tests.lab.sandbox import Node, Sandbox
from tests.support.features.metrics_node import full_node
from tests.support.project import promises
from tests.support.waiting import eventually

TABLES = ("members", "history", "keys list", "query onevalue --ack", "set 7", "get")
"""Commands whose output in a pipe has columns."""


@pytest_twisted.ensureDeferred
async def test_all_promised_interfaces_exist_and_new_ones_are_recorded(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1").start()
    voter = await sandbox.node("n2", options=["--voters", "n1,n2,n3"]).start(ready=False)
    described = {*promises.routes((await node.call("GET", "/v1/openapi.json")).json())}
    today = {
        *described,
        *promises.commands(),
        *promises.options(),
        *promises.variables(),
        *promises.protocols(),
        *promises.flag_forms(),
        *promises.embedding(),
        *promises.python(),
        *promises.metrics(full_node().get("/metrics").body.decode()),
    }
    for each in (node, voter):
        today |= {*promises.status((await each.call("GET", "/v1/status")).json(), described)}
    for command in TABLES:
        today |= {*promises.prints(command, await printed(node, sandbox, command))}

    async def status_has_remedy() -> bool:
        return "\nmend " in await printed(node, sandbox, "status")

    await eventually(status_has_remedy, 10, "the value folder cannot hold 7, so `status` has all its lines")
    for command in ("status", "status --all"):
        today |= {*promises.rows(command, await printed(node, sandbox, command))}
    today |= {*promises.prints("watch", await first_line_of_watch(node, sandbox))}
    if os.environ.get("RECORD"):
        promises.record(today)
    if difference := promises.difference(promises.promised(), today):
        pytest.fail(difference, pytrace=False)


async def printed(node: Node, sandbox: Sandbox, command: str) -> str:
    status, output, errors = await run(node, sandbox, *command.split())
    assert status == 0, errors
    return output


async def first_line_of_watch(node: Node, sandbox: Sandbox) -> str:
    watch = Command(node.url, sandbox.directory, "watch")

    async def has_printed() -> bool:
        return bool(watch.lines)

    await eventually(has_printed, 30, "the value is printed")
    await watch.kill()
    return watch.output
