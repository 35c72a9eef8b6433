"""Programs with the unmodified flagd providers of Python and Node.js keep the last written value through failures.

The conformance suite has the restarts, invalid flags, rollouts and overrides, and the same providers without TLS.
"""

import json
import os
import re
import shutil
import sys

import pytest_twisted

from tests.lab.certificates import Authority
from tests.lab.npm import node_modules
from tests.lab.processes import Process
from tests.lab.sandbox import SEEN_WITHIN_S
from tests.support.waiting import at_once, eventually
from tools.loopback import reserve_port

# Both check every 20 ms and after each document, and print each new result. The defaults are never correct.
PYTHON = """
import threading
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.event import ProviderEvent

changed, last = threading.Event(), None
api.add_handler(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED, lambda _: changed.set())
api.set_provider_and_wait(FlagdProvider())
client = api.get_client()
while True:
    answer = client.get_string_value("shop.step", "default")
    answer += " on" if client.get_boolean_value("shop.checkout", True) else " off"
    if answer != last:
        print(last := answer)
    changed.wait(0.02)
    changed.clear()
"""
JAVASCRIPT = """
import { OpenFeature, ProviderEvents } from '@openfeature/server-sdk';
import { FlagdProvider } from '@openfeature/flagd-provider';

await OpenFeature.setProviderAndWait(new FlagdProvider());
const client = OpenFeature.getClient();
let last;
async function check() {
  const [step, on] = await Promise.all([
    client.getStringValue('shop.step', 'default'), client.getBooleanValue('shop.checkout', true)]);
  const answer = `${step} ${on ? 'on' : 'off'}`;
  if (answer !== last) console.log(last = answer);
}
client.addHandler(ProviderEvents.ConfigurationChanged, check);
setInterval(check, 20);
"""
# The child of a fork must not keep its parent's stream open.
CLIENT = """
import os, sys, time, onevalue
flags = onevalue.Nodes(sys.argv[1:2]).watch(name="billing")
flags.value
if not os.fork():
    os.closerange(0, 3)
    while os.path.exists("keep"):
        time.sleep(0.1)
    os._exit(0)
time.sleep(600)
"""


class Fleet:
    """A node that takes the writes, and programs whose complete output must be the expected results."""

    def __init__(self, peer):
        self.peer = peer
        self.expected, self.programs = [], []

    async def write(self, path, value, method="PATCH"):
        response = await self.peer.call(method, path, data=json.dumps(value).encode())
        assert response.status == 200, response.text

    async def prints(self, *responses):
        self.expected += responses

        async def have_printed():
            for program in self.programs:
                program.assert_running()
            outputs = [each.output.splitlines() for each in self.programs]
            assert all(len(lines) >= len(self.expected) for lines in outputs), outputs
            return outputs

        assert await eventually(have_printed, SEEN_WITHIN_S, f"the programs print {responses}") == [self.expected] * 2

    async def step(self, name):
        await self.write("/v1/value", {"shop": {"step": name}})
        await self.prints(f"{name} off")

    async def counts(self, **expected):
        """Wait for these counts at the peer, which serves no program itself. Return its report."""

        async def report():
            fleet = (await self.peer.call("GET", "/v1/fleet?within=0.3")).json()
            assert fleet["programs"].items() >= expected.items(), fleet["programs"]
            return fleet

        return await eventually(report, SEEN_WITHIN_S, f"the programs are counted as {expected}")

    async def stop_and_resume(self, client):
        """Stop all programs during a write. Each is named in turn, until it resumes or exits."""
        python, javascript = self.programs
        await self.counts(connected=3, have=3)
        for program in (python, javascript, client):
            program.signal("STOP")
        await self.write("/v1/value", {"shop": {"step": "resumed"}})
        stopped = {"checkout-api": python, "grpc-node-js": javascript, "billing": client}
        while stopped:
            fleet = await self.counts(overdue=len(stopped))
            name = re.search(r"; (\S+) on \S+ is \d+ s behind", fleet["programs"]["text"])[1]
            assert any(name in problem["text"] for problem in fleet["health"]["troubles"])
            program = stopped.pop(name)
            program.signal("KILL" if program is client else "CONT")
        fleet = await self.counts(connected=2, have=2, disconnected=1)
        assert not [each for each in fleet["health"]["troubles"] if "behind" in each["text"]]
        await self.prints("resumed off")

    async def start_while_the_peer_is_paused(self, node):
        """Let the programs connect before the node can synchronize."""
        file = node.directory / f"{node.name}.flags"
        file.write_text("kept")
        self.peer.process.signal("STOP")
        await node.start(ready=False)

        async def both_have_called():
            return (await node.call("GET", "/v1/status")).json()["flagd"]["requests"] >= len(self.programs)

        async def has_the_switch():
            flag = json.loads(file.read_text())["flags"]["shop.checkout"]
            return flag["variants"][flag["defaultVariant"]] is False

        await eventually(both_have_called, SEEN_WITHIN_S, "the programs have reconnected")
        assert file.read_text() == "kept"
        self.peer.process.signal("CONT")
        await eventually(has_the_switch, SEEN_WITHIN_S, "the flags file is written")


def settings(directory):
    environ = {"PATH": os.environ["PATH"], "FLAGD_RESOLVER": "in-process"}
    environ["FLAGD_PROVIDER_ID"] = "checkout-api"
    environ |= {"FLAGD_RETRY_BACKOFF_MS": "100", "FLAGD_RETRY_BACKOFF_MAX_MS": "200", "FLAGD_DEADLINE_MS": "30000"}
    authority, port = Authority.new(directory), reserve_port()
    environ |= {"FLAGD_HOST": "localhost", "FLAGD_PORT": str(port)}  # gRPC for Node.js cannot use TLS with an address
    environ |= {"FLAGD_TLS": "true", "FLAGD_SERVER_CERT_PATH": str(authority.file)}
    return authority.pair("flagd", "localhost").endpoint("127.0.0.1", port), environ


@pytest_twisted.ensureDeferred
async def test_running_programs_never_get_a_wrong_flag_value(sandbox):
    """The programs know one address, at which different members listen in turn, as behind a load balancer."""
    (sandbox.directory / "node_modules").symlink_to(node_modules())
    address, environ = settings(sandbox.directory)
    options = ["--join-timeout", "600", "--profile", "local"]
    peer, first, second = nodes = await sandbox.cluster(3, options=options)
    fleet = Fleet(peer)
    await fleet.write("/v1/value?ack=all", {"shop": {"step": "start", "checkout": True}}, "PUT")
    await at_once(first.kill(), second.kill())
    first.options = second.options = [*options, "--flagd", address]
    await first.start()
    try:
        fleet.programs += [
            Process("Python", [sys.executable, "-u", "-c", PYTHON], environ, sandbox.directory),
            Process(
                "Node.js",
                ["node", "--no-warnings", "--input-type=module", "-e", JAVASCRIPT],
                environ,
                sandbox.directory,
            ),
        ]
        await fleet.prints("start on")
        await fleet.write("/v1/value", {"shop": {"checkout": False}})
        await fleet.prints("start off")

        (keep := sandbox.directory / "keep").touch()
        client = Process("client", [sys.executable, "-c", CLIENT, first.url], dict(os.environ), sandbox.directory)
        try:
            await fleet.stop_and_resume(client)
        finally:
            keep.unlink()
            await client.kill()

        await first.kill()
        await fleet.start_while_the_peer_is_paused(second)
        await fleet.step("reconnected to a member that missed the switch")

        await second.kill()
        shutil.rmtree(sandbox.directory / second.name)
        await fleet.start_while_the_peer_is_paused(second)
        await fleet.step("replaced by an empty node")
        assert [each.name for each in nodes if "Traceback" in each.output] == []
    finally:
        await at_once(*(each.kill() for each in fleet.programs))
