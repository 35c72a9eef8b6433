"""Nodes without a key and tokens, on hosts of their own: the original program's use, and securing a running cluster."""

import json
import re
import shlex

import pytest
import pytest_twisted

from tests.lab.command_process import NOBODY, printed, run
from tests.lab.sandbox import SEEN_WITHIN_S, START_WITHIN_S
from tests.support.manual.blocks import ROOT, block
from tests.support.waiting import at_once, eventually

# The clusters start open, and with a number. A reachable RPC port would need a key of its own.
pytestmark = pytest.mark.without("key-file", "value-dir", "rpc")
UNDECLARED = {"ONEVALUE_INSECURE": ""}


def original(sandbox, name, host, **variables):
    environ = UNDECLARED | {"ADVERTISE_ADDR": host.address} | variables
    return sandbox.node(name, host=host.address, machine=host, advertises=False, environ=environ)


async def refusal_of(node):
    assert await node.spawn().ended(START_WITHIN_S) == 1
    return node.last_line("does not start")


@pytest_twisted.ensureDeferred
async def test_the_original_use_needs_no_option_and_takes_keys_only_by_replication(sandbox, network):
    one = await original(sandbox, "one", network.host()).start()
    other = await original(sandbox, "other", network.host(), CLUSTER_ADDR=one.host).start()
    for write in ([".checkout=true"], [".checkout=true", "--force"], ["{}", "--yes", "--force"]):
        status, _, errors = await run(one, sandbox, "set", *write)
        assert status == 1
        assert "ONEVALUE_INSECURE=yes" in errors
    assert await one.get() == "42"

    assert other.machine.run("curl", "-s", f"{one.url}/set/43") == "43"
    await other.holds(43)
    one.machine.run("curl", "-sf", f"{other.url}/notify/44/7")
    await one.holds(44)

    await other.stop()
    other.environ["ONEVALUE_INSECURE"] = "yes"
    await other.start()
    await printed(other, sandbox, "set", '{"checkout": true}', "--ack=all")
    await one.kill()
    await one.start()
    await printed(one, sandbox, "flag", ".checkout", "off")
    status, report, errors = await run(one, sandbox, "status", "--check")
    assert status != 0
    assert "Securing a running cluster" in report + errors

    # Once the node has had secrets, losing them stops it like any other.
    await printed(NOBODY, sandbox, "init", "--dir=.")
    await one.stop()
    one.options = ["--key-file=onevalue.key", "--token-file=onevalue.tokens"]
    await one.start(ready=False)
    await one.stop()
    one.options = []
    assert "onevalue.tokens" in await refusal_of(one)


@pytest_twisted.ensureDeferred
async def test_a_node_that_remembers_peers_is_not_sent_to_init(sandbox, network):
    first = await original(sandbox, "first", network.host()).start()
    host = network.host()
    second = await sandbox.node("second", host=host.address, machine=host, join=[first]).start()
    await second.sees({"first": "alive"})
    await second.stop()
    second.environ = UNDECLARED
    assert "onevalue init" not in await refusal_of(second)


def documented_restarts():
    page = (ROOT / "docs/operations/security.md").read_text(encoding="utf-8")
    for options in re.findall(r"(?m)^\| \d \|.*?\| `(--.*?)` \|", page):
        with_key = options.replace("--key-file FILE", "--key-file secrets/onevalue.key")
        yield with_key.replace("--token-file FILE", "--token-file secrets/onevalue.tokens").split()


@pytest_twisted.ensureDeferred
async def test_the_manual_secures_a_running_cluster_while_writes_keep_arriving(sandbox, network):
    hosts = [network.host() for _ in range(3)]
    addresses = [host.address for host in hosts]
    nodes = [sandbox.node(f"n{i}", host=host.address, machine=host, join=addresses) for i, host in enumerate(hosts)]
    await at_once(*(node.start() for node in nodes))
    init = block("operations/security.md", "~/secrets").replace("~/", "")
    await printed(NOBODY, sandbox, *shlex.split(init)[1:])

    async def write_arrives(writer, step):
        await printed(writer, sandbox, "set", f".step={step}", "--token-file=secrets/onevalue-admin.token")

        async def all_have_it():
            for node in nodes:
                assert json.loads(await printed(node, sandbox, "get", "--token-file=secrets/onevalue-read.token")) == {
                    "step": step
                }
            return True

        await eventually(all_have_it, SEEN_WITHIN_S, f"all nodes have step {step}")

    await write_arrives(nodes[0], 0)
    restarts = [(options, node) for options in documented_restarts() for node in nodes]
    assert len(restarts) == 9
    for step, (options, node) in enumerate(restarts, 1):
        await node.stop()
        node.options = options
        node.environ = UNDECLARED
        await node.start()
        await write_arrives(node, step)
        await write_arrives(nodes[step % len(nodes)], -step)

    async def is_healthy():
        return (await run(nodes[0], sandbox, "status", "--check", "--token-file=secrets/onevalue-read.token"))[0] == 0

    await eventually(is_healthy, SEEN_WITHIN_S, "the cluster is healthy")
    for node in nodes:
        assert (await node.call("GET", "/get")).status == 401
        assert (await node.set(1)).status == 401
