"""Large documents beside real nodes and commands of release 0.5, as docs/operations/upgrading.md describes them."""

import json
import os
import sys

import pytest

from onevalue.document.values import SMALL_SIZE_MAX, canonical
from tests.lab.command_process import COMMAND_TIME_MAX_S, printed, run
from tests.lab.processes import Process
from tests.lab.releases import PREVIOUS, code_of
from tests.lab.sandbox import SEEN_WITHIN_S, Node
from tests.support.flags.company import company, described_flags
from tests.support.waiting import at_once, ensure_deferred, eventually

HUNDRED_KB = {"checkout": True, **described_flags(540)}
TWENTY_KB = described_flags(110)
LARGE = {"checkout": True, **described_flags(1000)}


def file_of(sandbox, value, name="value.json"):
    (sandbox.directory / name).write_text(json.dumps(value))
    return f"@{name}"


async def old_command(node, sandbox, *arguments):
    """Run the command of 0.5. Return its exit status and all its output."""
    environ = {"PYTHONPATH": code_of(PREVIOUS), "PATH": os.environ["PATH"], "ONEVALUE_URL": node.url}
    process = Process("onevalue", [sys.executable, "-m", "onevalue", *arguments], environ, sandbox.directory)
    return await process.ended(COMMAND_TIME_MAX_S), process.output


async def has(node, key, expected):
    async def check():
        value = (await node.value())["value"]
        return isinstance(value, dict) and value.get(key) == expected

    await eventually(check, SEEN_WITHIN_S, f"{node.name} has the expected .{key}")


async def check_refusal(node):
    response = await node.call("PUT", "/v1/value?force=true", json=LARGE)
    assert response.status == 413, response.text[:200]
    assert "all later changes: old." in response.text


@pytest.mark.long
@ensure_deferred
async def test_a_member_of_0_5_blocks_a_large_value_until_it_is_upgraded(sandbox):
    previous = {"PYTHONPATH": code_of(PREVIOUS)}
    new = await sandbox.node("new").start()
    old = await sandbox.node("old", join=[new], environ=previous).start()
    await new.sees({"old": "alive"})
    assert (await new.call("PUT", "/v1/value?ack=all", json=HUNDRED_KB)).status == 200

    await check_refusal(new)
    status, _, errors = await run(new, sandbox, "rollout", ".checkout=false", "--check", "true", "--every", "1s")
    assert status != 0
    assert "all later changes: old." in errors
    assert (await new.call("PATCH", "/v1/value?ack=all", json={"checkout": False})).status == 200
    await has(old, "checkout", expected=False)

    await old.kill()
    await new.sees({"old": "failed"})
    await check_refusal(new)
    await new.stop()
    await new.start()
    await check_refusal(new)

    await old.start()
    await new.sees({"old": "alive"})
    await old.stop()
    await new.sees({"old": "left"})
    await check_refusal(new)

    old.environ = {}
    await old.start()
    await new.sees({"old": "alive"})
    assert (await new.call("PUT", "/v1/value?ack=all", json=LARGE)).status == 200
    assert (await old.value())["value"] == LARGE
    await printed(new, sandbox, "status", "--check")

    await sandbox.node("late", join=[new], environ=previous).start(ready=False)
    await new.sees({"late": "alive"})
    status, output, _ = await run(new, sandbox, "status", "--check")
    assert status == 6
    assert "a release before 0.6 runs on late" in output


@pytest.mark.extended
@ensure_deferred
async def test_a_merge_stays_small_enough_for_a_member_of_0_5(sandbox, network):
    assert len(canonical(HUNDRED_KB)) + 2 * len(canonical(TWENTY_KB)) > SMALL_SIZE_MAX
    hosts = [network.host() for _ in range(3)]
    environs = {"left": {}, "right": {}, "old": {"PYTHONPATH": code_of(PREVIOUS)}}
    left, right, old = nodes = [
        Node(name, host.address, sandbox.directory, [hosts[0].address], environ=environ, machine=host)
        for host, (name, environ) in zip(hosts, environs.items(), strict=True)
    ]
    sandbox.nodes += nodes
    await at_once(*(node.start() for node in nodes))
    await at_once(*(node.sees(dict.fromkeys(environs, "alive")) for node in nodes))
    await printed(left, sandbox, "set", file_of(sandbox, HUNDRED_KB))
    await at_once(*(has(node, "checkout", expected=True) for node in nodes))

    for host in hosts[1:]:
        network.partition([hosts[0]], [host])
    addition = file_of(sandbox, TWENTY_KB)
    await at_once(*(printed(node, sandbox, "set", f".{node.name}={addition}") for node in (left, right)))
    await has(old, "right", TWENTY_KB)
    for host in hosts[1:]:
        network.heal([hosts[0]], [host])

    async def agree():
        return len({(await node.value())["tag"] for node in nodes}) == 1

    await eventually(agree, SEEN_WITHIN_S, "the nodes agree")
    assert (await left.call("GET", "/v1/status")).json()["lost"], "the dropped keys are reported"
    await printed(left, sandbox, "set", ".checkout=false")
    await has(old, "checkout", expected=False)


@pytest.mark.extended
@ensure_deferred
async def test_a_pruned_member_of_0_5_no_longer_blocks_a_large_value(sandbox):
    new = await sandbox.node("new").start()
    old = await sandbox.node("old", join=[new], environ={"PYTHONPATH": code_of(PREVIOUS)}).start()
    await new.sees({"old": "alive"})
    await new.stop()
    await old.kill()
    await new.start()
    await check_refusal(new)
    await printed(new, sandbox, "force-leave", "--prune", "old")
    assert (await new.call("PUT", "/v1/value", json=LARGE)).status == 200


@pytest.mark.extended
@ensure_deferred
async def test_the_command_of_0_5_works_with_a_large_value_except_for_files_and_rollouts(sandbox):
    node = await sandbox.node("new").start()
    assert (await node.call("PUT", "/v1/value", json=company())).status == 200
    for line in ("set .checkout=false", "flag shop.feature_0 off", "status --check", "backup prod.backup"):
        status, output = await old_command(node, sandbox, *line.split())
        assert status == 0, f"{line}: {output}"
    _, output = await old_command(node, sandbox, "get")
    assert json.loads(output)["shop"]["feature_0"]["enabled"] is False

    for line in (f"set {file_of(sandbox, LARGE)}", "rollout .checkout=true --check true"):
        status, output = await old_command(node, sandbox, *line.split())
        assert status != 0, line
        assert f"limit of {SMALL_SIZE_MAX} bytes" in output


@pytest.mark.extended
@ensure_deferred
async def test_a_backup_returns_a_reduced_value_to_0_5(sandbox):
    node = await sandbox.node("new").start()
    assert (await node.call("PUT", "/v1/value", json=LARGE)).status == 200
    assert (await node.call("PUT", "/v1/value", json=TWENTY_KB)).status == 200
    await printed(node, sandbox, "backup", "prod.backup")
    await node.stop()

    node.environ = {"PYTHONPATH": code_of(PREVIOUS)}
    assert await node.spawn().ended() != 0
    assert "has schema version 3" in node.output
    (sandbox.directory / node.name).rename(sandbox.directory / "aside")
    await node.start()
    status, output = await old_command(node, sandbox, "restore", "prod.backup")
    assert status == 0, output
    assert (await node.value())["value"] == TWENTY_KB
