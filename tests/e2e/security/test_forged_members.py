"""Members converge again after an attacker has forged thousands of members and declared the real ones dead."""

import base64
import os
from typing import Any

import pytest
import pytest_twisted

from onevalue.common.types import Incarnation
from onevalue.gossip.serf.core import VSN
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.gossip.wire.memberlist_messages import Dead, NodeState, NodeStatus, PushPull
from onevalue.gossip.wire.packets import encode_message, encode_packet
from onevalue.gossip.wire.serf_messages import encode_tags
from onevalue.gossip.wire.streams import encode_stream
from tests.lab.nodes import GOSSIP_PORT
from tests.lab.sandbox import Node, Sandbox
from tests.support.load.raw import exchange, send_datagrams
from tests.support.waiting import at_once, eventually

INVENTED = 16_000
LARGEST = 2**32 - 1
AGREED_WITHIN_S = 30.0


def invented(number: int) -> NodeState:
    addr = bytes([127, 200, number >> 8, number & 255])
    return NodeState(f"invented-{number}", addr, GOSSIP_PORT, encode_tags({}), Incarnation(1), NodeStatus.ALIVE, VSN)


async def gossip(node: Node) -> Any:
    return (await node.call("GET", "/v1/status")).json()["engine"]["swim"]


@pytest.mark.without("key-file", "label")  # the attacker sends plain packets
@pytest.mark.parametrize("has_key", [False, True])
@pytest_twisted.ensureDeferred
async def test_members_agree_again_soon_after_an_attacker_has_left(sandbox: Sandbox, has_key: bool) -> None:
    """This holds even if the attacker had the key and used the largest incarnation number."""
    key = os.urandom(32)
    path = sandbox.directory / "keys"
    path.write_bytes(base64.b64encode(key))
    path.chmod(0o600)
    options = ["--key-file", str(path)] if has_key else []
    envelope = Envelope(b"", Keyring([key], os.urandom)) if has_key else Envelope()
    first = await sandbox.node("n1", options=options).start()
    nodes = [first, *[await sandbox.node(name, options=options, join=[first]).start() for name in ("n2", "n3")]]
    all_alive = {node.name: "alive" for node in nodes}
    await at_once(*(node.sees(all_alive) for node in nodes))

    crowd = encode_stream(PushPull(join=False, nodes=tuple(map(invented, range(INVENTED)))), compress=True)
    await at_once(*(exchange(node.host, GOSSIP_PORT, envelope.seal_request(crowd), 60) for node in nodes))
    for node in nodes:

        async def is_crowded(node: Node = node) -> bool:
            # It may have forgotten the first of them by the time that it knows the last.
            return bool(sum((await gossip(node))["members"].values()) > INVENTED / 2)

        await eventually(is_crowded, 60, f"{node.name} believes in the invented members")
    lies = [Dead(Incarnation(number), name, "invented-1") for name in all_alive for number in (1, LARGEST)]
    packet = envelope.seal_packet(encode_packet(list(map(encode_message, lies)), compress=False, crc=False))
    for node in nodes:
        await send_datagrams(node.host, [packet] * 10)

        async def is_accused(node: Node = node) -> bool:
            return bool((await gossip(node))["counters"]["refutations"])

        await eventually(is_accused, 10, f"{node.name} has heard the lies")

    await at_once(*(node.sees(all_alive, AGREED_WITHIN_S) for node in nodes))
    assert "Traceback" not in "".join(node.output for node in nodes)
