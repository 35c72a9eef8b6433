"""Build the parts of a node and put them together, for real nodes and for the simulator.

Sockets, files and HTTP come in as a `World`.
"""

import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from importlib import import_module
from types import ModuleType

from twisted.internet.endpoints import HostnameEndpoint
from twisted.logger import Logger

from onevalue.common.data_directory import close_to_writers
from onevalue.common.errors import ConfigError
from onevalue.common.logs import LimitedLog
from onevalue.common.members import EVENT_NAME, HTTP_TAG, all_merge_by_key
from onevalue.common.membership import IEngine
from onevalue.common.metrics import Histogram, LagFigures
from onevalue.common.packages import INSTALL_ALL
from onevalue.common.secret_files import KeyringFile, choose_keys
from onevalue.common.types import Generation, LamportTime, Reactor, Rng, host_port
from onevalue.gossip.queries import Keep
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.serf.lamport import Clocks
from onevalue.gossip.service import GossipService
from onevalue.gossip.streams import TakeCall
from onevalue.gossip.swim.members import to_bytes
from onevalue.gossip.transport import Sockets, Transport
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.health.applied import Applied
from onevalue.health.fleet import Fleet
from onevalue.health.inquiry import Inquiry
from onevalue.health.report import HealthReport
from onevalue.health.responder import OwnHolding
from onevalue.node.config import OPTIONS, NodeConfig
from onevalue.node.copied import CopiedFolder, copied_folder, home_of
from onevalue.node.self_report import exposure, renamed, warn
from onevalue.node.separation import Separation
from onevalue.node.snapshot import Keeper, lost_members, peer_targets, remembered
from onevalue.replication import Spread
from onevalue.replication.broadcaster import Broadcaster, ExchangeStates
from onevalue.replication.feature_calls import CallMember
from onevalue.replication.first_join import FirstJoin
from onevalue.replication.signing import Signer
from onevalue.replication.undo import Undo
from onevalue.store.countdown import Countdown
from onevalue.store.journal.identity import Home
from onevalue.store.journal.journal import Journal, memory_journal, open_journal
from onevalue.store.journal.records import state_at_start
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.store.writer import Writer
from onevalue.web.context import Context
from onevalue.web.feature import Feature
from onevalue.web.security import Access, http_exposure

KEYRING_NAME = "keyring.json"
"""File in the data folder with the keys of the cluster, once they were changed."""


EVERY_NODE = ("ttl", "rollouts", "metrics", "page")
"""Guests that need no option."""

START_LENGTH = 4
"""Random characters that tell the starts of a node apart (store/crdt/causal.py)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class World:
    """What a node needs from outside.

    Attributes:
        reactor: clock, delayed calls, resolver, threads.
        rng: chance for members and delays; never for keys and nonces.
        wall_clock: seconds since 1970, for people.
        journal: keeps the value on disk.
        exchange_states: exchange states with a member over HTTP.
        envelope: label and keys.
        call_member: makes a call of a guest to its kind on another node.
        new_id: returns 16 random hex digits, for disks and rounds.
        home: the marks of this node, for its data folder.
        signer: signs statements between nodes, and checks signatures.
        access: checks the tokens of clients.
        lag: returns how late the reactor is.
        connections_max: connections that clients may have.
    """

    reactor: Reactor
    rng: Rng
    wall_clock: Callable[[], float]
    journal: Journal
    exchange_states: ExchangeStates
    envelope: Envelope
    call_member: CallMember
    new_id: Callable[[], str]
    home: Home
    signer: Signer
    access: Access = field(default_factory=Access)
    lag: Callable[[], LagFigures] = lambda: LagFigures(0.0, 0.0, 0, Histogram())
    connections_max: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Embedded:
    """The gossip engine of a node; `targets` are the addresses that it dials at the start."""

    targets: Sequence[str]
    serf: Serf
    service: GossipService


@dataclass(frozen=True, kw_only=True)
class Parts(Context):
    """The parts of one node. They share one store."""

    membership: IEngine
    broadcaster: Broadcaster
    keeper: Keeper
    copied: CopiedFolder | None = None


def embed(config: NodeConfig, world: World, transport: Transport, keep_keys: Keep | None = None) -> Embedded:
    """Build the gossip engine of a node, without starting it.

    Args:
        config: the options of the node.
        world: what the node needs from outside.
        transport: sends and receives gossip.
        keep_keys: writes a changed keyring to the disk; None: changed keys are not kept.
    """
    peers = peer_targets(config.join, world.journal.contents.peers)
    serf = _serf(config, world)
    # Or all nodes of a cluster that starts would dial the same peers first.
    in_random_order = dict(world.rng.sample(list(peers.items()), len(peers)))
    service = GossipService(
        reactor=world.reactor,
        name=config.name,
        serf=serf,
        dialler=Dialler(config.join, config.serf, [config.advertise, config.bind], in_random_order, rng=world.rng),
        transport=transport,
        envelope=world.envelope,
        keep_keys=keep_keys,
    )
    return Embedded(targets=[*config.join, *peers], serf=serf, service=service)


def assemble(config: NodeConfig, world: World, engine: IEngine, targets: Sequence[str]) -> Parts:
    """Build the parts of a node, without starting them. The value is the one that the journal holds.

    Args:
        config: the options of the node.
        world: what the node needs from outside.
        engine: knows the members.
        targets: the addresses that the engine dials. With any, the node learns the value before it takes writes.

    Raises:
        ConfigError: a guest cannot do what its option asks for.
    """
    expects_others = bool(targets) and config.agent is None  # a Serf agent may be alone by intention
    reactor, journal, guests = world.reactor, world.journal, [*guests_of(config)]
    for guest in guests:
        if hasattr(guest, "prepare"):
            guest.prepare(config, journal)
    copied = copied_folder(journal, world.home, is_voter=config.name in config.voters)
    kept = state_at_start(journal.contents) if copied is None else copied.first
    on_error = LimitedLog(Logger(namespace="onevalue"), reactor.seconds).observer_failed
    store = Store(kept or State(Generation(0), config.initial), config.name, world.new_id()[:START_LENGTH], on_error)
    settings = replace(
        config.spread,
        members_to_notify=config.members_to_notify,
        join_timeout_s=config.join_timeout_s,
        encrypted=world.envelope.encrypts,
    )
    separation = Separation(world.home, journal, engine, store, reactor.seconds)
    spread = Spread(name=config.name, store=store, settings=settings, rng=world.rng, cluster=separation.name)
    if copied is not None:
        spread.observe_ready(partial(copied.settle, store))
    writer = Writer(
        store=store,
        journal=journal,
        spread=spread,
        clock=reactor.seconds,
        wall_clock=world.wall_clock,
        soon=partial(reactor.callLater, 0),
        value_size_max=config.value_size_max,
    )
    # Peers from the journal have no tags yet. Before the first write, assume that they are not older than this node.
    writer.merges_by_key = lambda: all_merge_by_key(engine.members(), engine.lost() if store.current.generation else ())
    writer.blocked = FirstJoin(store, engine).not_ready
    applied = Applied(seconds=reactor.seconds, store=store)
    broadcaster = Broadcaster(
        reactor=reactor,
        exchange_states=world.exchange_states if copied is None else copied.hearing(world.exchange_states),
        spread=spread,
        membership=engine,
        writer=writer,
        interval_s=config.broadcast_interval_s,
        somebody_to_ask=bool(targets),
    )
    fleet = Fleet(
        seconds=reactor.seconds,
        store=store,
        spread=spread,
        membership=engine,
        report=lambda: applied.report,
        cluster_size=config.cluster_size,
    )
    health = HealthReport(
        seconds=reactor.seconds,
        wall_clock=world.wall_clock,
        store=store,
        writer=writer,
        journal=journal,
        spread=spread,
        membership=engine,
        fleet=fleet,
        expects_others=expects_others,
    )
    health.checks.append(separation.problems)
    OwnHolding(
        seconds=reactor.seconds,
        membership=engine,
        store=store,
        spread=spread,
        applied=applied,
        journal=journal,
        health=health,
    )
    countdown = Countdown(store, reactor.seconds, world.wall_clock, journal.contents.countdown)
    features: list[Feature] = []

    def exposed() -> list[str]:
        of_http = http_exposure(config.http, world.access.tokens, nodes_sign=world.envelope.demands_keys)
        of_features = [sentence for feature in features for sentence in feature.exposure()]
        return [
            *exposure(config, world.envelope),
            *of_http,
            *engine.exposure(),
            *of_features,
            *separation.name.unenforced(),
        ]

    parts = Parts(
        membership=engine,
        journal=journal,
        store=store,
        spread=spread,
        writer=writer,
        broadcaster=broadcaster,
        applied=applied,
        countdown=countdown,
        undo=Undo(config.name, config.initial, store, journal, broadcaster.ask_before, countdown),
        keeper=Keeper(reactor=reactor, store=store, membership=engine, journal=journal),
        copied=copied,
        fleet=fleet,
        inquiry=Inquiry(clock=reactor, membership=engine, fleet=fleet, store=store, rng=world.rng),
        health=health,
        signer=world.signer,
        access=world.access,
        lag=world.lag,
        clock=reactor,
        wall_clock=world.wall_clock,
        started_s=reactor.seconds(),
        name=config.name,
        value_size_max=config.value_size_max,
        cluster_name=config.cluster_name,
        host_names=config.host_names,
        cors_origins=config.cors_origins,
        expects_others=expects_others,
        exposure=exposed,
        features=features,
    )
    features += [guest.feature(config, world, parts) for guest in guests]
    return parts


def guests_of(config: NodeConfig) -> Iterator[ModuleType]:
    """Yield `feature.py` of the guests of every node, and of the options that are set. Import no others.

    Raises:
        ConfigError: a package is missing.
    """
    of_options = {o.guest: o.name for each, o in OPTIONS.items() if o.guest and getattr(config, each)}
    for guest, name in {**of_options, **dict.fromkeys(EVERY_NODE, "")}.items():
        try:
            module = import_module(f"onevalue.features.{guest}.feature")
        except ModuleNotFoundError as error:
            raise ConfigError(f"--{name}: {error}. {INSTALL_ALL}") from None
        yield module


def make_journal(config: NodeConfig, reactor: Reactor) -> Journal:
    """Open the journal of a real node.

    Raises:
        JournalError: the journal is damaged, locked or unreadable. Nothing was changed.
    """
    if config.data_dir is None:
        return memory_journal(reactor, config.history_max)
    warn(renamed(config))
    journal = open_journal(config.data_dir, reactor, config.history_max)
    if config.join and home_of(config).stranger(journal.contents.home):
        journal.contents = replace(journal.contents, peers=())  # they may be another cluster
    warning = close_to_writers(config.data_dir)
    warn([] if warning is None else [warning])
    return journal


def make_envelope(config: NodeConfig) -> tuple[Envelope, Keep | None]:
    """Return label and keys of a real node, and the function that keeps a changed keyring.

    Beside a Serf agent no keyring is kept: only the agent learns of changed keys.

    Raises:
        ConfigError: the key file, or the keyring in the data folder, cannot be used.
    """
    kept = None
    if config.data_dir is not None and config.agent is None:
        kept = KeyringFile(config.data_dir / KEYRING_NAME)
    given = () if config.key_file is None else config.key_file.read()
    keys, warning = choose_keys(given, None if kept is None else kept.load())
    warn([] if warning is None else [warning])
    ring = Keyring(keys, secrets.token_bytes) if keys else None
    envelope = Envelope(config.label, ring, config.verify_incoming, config.verify_outgoing)
    return envelope, None if kept is None else kept.save


def make_engine(
    config: NodeConfig, world: World, keep_keys: Keep | None, take_call: TakeCall
) -> tuple[IEngine, Sequence[str]]:
    """Return what knows the members of a real node, and the addresses that it dials.

    `take_call` gets the connections with calls of other nodes, unless the port of gossip is that of a Serf agent.
    """
    if config.agent is None:
        transport = Sockets(
            reactor=world.reactor,
            bind=config.bind,
            envelope=world.envelope,
            stream_time_max_s=config.swim.stream_timeout_s,
            take_call=take_call,
        )
        embedded = embed(config, world, transport, keep_keys)
        return embedded.service, embedded.targets
    from onevalue.gossip.agent.engine import AgentEngine  # noqa: PLC0415  # few nodes use it, and it takes time to load

    kept = world.journal.contents.clocks
    at = host_port(*config.agent)
    engine = AgentEngine(
        reactor=world.reactor,
        name=config.name,
        endpoint=HostnameEndpoint(world.reactor, *config.agent),
        at=at,
        auth_file=config.agent_auth_file,
        rng=world.rng,
        http_tag=config.http.tag,
        peers=remembered(world.journal.contents.peers),
        clocks=(0, 0, 0) if kept is None else (kept.member, kept.event, kept.query),
    )
    return engine, [at]


def _serf(config: NodeConfig, world: World) -> Serf:
    kept, (host, port) = world.journal.contents, config.advertise
    times = None if kept.clocks is None else (kept.clocks.member, kept.clocks.event, kept.clocks.query)
    return Serf(
        name=config.name,
        addr=to_bytes(host),
        port=port,
        tags={**dict(config.tags), HTTP_TAG: config.http.tag(host)},
        swim_settings=config.swim,
        settings=config.serf,
        rng=world.rng,
        clocks=None if times is None else Clocks(*map(LamportTime, times)),
        held_events=[EVENT_NAME],
        envelope=world.envelope,
        lost=lost_members(kept.peers),
    )
