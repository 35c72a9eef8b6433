"""Nodes attached to real Serf agents, alone and mixed with nodes on the embedded engine."""

import json
from collections.abc import Sequence

import pytest
import pytest_twisted

from onevalue import __version__
from onevalue.common.membership.members import CLUSTER_TAG, VERSION_TAG
from tests.lab.agent_sidecar import NodeWithAgent
from tests.lab.http_client import HTTP_PORT
from tests.lab.sandbox import Node, Sandbox
from tests.support.flags.company import company
from tests.support.waiting import at_once, eventually

pytestmark = pytest.mark.interop


NO_ANTI_ENTROPY = ("--broadcast-interval", "3600")
"""Ensures that states spread by events only."""


async def beside(sandbox: Sandbox, name: str, *join: str, options: Sequence[str] = ()) -> NodeWithAgent:
    agent = await sandbox.agent(name, *(f"-join={host}" for host in join), "-tag", "kind=agent").start()
    node = NodeWithAgent(name, agent.host, sandbox.directory, options=["--debug-interval", "0", *options])
    node.agent = agent
    sandbox.nodes.append(node)
    await node.start()
    return node


async def three(sandbox: Sandbox, *options: str) -> list[NodeWithAgent]:
    first = await beside(sandbox, "a1", options=options)
    nodes = [first, *[await beside(sandbox, name, first.host, options=options) for name in ("a2", "a3")]]
    await at_once(*(all_tagged(node, ["a1", "a2", "a3"]) for node in nodes))
    return nodes


async def all_tagged(node: Node, names: Sequence[str]) -> None:
    async def check() -> bool:
        seen = {name: (m["status"], m["http"] is not None) for name, m in (await node.members()).items()}
        assert seen == dict.fromkeys(names, ("alive", True)), seen
        return True

    await eventually(check, 20, f"{node.name} sees {names}")


@pytest_twisted.ensureDeferred
async def test_a_write_spreads_through_agents_without_anti_entropy(sandbox: Sandbox) -> None:
    nodes = await three(sandbox, *NO_ANTI_ENTROPY)
    for value, writer in enumerate(nodes, 100):
        await writer.set(value)
        await at_once(*(node.holds(value) for node in nodes))
    seen = await nodes[0].agent.members()
    assert all(
        member["tags"] == {"kind": "agent", "http": f"http:{HTTP_PORT}", VERSION_TAG: __version__, CLUSTER_TAG: "tests"}
        for member in seen.values()
    )
    text, code = await nodes[0].agent.run("query", "-format=json", "onevalue")
    assert code == 0
    assert [json.loads(each)["value"] for each in json.loads(text)["Responses"].values()] == [102] * 3


@pytest_twisted.ensureDeferred
async def test_a_node_survives_a_restart_of_its_agent(sandbox: Sandbox) -> None:
    """The node keeps serving and replicating meanwhile, and makes the agent rejoin without an operator."""
    nodes = await three(sandbox)
    isolated, other = nodes[1], nodes[2]
    await isolated.agent.kill()

    async def is_away() -> bool:
        status = await isolated.engine()
        return status["connected"] is False and "is unavailable" in str(status["trouble"])

    await eventually(is_away, 5, "the node says that its agent is unavailable")
    await other.set(200)
    await isolated.holds(200, within_s=10)
    assert (await isolated.set(201)).status == 200
    await at_once(*(node.holds(201, within_s=10) for node in nodes))
    assert (await isolated.call("GET", "/readyz")).status == 200

    isolated.agent.options = ["-tag", "kind=agent"]
    await isolated.agent.start()

    async def is_back() -> bool:
        return (await isolated.engine())["connected"] is True

    await eventually(is_back, 10, "the node has found its agent again")
    await at_once(*(all_tagged(node, ["a1", "a2", "a3"]) for node in nodes))
    await other.set(202)
    await isolated.holds(202)
    metrics = (await isolated.call("GET", "/metrics")).text
    assert "\nonevalue_agent_connected 1.0\n" in metrics


@pytest_twisted.ensureDeferred
async def test_a_node_that_starts_without_its_agent_contacts_the_members_of_its_last_run(sandbox: Sandbox) -> None:
    nodes = await three(sandbox)
    isolated, other = nodes[1], nodes[2]
    await isolated.stop()
    await isolated.agent.kill()
    await other.set(300)
    await isolated.start()
    assert (await isolated.engine())["connected"] is False
    assert await isolated.get() == "300"
    assert (await isolated.set(301)).status == 200
    await at_once(*(node.holds(301, within_s=10) for node in nodes))
    isolated.agent.options = ["-tag", "kind=agent"]
    await isolated.agent.start()
    await at_once(*(all_tagged(node, ["a1", "a2", "a3"]) for node in nodes))


@pytest_twisted.ensureDeferred
async def test_a_stalled_agent_counts_as_unavailable_until_it_resumes(sandbox: Sandbox) -> None:
    node = await beside(sandbox, "a1")
    assert node.agent.process is not None
    node.agent.process.signal("STOP")

    async def is_away() -> bool:
        return "did not respond to stats" in str((await node.engine())["trouble"])

    await eventually(is_away, 20, "the node says that its agent is unresponsive")
    assert (await node.set(500)).status == 200
    node.agent.process.signal("CONT")

    async def is_back() -> bool:
        return (await node.engine())["trouble"] is None

    await eventually(is_back, 20, "the agent responds again")


@pytest_twisted.ensureDeferred
async def test_a_cluster_of_both_engines_holds_one_value(sandbox: Sandbox) -> None:
    first = await beside(sandbox, "a1", options=NO_ANTI_ENTROPY)
    second = await beside(sandbox, "a2", first.host, options=NO_ANTI_ENTROPY)
    members = [await sandbox.node(name, join=[first.host], options=NO_ANTI_ENTROPY).start() for name in ("m1", "m2")]
    nodes = [first, second, *members]
    await at_once(*(all_tagged(node, ["a1", "a2", "m1", "m2"]) for node in nodes))
    for value, writer in enumerate(nodes, 300):
        await writer.set(value)
        await at_once(*(node.holds(value) for node in nodes))
    large = json.dumps("x" * 20_000).encode()
    assert (await first.call("PUT", "/v1/value", data=large)).status == 200

    async def all_in_sync() -> bool:
        return all([len((await node.value())["value"]) == 20_000 for node in nodes])

    await eventually(all_in_sync, 10, "all hold the large value")
    confirmed = await second.call("PUT", "/v1/value?ack=all", data=b"304")
    assert confirmed.status == 200, confirmed.text


@pytest_twisted.ensureDeferred
async def test_a_node_switches_to_the_embedded_engine_and_back(sandbox: Sandbox) -> None:
    nodes = await three(sandbox)
    await nodes[0].set(400)
    await at_once(*(node.holds(400) for node in nodes))
    moved = nodes[2]
    await moved.stop()
    assert (await moved.agent.run("leave"))[1] == 0
    embedded = sandbox.node("a3", host=moved.host, join=[nodes[0].host])
    await embedded.start()
    await at_once(*(all_tagged(node, ["a1", "a2", "a3"]) for node in (*nodes[:2], embedded)))
    assert await embedded.get() == "400"
    await embedded.set(401)
    await at_once(*(node.holds(401) for node in nodes[:2]))
    await embedded.stop()
    moved.agent.options = [f"-join={nodes[0].host}"]
    await moved.agent.start()
    await moved.start()
    await at_once(*(all_tagged(node, ["a1", "a2", "a3"]) for node in nodes))
    assert await moved.get() == "401"


@pytest_twisted.ensureDeferred
async def test_the_agent_is_notified_when_its_node_stops(sandbox: Sandbox) -> None:
    node = await beside(sandbox, "a1")
    await node.stop()
    assert (await node.agent.members())["a1"]["tags"] == {"kind": "agent"}


@pytest_twisted.ensureDeferred
async def test_a_missing_rpc_key_and_a_wrong_name_are_reported_clearly(sandbox: Sandbox) -> None:
    config = sandbox.directory / "agent.json"
    config.write_text(json.dumps({"rpc_auth": "s3cret"}))
    key = sandbox.directory / "rpc.key"
    key.write_text("s3cret\n")
    key.chmod(0o600)
    agent = sandbox.agent("a1", f"-config-file={config}")
    agent.auth = "s3cret"
    await agent.start()

    def node(name: str, *options: str) -> NodeWithAgent:
        made = NodeWithAgent(name, agent.host, sandbox.directory, options=options, keep=False)
        sandbox.nodes.append(made)
        return made

    async def reports(made: NodeWithAgent, problem: str) -> None:
        async def check() -> bool:
            return problem in str((await made.engine())["trouble"])

        await made.start(ready=False)
        await eventually(check, 10, f"it reports {problem!r}")
        await made.stop()

    without = node("a1")
    await reports(without, "Authentication required")
    other = node("other", "--agent-auth-file", str(key))
    await reports(other, "start this node with --name a1")
    right = node("a1", "--agent-auth-file", str(key))
    await right.start()
    assert (await right.engine())["connected"] is True


@pytest_twisted.ensureDeferred
async def test_a_large_document_and_its_changes_spread_through_agents(sandbox: Sandbox) -> None:
    first, *others = await three(sandbox, *NO_ANTI_ENTROPY)
    for method, change in (("PUT", company()), ("PATCH", {"shop": {"checkout": False}})):
        response = await first.call(method, "/v1/value", json=change)
        assert response.status == 200, response.text

        async def have_it(tag: str = response.json()["tag"]) -> bool:
            return all([(await node.value())["tag"] == tag for node in others])

        await eventually(have_it, 20, f"all nodes have the {method}")
