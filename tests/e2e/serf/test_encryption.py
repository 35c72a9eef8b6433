"""Keys, labels and queries in mixed clusters of nodes and Serf agents."""

import base64
import json
import stat
from collections.abc import Sequence
from typing import Any

import pytest
import pytest_twisted

from onevalue.common.security.key_text import fingerprint
from tests.lab.sandbox import Node, Sandbox, SerfAgent, free_address, request
from tests.lab.secured_processes import key_file, new_key
from tests.support.waiting import at_once, eventually

KEEP_NO_KEYRING = "-keyring-file="
Member = Node | SerfAgent


def kept_keyring(sandbox: Sandbox, name: str) -> tuple[list[str], int]:
    path = sandbox.directory / name / "keyring.json"
    return json.loads(path.read_text()), stat.S_IMODE(path.stat().st_mode)


def print_of(key: str) -> str:
    return fingerprint(base64.b64decode(key))


async def all_see(watchers: Sequence[Member], wanted: dict[str, str], within_s: float = 25.0) -> None:
    await at_once(*(each.sees(wanted, within_s) for each in watchers))


async def mixed(sandbox: Sandbox, key: str) -> tuple[list[Node], list[SerfAgent]]:
    agents = [sandbox.agent(f"a{i}", f"-encrypt={key}", f"-tag=role=agent{i}") for i in (1, 2)]
    await at_once(*(agent.start() for agent in agents))
    await agents[1].join(agents[0].host)
    options = ["--key-file", key_file(sandbox, key), "--tag", "role=node"]
    nodes = [sandbox.node(f"n{i}", join=agents, options=options) for i in (1, 2)]
    await at_once(*(node.start() for node in nodes))
    all_members: list[Member] = [*nodes, *agents]
    await all_see(all_members, {each.name: "alive" for each in all_members})
    return nodes, agents


async def keys_of(node: Node) -> dict[str, Any]:
    response = await node.call("GET", "/v1/keys")
    assert response.status == 200, response.text
    return dict(response.json())


async def change(node: Node, action: str, key: str) -> None:
    response = await node.call("POST", f"/v1/keys/{action}", json={"key": key})
    assert response.status == 200, response.text


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_keys_rotate_from_either_side_with_nothing_lost(sandbox: Sandbox) -> None:
    first, second, third = new_key(), new_key(), new_key()
    nodes, agents = await mixed(sandbox, first)
    n1, n2 = nodes
    value = 100

    async def a_value_passes() -> None:
        nonlocal value
        value += 1
        assert (await n1.set(value)).status == 200
        await n2.holds(value, within_s=5)

    async def run_at_agent(agent: SerfAgent, option: str, key: str) -> None:
        text, code = await agent.run("keys", f"-{option}={key}")
        assert code == 0, text

    await a_value_passes()
    for old, new, from_node_first in ((first, second, True), (second, third, False)):
        if from_node_first:
            await change(n1, "install", new)
            await a_value_passes()
            await run_at_agent(agents[0], "use", new)
            await a_value_passes()
            await change(n2, "remove", old)
        else:
            await run_at_agent(agents[1], "install", new)
            await a_value_passes()
            await change(n2, "use", new)
            await a_value_passes()
            await run_at_agent(agents[0], "remove", old)
        await a_value_passes()
        listing = await keys_of(n1)
        assert (listing["keys"], listing["primary_keys"]) == ({print_of(new): 4}, {print_of(new): 4})
        text, code = await agents[0].run("keys", "-list")
        assert code == 0
        assert new in text
        assert "[4/4]" in text
    all_members: list[Member] = [*nodes, *agents]
    await all_see(all_members, {each.name: "alive" for each in all_members})

    assert kept_keyring(sandbox, "n1") == ([third], 0o600)
    await n1.stop()
    await n1.start()  # with the same, now outdated, --key-file
    await all_see(all_members, {each.name: "alive" for each in all_members})
    await a_value_passes()
    assert "is not in the saved keyring" in n1.output
    for each in nodes:
        log = each.output + (await each.call("GET", "/v1/status")).text + (await each.call("GET", "/v1/keys")).text
        assert not any(key in log for key in (first, second, third)), "a key is shown"
        assert "member failed" not in each.output
    assert (await n1.call("GET", "/v1/status")).json()["engine"]["encryption"]["keys"] == [print_of(third)]


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_queries_acks_and_relays_cross_an_encrypted_mix(sandbox: Sandbox) -> None:
    nodes, agents = await mixed(sandbox, new_key())
    assert (await nodes[0].set(4711)).status == 200
    await nodes[1].holds(4711)
    for options in ([], ["-relay-factor=2"]):
        text, code = await agents[0].run("query", *options, "onevalue")
        assert code == 0, text
        assert "Total Acks: 4" in text
        assert "Total Responses: 2" in text
        lines = [line.partition(": ")[2] for line in text.splitlines() if line.startswith("Response from 'n")]
        assert [json.loads(line)["value"] for line in lines] == [4711, 4711]
        assert len({json.loads(line)["tag"] for line in lines}) == 1
    for option, acks in (("-tag=role=node", 2), ("-tag=role=^agent[12]$", 2), ("-node=n2", 1), ("-tag=role=nobody", 0)):
        text, code = await agents[1].run("query", option, "anything")
        assert code == 0, text
        assert f"Total Acks: {acks}" in text
    text, code = await agents[0].run("reachability")
    assert code == 0, text
    assert "Successfully contacted all live nodes" in text

    asked = {"name": "_serf_ping", "ack": True, "relay_factor": 1}
    response = (await nodes[0].call("POST", "/v1/query", json=asked, timeout_s=10)).json()
    assert sorted(response["acks"]) == ["a1", "a2", "n1", "n2"]
    asked = {"name": "onevalue", "ack": True, "tags": {"role": "^node$"}}
    response = (await nodes[1].call("POST", "/v1/query", json=asked, timeout_s=10)).json()
    assert sorted(each["from"] for each in response["answers"]) == ["n1", "n2"]
    assert {json.loads(each["payload"])["value"] for each in response["answers"]} == {4711}

    async def rtt_is_known() -> bool:
        text, code = await agents[0].run("rtt", "n1", "n2")
        return code == 0 and "Estimated n1 <-> n2 rtt:" in text

    await eventually(rtt_is_known, 30, "an agent estimates the round trip between our nodes")

    async def nodes_estimate_rtts() -> bool:
        listed = (await nodes[0].call("GET", "/v1/members?rtt_from=a1")).json()["members"]
        return all(each["rtt_s"] is not None and 0 <= each["rtt_s"] < 1 for each in listed)

    await eventually(nodes_estimate_rtts, 30, "our node estimates the round trip from an agent to each member")


@pytest.mark.without("key-file")  # the cluster is plain at first
@pytest_twisted.ensureDeferred
async def test_a_cluster_moves_from_plain_to_encrypted_without_a_failed_member(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    keys = ["--key-file", key_file(sandbox, new_key())]
    value = 0

    async def a_value_passes() -> None:
        nonlocal value
        value += 1
        assert (await nodes[value % 3].set(value)).status == 200
        await at_once(*(node.holds(value, within_s=5) for node in nodes))

    await a_value_passes()
    for options in (
        [*keys, "--verify-incoming", "no", "--verify-outgoing", "no"],
        [*keys, "--verify-incoming", "no"],
        keys,
    ):
        for node in nodes:
            await node.stop()
            node.options = options
            await node.start()
            await all_see(nodes, {each.name: "alive" for each in nodes})
            await a_value_passes()
    for node in nodes:
        assert "member failed" not in node.output
        status = (await node.call("GET", "/v1/status")).json()
        assert status["engine"]["encryption"]["verify_incoming"] is True
        assert status["spread"]["answers_unauthenticated"] == 0
    keyless = await sandbox.node("keyless", join=[nodes[0]]).start(ready=False)
    assert len(await keyless.members()) == 1
    pushed = await nodes[0].call("GET", "/notify/666/99?notifier=keyless")
    assert pushed.status == 403
    assert await nodes[0].get() == str(value)


@pytest.mark.interop
@pytest_twisted.ensureDeferred
async def test_a_mixed_cluster_moves_from_plain_to_encrypted(sandbox: Sandbox) -> None:
    """Agents have no transitional mode, so they leave before encryption starts and return with the key."""
    agents = [sandbox.agent(f"a{i}", KEEP_NO_KEYRING) for i in (1, 2)]
    await at_once(*(agent.start() for agent in agents))
    await agents[1].join(agents[0].host)
    hosts = [free_address(), free_address()]
    nodes = [sandbox.node(f"n{i + 1}", host=hosts[i], join=[*hosts, agents[0]]) for i in (0, 1)]
    await at_once(*(node.start() for node in nodes))
    all_members: list[Member] = [*nodes, *agents]
    await all_see(all_members, {each.name: "alive" for each in all_members})
    key = new_key()
    keys = ["--key-file", key_file(sandbox, key)]

    async def restart(options: list[str]) -> None:
        for node in nodes:
            await node.stop()
            node.options = options
            await node.start()
            await all_see(nodes, {each.name: "alive" for each in nodes})

    def failures() -> list[str]:
        return [line for node in nodes for line in node.output.splitlines() if "member failed" in line]

    await restart([*keys, "--verify-incoming", "no", "--verify-outgoing", "no"])
    await all_see(all_members, {each.name: "alive" for each in all_members})
    assert failures() == []
    await at_once(*(agent.run("leave") for agent in agents))
    await all_see(nodes, {agent.name: "left" for agent in agents})
    # An agent gossips its intent to leave to random members, so its "dead" message can reach a node first.
    failures_on_leaving = failures()
    assert [line for line in failures_on_leaving if "member failed: a" not in line] == []
    await restart([*keys, "--verify-incoming", "no"])
    for agent in agents:
        agent.options = [KEEP_NO_KEYRING, f"-encrypt={key}"]
    await at_once(*(agent.start() for agent in agents))
    await at_once(*(agent.join(nodes[0].host) for agent in agents))
    await all_see(all_members, {each.name: "alive" for each in all_members})
    await restart(keys)
    await all_see(all_members, {each.name: "alive" for each in all_members})
    assert failures() == failures_on_leaving


@pytest_twisted.ensureDeferred
async def test_labels_keep_clusters_apart(sandbox: Sandbox) -> None:
    keys = ["--key-file", key_file(sandbox, new_key())]
    for more in ([], keys):
        hosts = [free_address() for _ in range(4)]
        labels = ["blue", "blue", "red", ""]
        nodes = [
            sandbox.node(f"{label or 'none'}{i}", host=host, join=hosts, options=[*more, "--label", label])
            for i, (label, host) in enumerate(zip(labels, hosts, strict=True))
        ]
        blue = nodes[:2]
        await at_once(*(node.start(ready=node in blue) for node in nodes))
        await all_see(blue, {node.name: "alive" for node in blue})
        assert (await blue[0].set(5)).status == 200
        await blue[1].holds(5)
        for node in nodes[2:]:
            assert list(await node.members()) == [node.name]
            assert await node.get() == "42"
        assert sorted(await blue[0].members()) == sorted(node.name for node in blue)

        async def counted() -> bool:
            status = (await nodes[2].call("GET", "/v1/status")).json()  # noqa: B023  # asked within the turn
            return bool(status["engine"]["swim"]["counters"]["mislabelled"])

        await eventually(counted, 10, "what came with another label is counted")
        for node in nodes:
            assert node.process is not None
            await node.process.kill()


@pytest_twisted.ensureDeferred
async def test_invalid_key_operations_are_refused(sandbox: Sandbox) -> None:
    key = new_key()
    node = await sandbox.node("n", options=["--key-file", key_file(sandbox, key)]).start()
    for body, status, words in [
        ({"key": "nonsense"}, 400, "key"),
        ({}, 400, "key is missing"),
        ({"key": key, "more": 1}, 400, "'more'"),
    ]:
        response = await node.call("POST", "/v1/keys/install", json=body)
        assert (response.status, words in response.text) == (status, True), response.text
    assert (await node.call("POST", "/v1/keys/steal", json={"key": key})).status == 404
    response = await node.call("POST", "/v1/keys/remove", json={"key": key})
    assert response.status == 409
    assert "primary" in response.json()["messages"]["n"]
    assert key not in response.text
    browser = {"Sec-Fetch-Site": "cross-site"}
    response = await request("POST", f"{node.url}/v1/keys/install", json={"key": new_key()}, headers=browser)
    assert response.status == 403
    assert (await keys_of(node))["keys"] == {print_of(key): 1}


@pytest_twisted.ensureDeferred
async def test_a_key_file_that_others_can_read_stops_the_start(sandbox: Sandbox) -> None:
    path = key_file(sandbox, key := new_key(), mode=0o644)
    node = sandbox.node("n", options=["--key-file", path])
    process = node.spawn()
    assert await process.ended() != 0
    assert f"chmod 600 {path}" in node.output
    key_file(sandbox, key[:-3])
    process = node.spawn()
    assert await process.ended() != 0
    assert "--key-file" in node.output
    assert key[:-3] not in node.output
