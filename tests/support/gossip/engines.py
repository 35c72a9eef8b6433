"""Run either membership engine (embedded, or attached to a real agent) in this process, for contract tests."""

import random
from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint

from onevalue import __version__
from onevalue.common.membership.members import EVENT_NAME, VERSION_TAG, MemberEvent, UserEvent
from onevalue.common.net.addresses import HttpAddress
from onevalue.gossip.agent.engine import AgentEngine
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.service import GossipService
from onevalue.gossip.settings import LAN, SerfSettings
from onevalue.gossip.swim.members import to_bytes
from onevalue.gossip.transport import Sockets
from onevalue.gossip.wire.encryption import Envelope, Keyring
from tests.lab.nodes import GOSSIP_PORT
from tests.lab.sandbox import RPC_PORT, Sandbox, SerfAgent, free_address
from tests.support.waiting import reactor

HTTP = HttpAddress("tcp:8080", "http", "0.0.0.0", 8080)


class Watched:
    """A running engine, and the notifications that it has sent to observers."""

    def __init__(self, engine: GossipService | AgentEngine, host: str, agent: SerfAgent | None = None) -> None:
        self.engine = engine
        self.host = host
        self.agent = agent
        self.events: list[UserEvent] = []
        self.happened: list[MemberEvent] = []
        self.changes = 0
        engine.observe_members(self._changed)
        engine.observe_events(self.events.extend)
        engine.observe_member_events(self.happened.append)

    def _changed(self) -> None:
        self.changes += 1

    def statuses(self) -> dict[str, str]:
        return {member.name: member.status.value for member in self.engine.members()}

    def stop(self) -> Deferred[None]:
        return self.engine.stopService()


async def embedded(sandbox: Sandbox, name: str, partner: SerfAgent, key: bytes | None) -> Watched:
    del sandbox  # it has no process of its own
    return gossiping(name, free_address(), [partner.host], key)


def gossiping(name: str, host: str, join: Sequence[str], key: bytes | None = None, label: bytes = b"") -> Watched:
    envelope = Envelope(label, None if key is None else Keyring([key], random.randbytes))
    serf = Serf(
        name=name,
        addr=to_bytes(host),
        port=GOSSIP_PORT,
        tags={"http": HTTP.tag(host), VERSION_TAG: __version__, "role": "web"},
        swim_settings=LAN,
        settings=SerfSettings(),
        rng=random.Random(name),
        held_events=[EVENT_NAME],
        envelope=envelope,
    )
    engine = GossipService(
        reactor=reactor,
        name=name,
        serf=serf,
        dialler=Dialler(join, SerfSettings(), [(host, GOSSIP_PORT)], {}, rng=random.Random(1)),
        transport=Sockets(
            reactor=reactor, bind=(host, GOSSIP_PORT), envelope=envelope, stream_time_max_s=LAN.stream_timeout_s
        ),
        envelope=envelope,
    )
    watched = Watched(engine, host)
    engine.startService()
    return watched


async def external(sandbox: Sandbox, name: str, partner: SerfAgent, key: bytes | None) -> Watched:
    """Return an engine attached to an agent that has joined the partner."""
    encrypt = [] if key is None else [option for option in partner.options if option.startswith("-encrypt")]
    agent = await sandbox.agent(name, "-tag", "role=web", *encrypt).start()
    await agent.join(partner.host)
    engine = AgentEngine(
        reactor=reactor,
        name=name,
        endpoint=TCP4ClientEndpoint(reactor, agent.host, RPC_PORT),
        at=f"{agent.host}:{RPC_PORT}",
        auth_file=None,
        rng=random.Random(name),
        http_tag=HTTP.tag,
    )
    watched = Watched(engine, agent.host, agent)
    engine.startService()
    return watched


ENGINES: dict[str, Callable[..., Any]] = {"gossip": embedded, "agent": external}
