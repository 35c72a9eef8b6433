"""Staged rollouts on real nodes, with a program on each host that runs by `onevalue watch --exec`."""

import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial

import pytest
import pytest_twisted

from tests.lab.command_process import Command, run
from tests.lab.network import Network
from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import eventually
from tools.bench.deadlines import Deadline

APPLY = 'read -r value; echo "$(date +%s.%N) $0 $value" >> applied; case $value in *bad*) exit 1;; esac'
"""The program of a host. It does not work with the release "bad"."""


class Fleet:
    def __init__(self, sandbox: Sandbox, nodes: Sequence[Node]) -> None:
        self.nodes = nodes
        self._directory = sandbox.directory
        self.commands: list[Command] = []

    def begin(self, node: Node, *arguments: str) -> Command:
        command = Command(node.url, self._directory, *arguments)
        self.commands.append(command)
        return command

    async def works(self) -> None:
        assert (await self.nodes[0].call("PUT", "/v1/value", data=b'{"release":"v1"}')).status == 200
        await self.reads("v1")
        for node in self.nodes:
            self.begin(node, "watch", "--exec", "sh", "-c", APPLY, node.name)

        async def reported() -> bool:
            responses = (await self.nodes[0].call("POST", "/v1/query", data=b'{"name":"onevalue"}')).json()["answers"]
            reports = [json.loads(each["payload"])["applied"] for each in responses]
            return len(reports) == len(self.nodes) and all(each and each["ok"] for each in reports)

        await eventually(reported, 40, "all programs work with the first release")

    async def reads(self, release: str, *nodes: Node) -> None:
        async def all_read() -> bool:
            values = [json.loads(await node.get()) for node in nodes or self.nodes]
            return all(isinstance(value, dict) and value["release"] == release for value in values)

        await eventually(all_read, 20, f"{release} is read")

    def runs(self) -> list[tuple[float, str, str]]:
        lines = [line.split(" ", 2) for line in (self._directory / "applied").read_text().splitlines()]
        return [(float(when), host, json.loads(value)["release"]) for when, host, value in lines]


@asynccontextmanager
async def fleet(sandbox: Sandbox, nodes: Sequence[Node]) -> AsyncIterator[Fleet]:
    found = Fleet(sandbox, nodes)
    try:
        await found.works()
        yield found
    finally:
        for command in found.commands:
            command.signal("TERM")
            await command.ended()


@pytest.mark.timed
@pytest_twisted.ensureDeferred
async def test_a_release_that_fails_everywhere_reaches_two_of_twelve_hosts(sandbox: Sandbox) -> None:
    async with fleet(sandbox, await sandbox.cluster(12)) as found:
        for killed in (False, True):
            before = len(found.runs())
            new = f'.release="bad {killed}"'
            command = found.begin(found.nodes[5], "rollout", new, "--stages", "n1,n2,100%", "--every", "5s")
            if killed:
                await eventually(partial(_has_printed, command, "1 of 12"), 10, "the first stage has begun")
                command.signal("KILL")
                await found.nodes[5].kill()

            async def is_back(before: int = before) -> bool:
                runs = found.runs()[before:]
                return len(runs) == 2 and runs[1][2] == "v1"

            await eventually(is_back, 20, "the program of the first host has the old release")
            (failed_at, host, _), (back_at, *_) = found.runs()[before:]
            assert host == "n1"
            Deadline.ROLLBACK.record(back_at - failed_at)
            await found.reads("v1", *(node for node in found.nodes if node.process and node.process.running))
            if not killed:
                assert await command.ended() == 1
                assert "Rolled back on all nodes: n1: sh failed with status 1" in command.errors


@pytest_twisted.ensureDeferred
async def test_a_watcher_that_hangs_fails_the_stage_although_another_succeeds(sandbox: Sandbox) -> None:
    async with fleet(sandbox, await sandbox.cluster(2)) as found:
        hanging = "echo started >&2; case $ONEVALUE_VALUE in *v2*) exec sleep 600;; esac"
        watcher = found.begin(found.nodes[0], "watch", "--exec", "sh", "-c", hanging)
        await eventually(partial(_has_printed, watcher, "started"), 30, "the second watcher runs")
        command = found.begin(found.nodes[1], "rollout", '.release="v2"', "--stages", "n1,100%", "--every", "1s")
        assert await command.ended(60) == 1
        assert "n1 has not reported that it works" in command.errors


async def _has_printed(command: Command, text: str) -> bool:
    return text in command.errors


@pytest_twisted.ensureDeferred
async def test_a_release_that_works_reaches_all_hosts_in_stages(sandbox: Sandbox) -> None:
    async with fleet(sandbox, await sandbox.cluster(3)) as found:
        n1, n2, n3 = found.nodes
        for signal in ("INT", "TERM", "HUP"):
            command = found.begin(n2, "rollout", '.release="v2"', "--stages", "n1,100%", "--every", "1h")
            await found.reads("v2", n1)
            await found.reads("v1", n2, n3)
            command.signal(signal)
            assert await command.ended() == 130
            await found.reads("v1")
        arguments = ("rollout", '.release="v2"', "--stages", "n1,n2,100%", "--every", "0.5s")
        command = found.begin(n2, *arguments, "--check", 'sh -c "! test \\"$ONEVALUE_HOSTS\\" = \'n1 n2\'"')
        assert await command.ended(40) == 1
        assert "2 of 3 nodes read the new value: n1 n2\nRolling back\n" in command.errors
        assert "Rolled back on all nodes: sh failed" in command.errors
        await found.reads("v1")
        command = found.begin(n3, *arguments)
        assert await command.ended(40) == 0
        assert command.errors.endswith("All nodes have the new value\n")
        await found.reads("v2")
        assert "$rollout" not in (await n1.value())["value"]


@pytest_twisted.ensureDeferred
async def test_a_rollout_continues_while_another_team_writes_at_another_node(sandbox: Sandbox) -> None:
    """Canaries see the other keys at once. Neither the promotion nor a rollback reverts one, or ends its TTL."""
    async with fleet(sandbox, await sandbox.cluster(3)) as found:
        n1, n2, n3 = found.nodes
        written: dict[str, int] = {}

        async def write_until_ended(command: Command) -> bool:
            key = f"k{len(written)}"
            assert (await n3.call("PATCH", "/v1/value", json={"team": {key: 1}})).status == 200
            written[key] = 1
            return not command.running

        async def read(expected: object, *nodes: Node) -> bool:
            return all([json.loads(await node.get()) == expected for node in nodes])

        stages = ("--stages", "n1,100%", "--every")
        command = found.begin(n2, "rollout", '.release="v2"', *stages, "1h")
        await found.reads("v2", n1)
        assert (await n3.call("PATCH", "/v1/value?for=2", json={"off": True})).status == 200
        await eventually(partial(read, {"release": "v2", "off": True}, n1), 2, "the canary reads the override")
        await eventually(partial(read, {"release": "v2"}, n1), 10, "the override expires on the canary")
        assert (await run(n3, sandbox, "set", '.release="v1"'))[0] == 0
        assert await command.ended(20) == 3, command.errors

        assert (await n3.call("PATCH", "/v1/value?for=3600", json={"off": True})).status == 200
        for release, status in (("v2", 0), ("bad", 1)):
            command = found.begin(n2, "rollout", f'.release="{release}"', *stages, "0.5s")
            await eventually(partial(write_until_ended, command), 60, "the rollout ends")
            assert await command.ended() == status, command.errors
            expected = {"release": "v2", "off": True, "team": written}
            await eventually(partial(read, expected, *found.nodes), 10, "no host has lost a key")
        report = (await n1.call("GET", "/v1/status")).json()
        assert ([each["path"] for each in report["temporary"]], report["lost"]) == ([".off"], [])


@pytest_twisted.ensureDeferred
async def test_a_kill_switch_on_the_other_side_of_a_partition_is_not_overwritten(
    sandbox: Sandbox, network: Network
) -> None:
    """The rollout writes nothing while hosts outside its stage are unreachable."""
    hosts = [network.host() for _ in range(3)]
    seeds = [host.address for host in hosts]
    nodes = [Node(f"n{i + 1}", h.address, sandbox.directory, join=seeds, machine=h) for i, h in enumerate(hosts)]
    sandbox.nodes += nodes
    for node in nodes:
        await node.start()
    n1, _, n3 = nodes
    for node in nodes:
        await node.sees(dict.fromkeys(("n1", "n2", "n3"), "alive"))

    async def succeeds(node: Node, *arguments: str) -> None:
        command = Command(node.url, sandbox.directory, *arguments, machine=node.machine)
        assert await command.ended(20) == 0, command.errors

    async def read(value: str, *where: Node) -> bool:
        return [await node.get() for node in where] == [value] * len(where)

    old, both = '{"checkout":true,"release":"v1"}', '{"checkout":false,"release":"v2"}'
    await succeeds(n1, "set", old)
    await eventually(partial(read, old, *nodes), 10, "all have the value")
    words = ("rollout", '.release="v2"', "--stages", "n1,100%", "--every", "2s", "--check", "true")
    rollout = Command(n1.url, sandbox.directory, *words, machine=n1.machine)
    await eventually(partial(read, '{"checkout":true,"release":"v2"}', n1), 10, "the first stage has begun")
    for host in hosts[:2]:
        network.partition([host], [hosts[2]])
    await succeeds(n3, "set", ".checkout=false")
    await eventually(partial(_has_printed, rollout, "Paused until these nodes"), 30, "it waits")
    assert await read('{"checkout":true,"release":"v2"}', n1)
    for host in hosts[:2]:
        network.heal([host], [hosts[2]])
    assert await rollout.ended(60) == 0, rollout.errors
    await eventually(partial(read, both, *nodes), 10, "all hosts have the kill switch and the release")


@pytest_twisted.ensureDeferred
async def test_a_repeated_check_ends_a_long_stage_early(sandbox: Sandbox) -> None:
    fails_the_second_time = """sh -c 'echo "$ONEVALUE_CANARIES" >> checked; test $(wc -l < checked) -lt 2'"""
    async with fleet(sandbox, await sandbox.cluster(1)) as found:
        options = ("--every", "1h", "--check", fails_the_second_time, "--check-every", "1s")
        command = found.begin(found.nodes[0], "rollout", ".release=v2", *options)
        await eventually(partial(_has_printed, command, "sh failed with status 1"), 40, "the check ends the stage")
        await found.reads("v1")
        assert (sandbox.directory / "checked").read_text().split() == ["sh@n1"] * 2
