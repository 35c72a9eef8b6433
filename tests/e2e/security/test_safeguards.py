"""Mistakes that must not open a secured cluster. Each node has its own host, and the secrets of `init`."""

import shutil

import pytest
import pytest_twisted

from onevalue.gossip.swim.name_ownership import COPY_AFTER_S
from onevalue.node.storage.copy_mark import MARK_NAME
from tests.lab.agent_sidecar import NodeWithAgent
from tests.lab.command_process import NOBODY, printed, run
from tests.lab.every_option import KEY
from tests.lab.sandbox import SEEN_WITHIN_S, START_WITHIN_S, Node
from tests.support.waiting import eventually

pytestmark = pytest.mark.without("key-file", "rpc")  # `init` makes the key. A reachable RPC port needs one of its own.

ADMIN = "--token-file=onevalue-admin.token"
READER = "--token-file=onevalue-read.token"
SECURED = [
    "--key-file=onevalue.key",
    "--token-file=onevalue.tokens",
    "--ca-file=onevalue.crt",
    "--http=ssl:8443:certKey=onevalue.crt:privateKey=onevalue.tls-key",
]


class Production:
    def __init__(self, sandbox, network):
        self.sandbox = sandbox
        self.hosts = [network.host() for _ in range(3)]

    async def init(self):
        addresses = ",".join(host.address for host in self.hosts)
        await printed(NOBODY, self.sandbox, "init", "--dir=.", "--certificate", f"--join={addresses}")

    def node(self, name, number, kind=Node, **keywords):
        host = self.hosts[number]
        node = kind(name, host.address, self.sandbox.directory, machine=host, options=[*SECURED], **keywords)
        node.without = [*node.without, *self.sandbox.without]
        node.environ["ONEVALUE_INSECURE"] = ""
        self.sandbox.nodes.append(node)
        return node

    async def command(self, node, *words):
        """Return the exit status, and all that the command printed."""
        connection = f"--url=https://{node.host}:8443", "--ca-file=onevalue.crt"
        status, output, errors = await run(node, self.sandbox, *words, *connection)
        return status, output + errors

    async def until(self, node, *words, succeeds=True, says=""):
        async def check():
            status, text = await self.command(node, *words)
            assert (status == 0) is succeeds, text
            assert says in text
            return True

        await eventually(check, SEEN_WITHIN_S, f"`{' '.join(words)}` at {node.host} says {says!r}")

    async def start(self, node):
        node.spawn()
        await self.until(node, "status", "--check", ADMIN)


async def refusal_of(node):
    assert await node.spawn().ended(START_WITHIN_S) == 1
    return node.last_line("does not start")


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_removing_the_last_read_token_opens_nothing(sandbox, network):
    production = Production(sandbox, network)
    await production.init()
    node = production.node("n1", 0)
    await production.start(node)

    tokens = sandbox.directory / "onevalue.tokens"
    tokens.write_text(tokens.read_text().replace("\nread ", "\n# read "))
    node.process.signal("HUP")
    await production.until(node, "status", "--check", ADMIN, succeeds=False, says="no `read` line")
    for words in (["get"], ["get", READER], ["audit"]):
        await production.until(node, *words, succeeds=False, says="token")
    await production.until(node, "set", ".checkout=false", ADMIN)

    await node.stop()
    refusal = await refusal_of(node)
    assert "`read TOKEN`" in refusal
    assert "--insecure" in refusal

    node.options.append("--insecure")
    await production.start(node)
    await production.until(node, "get", ".checkout", says="false")
    await production.until(node, "set", ".checkout=true", succeeds=False, says="token")


@pytest.mark.slow
@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_a_node_does_not_use_an_unencrypted_agent(sandbox, network):
    production = Production(sandbox, network)
    await production.init()
    node = production.node("n1", 0, NodeWithAgent)
    agent = sandbox.agent("n1", host=node.host)
    agent.machine = node.machine
    await agent.start()
    assert "-encrypt" in await refusal_of(node)

    await agent.kill()
    agent.options = [f"-encrypt={KEY}"]
    await agent.start()
    await production.start(node)

    await agent.kill()
    agent.options = []
    await agent.start()
    await production.until(node, "status", "--check", READER, succeeds=False, says="-encrypt")
    await production.until(node, "set", ".checkout=false", ADMIN)


@pytest_twisted.ensureDeferred
async def test_a_copied_data_directory_replaces_its_original_only_by_an_explicit_step(sandbox, network):
    production = Production(sandbox, network)
    await production.init()
    original = production.node("n1", 0)
    await production.start(original)
    other = production.node("n2", 1, join=[original.host])
    await production.start(other)
    await production.until(original, "set", ".checkout=true", "--ack=all", ADMIN)
    await original.stop()
    shutil.copytree(original.data_dir, sandbox.directory / "copy")
    await production.start(original)
    await production.until(original, "flag", ".checkout", "off", "--ack=all", ADMIN)

    copy = production.node("n1", 2, without=["flags-file", "audit-file", "value-file", "value-dir"])
    copy.options.append("--data-dir=copy")
    copy.spawn()
    taken = f"the node at {original.host}:7946 has the name n1"
    await production.until(copy, "status", "--check", READER, succeeds=False, says=taken)
    await production.until(copy, "set", ".checkout=true", "--timeout=1", ADMIN, succeeds=False, says=taken)
    await original.stop()
    await production.start(original)
    await production.until(original, "set", ".banner=1", "--ack=all", ADMIN)
    await copy.process.ended(COPY_AFTER_S + SEEN_WITHIN_S)
    assert "is a copy" in copy.process.output
    await production.until(other, "get", ".checkout", READER, says="false")

    await original.kill()
    assert await copy.spawn().ended(START_WITHIN_S) == 1
    assert "is a copy" in copy.process.output
    (sandbox.directory / "copy" / MARK_NAME).unlink()
    copy.spawn()
    await production.until(copy, "set", ".banner=2", "--ack=all", ADMIN)
    await production.until(copy, "get", ".checkout", READER, says="false")
