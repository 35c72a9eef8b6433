"""What `onevalue run` and `twistd onevalue` call: build a node from its options.

This module connects the parts with the world: sockets, files, clock and chance. It decides nothing.
"""

import os
import random
import secrets
import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial

from twisted.application.service import IService
from twisted.internet.interfaces import IAddress, IProtocol
from twisted.logger import Logger

from onevalue.common.errors import ConfigError, JournalError
from onevalue.common.key_text import fingerprint
from onevalue.common.problems import Trouble
from onevalue.common.secret_files import KeyFile, TokenFile
from onevalue.common.types import Reactor
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.node import process
from onevalue.node.assembly import Parts, World, assemble, make_engine, make_envelope, make_journal
from onevalue.node.config import NodeConfig
from onevalue.node.copied import home_of
from onevalue.node.early_ports import open_ports_early
from onevalue.node.http_endpoint import endpoint_of
from onevalue.node.option import SchemaFile
from onevalue.node.options import Options
from onevalue.node.own_address import own_address
from onevalue.node.process import Collector, LagProbe, Reloading
from onevalue.node.self_report import (
    ChangeLines,
    DebugLine,
    log_start,
    named_by_container,
    warn,
)
from onevalue.node.service import Node, make_node
from onevalue.node.systemd import Manager, Notices, take_manager
from onevalue.replication.broadcaster import EXCHANGE_TIME_MAX_S
from onevalue.replication.feature_calls import CALL_TIME_MAX_S, call_member
from onevalue.replication.http_exchange import exchange_states, quiet_client
from onevalue.replication.signing import Signer
from onevalue.web.security import Access, names_of_this_host
from onevalue.web.server.factory import CALLERS_MAX, CONNECTIONS_MAX, FILES_RESERVED, connections_admitted
from onevalue.web.service import WebService

__all__ = ["Options", "makeService"]

_LOG = Logger(namespace="onevalue")


def makeService(options: Options) -> IService:
    """Build the node that the options describe, without starting it.

    Raises:
        SystemExit: the journal or the keyring cannot be used. One line says why.
    """
    from twisted.internet import reactor  # noqa: PLC0415  # the import chooses the reactor for good

    process.use_monotonic_clock(reactor)
    open_ports_early(reactor)
    process.allow_open_files(CONNECTIONS_MAX + CALLERS_MAX + FILES_RESERVED)
    try:
        node = build_node(options["config"], reactor, take_manager(os.environ))
    except (JournalError, ConfigError) as error:
        raise SystemExit(f"onevalue: {error}") from None
    process.tune()
    return node


def build_node(config: NodeConfig, reactor: Reactor, manager: Manager | None = None) -> Node:
    """Build a node with real sockets and files. `manager` is the systemd that started this process.

    Raises:
        JournalError: the journal is damaged, locked or unreadable. Nothing was changed.
        ConfigError: a file of secrets, or the schema, cannot be used. Nothing was changed.
    """
    config = replace(config, host_names=(*names_of_this_host(), *config.host_names))
    envelope, keep_keys = make_envelope(config)
    access = Access(None if config.token_file is None else config.token_file.read())
    signer = Signer(envelope, secrets.token_bytes)
    lag = LagProbe(reactor)
    client = quiet_client(reactor, EXCHANGE_TIME_MAX_S, config.authorities)
    quick = quiet_client(reactor, CALL_TIME_MAX_S, config.authorities)
    keeping = quiet_client(reactor, CALL_TIME_MAX_S, config.authorities, keeps=True)
    world = World(
        reactor=reactor,
        rng=random.Random(),  # noqa: S311  # chance for members and delays, never for keys and nonces
        wall_clock=time.time,
        journal=make_journal(config, reactor),
        envelope=envelope,
        exchange_states=partial(exchange_states, client, signer),
        call_member=partial(call_member, quick, keeping, signer),
        new_id=partial(secrets.token_hex, 8),
        home=home_of(config),
        signer=signer,
        access=access,
        lag=lag.figures,
        connections_max=connections_admitted(process.open_files_max()),
    )

    def take_call(peer: IAddress) -> IProtocol | None:
        return web.calls.buildProtocol(peer)

    engine, targets = make_engine(config, world, keep_keys, take_call)
    parts = assemble(config, world, engine, targets)
    warn(parts.exposure())
    warn([*config.odd, *named_by_container(config)])
    if config.ignored:
        warn([f"unknown variables in the environment, which have no effect: {', '.join(config.ignored)}"])
    notices = None if manager is None else Notices(reactor, manager, parts)
    reloading = Reloading(reactor, notices.reloading if notices else nullcontext)
    parts.health.checks.append(partial(_reload_problems, config.name, reloading))
    web = WebService(
        reactor,
        endpoint_of(reactor, config.http.description),
        parts,
        world.connections_max - sum(feature.connections_max for feature in parts.features),
    )
    log_start(config, targets, parts.store.current)
    ChangeLines(parts.store, reactor.seconds)
    # The last line of a start, as the node takes writes now.
    parts.spread.observe_ready(lambda: reactor.callLater(0, lambda: _LOG.info("Open {url}", url=web.url)))
    if config.token_file is not None:
        reload_tokens = partial(_reload_tokens, config.token_file, access, parts.exposure)
        reloading.observe_reload(reload_tokens, "the tokens stay as they were")
        reloading.observe_reload(web.tokens_changed)
    for feature in parts.features:
        reloading.observe_reload(feature.reload, feature.kept)
    if config.schema is not None:
        parts.writer.schema = config.schema.read()
        warn(parts.writer.schema.warnings)
        reloading.observe_reload(partial(_reload_schema, config.schema, parts), "the schema stays as it was")
    if config.agent is not None and config.key_file is not None:
        reloading.observe_reload(partial(_reload_keys, config.key_file, envelope), "the keys stay as they were")
    return make_node(
        parts,
        world,
        web=web,
        debug=DebugLine(reactor=reactor, store=parts.store, membership=engine, interval_s=config.debug_interval_s),
        reloading=reloading,
        onlookers=[lag, Collector(reactor), *own_address(config, reactor, engine)],
        notices=notices,
    )


def _reload_problems(name: str, reloading: Reloading) -> list[Trouble]:
    """Report files that the last reload rejected. SIGHUP has no exit status, and a revoked token may still be valid."""
    return [
        Trouble(f"the reload of {name} failed, {error}", "correct the file and reload again", here=True)
        for error in reloading.errors
    ]


def _reload_keys(file: KeyFile, envelope: Envelope) -> None:
    """Take the keys that are in the file now. Raise ConfigError, and change nothing, if the file is wrong."""
    keys = file.read()
    envelope.keyring = Keyring(keys, secrets.token_bytes)
    _LOG.info("keys from now on, the primary first: {keys}", keys=", ".join(map(fingerprint, keys)))


def _reload_schema(file: SchemaFile, parts: Parts) -> None:
    """Take the schema that is in the file now. Raise ConfigError, and change nothing, if the file is wrong."""
    parts.writer.schema = schema = file.read()
    _LOG.info("schema from now on: {path}, hash {hash}", **schema.facts)
    warn(schema.warnings)
    if (refusal := schema.refusal(parts.store.current.whole)) is not None:  # then it refuses switches in the value, too
        warn([f"the present value does not fit the schema: {refusal}"])


def _reload_tokens(file: TokenFile, access: Access, exposed: Callable[[], Sequence[str]]) -> None:
    """Take the tokens that are in the file now. Raise ConfigError, and change nothing, if the file is wrong."""
    before = exposed()
    access.tokens = file.read()
    _LOG.info("tokens from now on: {tokens}", tokens=str(access.tokens))
    warn([sentence for sentence in exposed() if sentence not in before])
