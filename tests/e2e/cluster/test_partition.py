"""A partition that outlasts every protocol timeout heals by itself. --setting shortens the timeouts."""

from collections.abc import Sequence

import pytest_twisted

from tests.lab.network import Network
from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import at_once, eventually

SHORT = {
    "probe_interval_s": 0.2,
    "probe_timeout_s": 0.1,
    "suspicion_mult": 2,
    "gossip_interval_s": 0.05,
    "gossip_to_the_dead_s": 1,
    "push_pull_interval_s": 1,
    "stream_timeout_s": 1,
    "reap_interval_s": 0.5,
    "reconnect_interval_s": 0.5,
    "reconnect_timeout_s": 3,
    "tombstone_timeout_s": 3,
    "recent_intent_timeout_s": 3,
    "join_retry_max_s": 2,
}
OPTIONS = [word for name, value in SHORT.items() for word in ("--setting", f"{name}={value}")]
FORGOTTEN_WITHIN_S = 20.0
HEALED_WITHIN_S = 20.0


async def forgets(node: Node, names: Sequence[str]) -> None:
    async def check() -> bool:
        members = await node.members()
        assert not any(name in members for name in names), sorted(members)
        return True

    await eventually(check, FORGOTTEN_WITHIN_S, f"{node.name} has forgotten {names}")


@pytest_twisted.ensureDeferred
async def test_a_partition_longer_than_every_timeout_heals_by_itself(sandbox: Sandbox, network: Network) -> None:
    """The only join address belongs to a node that is gone by then, so redialling it cannot heal the partition."""
    hosts = [network.host() for _ in range(5)]
    seed, *rest = hosts
    nodes = [
        Node(f"n{i}", host.address, sandbox.directory, join=[seed.address], options=OPTIONS, machine=host)
        for i, host in enumerate(hosts)
    ]
    sandbox.nodes += nodes
    await at_once(*(node.start() for node in nodes))
    all_members = [node.name for node in nodes]
    await at_once(*(node.sees(dict.fromkeys(all_members, "alive")) for node in nodes))
    first, *others = nodes
    await first.stop()
    names = [node.name for node in others]
    await at_once(*(node.sees(dict.fromkeys(names, "alive")) for node in others))
    await at_once(*(forgets(node, [first.name]) for node in others))

    left, right = others[:2], others[2:]
    network.partition(rest[:2], rest[2:])
    await at_once(*(forgets(node, [n.name for n in right]) for node in left))
    await at_once(*(forgets(node, [n.name for n in left]) for node in right))
    for value in (11, 12, 13):
        assert (await left[0].set(value)).status == 200
    assert (await right[0].set(21)).status == 200
    await at_once(left[1].holds(13), right[1].holds(21))
    await left[1].kill()
    left[1].join = ()
    await left[1].start()
    await left[1].sees({left[0].name: "alive"})

    network.heal(rest[:2], rest[2:])
    await at_once(*(node.sees(dict.fromkeys(names, "alive"), HEALED_WITHIN_S) for node in others))
    await at_once(*(node.holds(21) for node in others))
    assert (await right[1].set(99)).status == 200
    await at_once(*(node.holds(99) for node in others))


@pytest_twisted.ensureDeferred
async def test_a_restarted_node_finds_its_cluster_without_join(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    n1, n2, n3 = nodes
    await n2.kill()
    await n3.sees({"n2": "failed"}, within_s=30)
    await n3.stop()
    await n1.stop()
    for node in nodes:
        node.join = ()
    await n2.start(ready=False)
    await n3.start(ready=False)
    await at_once(*(node.sees({"n2": "alive", "n3": "alive"}) for node in (n2, n3)))
