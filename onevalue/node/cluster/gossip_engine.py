"""Build a node's membership service: the built-in SWIM engine, or the client of a Serf agent."""

from functools import partial
from typing import NamedTuple

from twisted.internet.endpoints import HostnameEndpoint

from onevalue.common.membership.interface import IEngine
from onevalue.common.membership.members import EVENT_NAME, HTTP_TAG
from onevalue.common.types import LamportTime, host_port
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.serf.lamport import Clocks
from onevalue.gossip.service import GossipService
from onevalue.gossip.swim.members import to_bytes
from onevalue.node.cluster.join_targets import is_single_node_at
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.node.storage.snapshot import lost_members, peer_targets, remembered
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import state_at_start


class BuiltinGossip(NamedTuple):
    """The built-in gossip engine: the pure state machine, and the service that drives it."""

    serf: Serf
    service: GossipService


def make_gossip(config: NodeConfig, runtime: Runtime) -> IEngine:
    """Return the membership service: the built-in SWIM engine, or the client of a Serf agent (`--engine agent`)."""
    if config.agent is None:
        return make_builtin_gossip(config, runtime).service
    from onevalue.gossip.agent.engine import AgentEngine  # noqa: PLC0415  # rarely used, and slow to import

    kept = runtime.journal.contents.clocks
    return AgentEngine(
        reactor=runtime.reactor,
        name=config.name,
        endpoint=HostnameEndpoint(runtime.reactor, *config.agent),
        at=host_port(*config.agent),
        auth_file=config.agent_auth_file,
        rng=runtime.rng,
        http_tag=config.http.tag,
        peers=remembered(runtime.journal.contents.peers),
        clocks=(0, 0, 0) if kept is None else (kept.member, kept.event, kept.query),
        is_insecure=config.insecure,
    )


def make_builtin_gossip(config: NodeConfig, runtime: Runtime) -> BuiltinGossip:
    peers = peer_targets(config.join, runtime.journal.contents.peers)
    serf = _serf(config, runtime)
    # Otherwise all nodes of a starting cluster would dial the same peers first.
    in_random_order = dict(runtime.rng.sample(list(peers.items()), len(peers)))
    own = [config.advertise, config.bind]
    is_alias = partial(is_single_node_at, config)
    service = GossipService(
        reactor=runtime.reactor,
        name=config.name,
        serf=serf,
        dialler=Dialler(config.join, config.serf, own, in_random_order, rng=runtime.rng, is_alias=is_alias),
        transport=runtime.transport,
        envelope=runtime.envelope,
        keep_keys=runtime.save_keys,
    )
    return BuiltinGossip(serf, service)


def _serf(config: NodeConfig, runtime: Runtime) -> Serf:
    kept = runtime.journal.contents
    host, port = config.advertise
    clocks = None
    if kept.clocks is not None:
        clocks = Clocks(LamportTime(kept.clocks.member), LamportTime(kept.clocks.event), LamportTime(kept.clocks.query))
    return Serf(
        name=config.name,
        addr=to_bytes(host),
        port=port,
        tags={**dict(config.tags), HTTP_TAG: config.http.tag(host)},
        swim_settings=config.swim,
        settings=config.serf,
        rng=runtime.rng,
        clocks=clocks,
        held_events=[EVENT_NAME],
        envelope=runtime.envelope,
        lost=lost_members(kept.peers),
        has_writes=partial(_has_writes, runtime.journal),
    )


def _has_writes(journal: Journal) -> bool:
    stored = journal.durable or state_at_start(journal.contents)
    return stored is not None and stored.count > 0
