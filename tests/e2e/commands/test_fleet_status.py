"""What the commands and monitoring report as hosts fail one by one."""

import os
import sys

import pytest_twisted

from tests.lab.command_process import COMMAND_TIME_MAX_S, ROOT, run
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.lab.secured_processes import READ, WRITE, token_file
from tests.support.cli.summaries import without_summary
from tests.support.manual.blocks import blocks_of
from tests.support.waiting import eventually


async def shell(node: Node, sandbox: Sandbox, line: str) -> tuple[int, str]:
    [found] = [block.code.strip() for block in blocks_of("docs/reference/commands.md") if line in block.code]
    words = found.removeprefix("*/5 * * * * ").replace("onevalue", f"{sys.executable} -m onevalue")
    environ = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "ONEVALUE_URL": node.url}
    process = Process("sh", ["/bin/sh", "-c", words], environ, sandbox.directory)
    return await process.ended(COMMAND_TIME_MAX_S), process.output


@pytest_twisted.ensureDeferred
async def test_each_problem_is_reported_to_people_cron_and_monitoring(sandbox: Sandbox) -> None:
    one, two, three = await sandbox.cluster(3)

    async def is_healthy() -> bool:
        results = (
            await run(one, sandbox, "status", "--check"),
            await shell(one, sandbox, "exit $(("),
            await shell(one, sandbox, "*/5"),
        )
        return results == ((0, "healthy\n", ""), (0, "healthy\n"), (0, ""))

    await eventually(is_healthy, 20, "all is well")

    await three.kill()
    await one.sees({"n3": "failed"}, 20)
    status, out, _ = await run(one, sandbox, "status", "--check")
    assert (status, out.startswith("not healthy: n3 "), out.count("\n")) == (6, True, 1)
    assert (await shell(one, sandbox, "exit $(("))[0] == 1
    assert "n3" in (await shell(one, sandbox, "*/5"))[1]
    assert "\nfix      check whether n3" in (await run(one, sandbox, "status"))[1]
    rows = (await run(one, sandbox, "members"))[1].splitlines()
    assert [row.split()[0] for row in rows] == ["NAME", "n1", "n2", "n3"]
    status, _, err = await run(one, sandbox, "set", '{"a": 7}', "--ack", "3", "--ack-timeout", "0.5")
    assert (status, "(n3 " in err) == (4, True)

    await two.kill()
    assert (await shell(two, sandbox, "exit $(("))[0] == 2

    async def warns() -> bool:
        return "the other nodes are unreachable" in (await run(one, sandbox, "set", '{"a": 8}'))[2]

    await eventually(warns, 20, "a write that reaches nobody says so")

    async def is_partitioned() -> bool:
        return (await run(one, sandbox, "status", "--check"))[0] == 1

    await eventually(is_partitioned, 20, "this host reports its own problem")


@pytest_twisted.ensureDeferred
async def test_a_read_token_is_sufficient(sandbox: Sandbox) -> None:
    tokens = token_file(sandbox, f"write {WRITE}", f"read {READ}")
    node = await sandbox.node("n", options=["--token-file", str(tokens)]).start()
    ours = sandbox.directory / "mine"
    ours.touch(0o600)
    ours.write_text(f"read {READ}\n")
    for words in (["members"], ["status"], ["status", "--check"], ["status", "--json"]):
        status, _, err = await run(node, sandbox, *words, "--token-file", str(ours))
        assert (status, without_summary(err)) == (0, "")
    assert "refused" not in node.output
