"""Rollouts without --check, judged by real programs: our client, and flagd's providers for Python and Node.js."""

import json
import os
import sys
import time
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from onevalue.node.config import FLAGD_PORT_DEFAULT
from tests.support.command_process import Command, run
from tests.support.harness import HTTP_PORT, SEEN_WITHIN_S, free_address
from tests.support.processes import Process
from tests.support.releases import PREVIOUS, code_of
from tests.support.supervised import Balancer, Supervised
from tests.support.waiting import at_once, ensure_deferred, eventually

pytestmark = pytest.mark.clients

ROLLOUT_TIME_MAX_S = 120
NAMES = {"watch": "checkout-api", "python": "checkout-api", "node": "grpc-node-js"}
ALWAYS_CRASHES = "import os, time, onevalue; onevalue.watch(name='search').value; time.sleep(0.3); os._exit(1)"


def kinds(in_ci):
    return [kind if kind == in_ci else pytest.param(kind, marks=pytest.mark.extended) for kind in NAMES]


class Fleet:
    def __init__(self, sandbox, nodes, exits):
        self.nodes = nodes
        self._directory = sandbox.directory
        self._exits = exits

    def start(self, kind, host, **keywords):
        program = Supervised(kind, "checkout-api", host, self._directory, **keywords)
        self._exits.push_async_callback(program.stop)
        return program

    async def serve(self, kind, hosts, value="v1", **keywords):
        programs = [self.start(kind, host, **keywords) for host in hosts]
        await at_once(*(program.reads(value) for program in programs))
        return programs

    def balance(self):
        balancer = Balancer(free_address(), [node.host for node in self.nodes], [HTTP_PORT, FLAGD_PORT_DEFAULT])
        self._exits.push_async_callback(balancer.stop)
        return balancer.host

    async def witnesses(self):
        """Return the hosts whose stage the programs read, by the member that serves them."""
        response = await self.nodes[0].call("POST", "/v1/rollout/hosts", data=b'{"every_s": 0}')
        return {reply["from"]: json.loads(reply["payload"])["hosts"] for reply in response.json()["programs"]}

    async def first_stage(self):
        """Wait for a host whose stage some program reads. Prefer one whose program streams from another member."""

        async def find():
            pairs = [(member == host, host) for member, hosts in (await self.witnesses()).items() for host in hosts]
            return pairs and min(pairs)[1]

        return await eventually(find, SEEN_WITHIN_S, "a program sends receipts")

    async def counts(self, count):
        async def are_counted():
            programs = (await self.nodes[0].call("GET", "/v1/fleet?within=0.3")).json()["programs"]
            return programs["connected"] >= count

        await eventually(are_counted, SEEN_WITHIN_S, f"{count} programs send receipts")

    async def roll_out(self, value, first, every_s):
        """Start the command, and return it once the first stage has begun."""
        arguments = ["rollout", f'.shop.parser="{value}"', "--stages", f"{first},100%", "--every", f"{every_s}s"]
        command = Command(self.nodes[-1].url, self._directory, *arguments)
        self._exits.push_async_callback(command.kill)

        async def has_begun():
            if "read the new value" not in command.errors:
                assert command.running, command.errors
                return False
            return True

        await eventually(has_begun, 30, "the first stage has begun", 0.02)
        return command

    async def restart_in_turn(self):
        for node in self.nodes:
            await node.stop()
            await node.start()
        for node in self.nodes:
            await node.sees({member.name: "alive" for member in self.nodes})


@asynccontextmanager
async def fleet_of(sandbox, count):
    nodes = await sandbox.cluster(count)
    await nodes[0].call("PUT", "/v1/value?ack=all", data=b'{"shop": {"parser": "v1"}}')
    async with AsyncExitStack() as exits:
        yield Fleet(sandbox, nodes, exits)
    assert [node.name for node in nodes if "Traceback" in node.output] == []


@pytest.mark.parametrize("kind", kinds("watch"))
@ensure_deferred
async def test_a_node_rolls_back_a_crash_loop_after_the_command_has_died(sandbox, kind):
    async with fleet_of(sandbox, 2) as fleet:
        canary, other = await fleet.serve(kind, [node.host for node in fleet.nodes])
        await fleet.counts(2)
        command = await fleet.roll_out("crash", "n1", 600)
        began_s = time.monotonic()
        await command.kill()

        async def rollback_message():
            state = (await fleet.nodes[1].call("GET", "/v1/value")).json()
            return state["message"].startswith("rollout taken back") and state["message"]

        message = await eventually(rollback_message, 60, "the rollout is rolled back", 0.05)
        print(f"{kind}: rolled back after {time.monotonic() - began_s:.1f} s")  # noqa: T201  # for docs/rollouts.md
        assert f"{NAMES[kind]} on n1 has restarted" in message
        await canary.reads("v1")
        assert other.values == {"v1"}


@pytest.mark.parametrize("kind", kinds("node"))
@ensure_deferred
async def test_a_value_that_freezes_programs_stays_in_the_first_stage(sandbox, kind):
    async with fleet_of(sandbox, 2) as fleet:
        _, other = await fleet.serve(kind, [node.host for node in fleet.nodes])
        await fleet.counts(2)
        command = await fleet.roll_out("freeze", "n1", 600)
        assert await command.ended(ROLLOUT_TIME_MAX_S) == 1
        assert f"{NAMES[kind]} on n1 has stopped responding with the new value" in command.errors
        assert other.values == {"v1"}


@pytest.mark.parametrize("value", ["crash", pytest.param("freeze", marks=pytest.mark.extended)])
@pytest.mark.parametrize("restarts", [True, pytest.param(False, marks=pytest.mark.extended)])
@pytest.mark.parametrize("kind", kinds("watch"))
@ensure_deferred
async def test_behind_a_balancer_a_bad_value_stays_in_the_first_stage(sandbox, kind, restarts, value):
    async with fleet_of(sandbox, 3) as fleet:
        programs = await fleet.serve(kind, [fleet.balance()] * 4)
        if restarts:
            await fleet.restart_in_turn()
        await fleet.counts(4)
        command = await fleet.roll_out(value, await fleet.first_stage(), 3)
        assert await command.ended(ROLLOUT_TIME_MAX_S) == 1, command.errors
        assert "3 of 3 hosts" not in command.errors
        assert any(value in program.values for program in programs)


@pytest.mark.parametrize("kind", kinds("python"))
@ensure_deferred
async def test_a_deployment_renewals_and_an_older_crash_loop_do_not_stop_a_good_value(sandbox, kind):
    async with fleet_of(sandbox, 2) as fleet:
        hosts = [node.host for node in fleet.nodes]
        renewal = {"FLAGD_STREAM_DEADLINE_MS": "2000"}
        other_team = fleet.start("watch", hosts[0], command=[sys.executable, "-c", ALWAYS_CRASHES])
        old, _ = await fleet.serve(kind, hosts, **renewal)

        async def is_looping():
            return len(other_team.runs) > 4

        await eventually(is_looping, 30, "the other team's program has crashed repeatedly")
        await fleet.counts(2)
        command = await fleet.roll_out("v2", "n1", 6)
        await fleet.serve(kind, hosts[:1], "v2", **renewal)
        await old.stop()
        assert await command.ended(ROLLOUT_TIME_MAX_S) == 0, command.errors


@ensure_deferred
async def test_a_plain_write_that_crashes_a_program_is_named_and_stays(sandbox):
    async with fleet_of(sandbox, 2) as fleet:
        canary, peer = fleet.nodes
        await fleet.serve("watch", [canary.host])
        await fleet.counts(1)
        written = (await peer.call("PATCH", "/v1/value", data=b'{"shop": {"parser": "crash"}}')).json()

        async def failing_check():
            status, output, _ = await run(peer, sandbox, "status", "--check")
            return status and "restarted" in output and output

        output = await eventually(failing_check, 20, "status --check fails")
        assert "program checkout-api on n1 has restarted" in output
        assert written["tag"] in output
        assert json.loads(await canary.get()) == {"shop": {"parser": "crash"}}


@pytest.mark.extended
@ensure_deferred
async def test_with_the_previous_release_a_check_is_required_and_decides(sandbox):
    previous = {"PYTHONPATH": code_of(PREVIOUS)}
    async with fleet_of(sandbox, 1) as fleet:
        [new] = fleet.nodes
        old = await sandbox.node("old", join=[new], environ=previous).start()
        await new.sees({"n1": "alive", "old": "alive"})
        await fleet.serve("watch", [new.host], **previous)
        await fleet.counts(1)
        stages = ["--stages", "n1,100%", "--every", "1s"]
        for node in (new, old):
            value = f".shop.parser={node.name}"
            status, _, errors = await run(node, sandbox, "rollout", value, *stages)
            assert (status, "--check" in errors) == (2, True), errors
            status, _, errors = await run(node, sandbox, "rollout", value, *stages, "--check", "true")
            assert status == 0, errors

        def previous_command(value, *options):
            words = [sys.executable, "-m", "onevalue", "rollout", f".shop.parser={value}", "--check", "true", *options]
            environ = {**previous, "PATH": os.environ["PATH"], "ONEVALUE_URL": new.url}
            return Process("onevalue", words, environ, sandbox.directory)

        assert await previous_command("v2", *stages).ended(ROLLOUT_TIME_MAX_S) == 0
        command = previous_command("freeze", "--stages", "n1,100%", "--every", "10m")
        assert await command.ended(ROLLOUT_TIME_MAX_S) == 1
        assert "checkout-api on n1 has stopped responding" in command.output
