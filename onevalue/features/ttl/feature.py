"""Expire overrides, and exchange TTL remainders and clock readings with peers."""

from dataclasses import replace

from onevalue.features.ttl.clock_skew import ClockSkew
from onevalue.features.ttl.service import CountdownSaver, Expirer
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.replication.sync_messages import Statement


def feature(config: NodeConfig, world: World, parts: Parts) -> Feature:  # noqa: ARG001  # it has no option
    """Return the services, after hooking into sync messages and health checks."""
    reactor, countdown = world.reactor, parts.countdown
    skew = ClockSkew(
        parts.store.host, reactor.seconds, world.wall_clock, lambda: [host.name for host in parts.fleet.up()]
    )

    def annotate(statement: Statement) -> Statement:
        return replace(statement, remainders=countdown.remainders(), clock=round(max(0.0, world.wall_clock()), 3))

    def receive(statement: Statement) -> None:
        countdown.shorten(statement.remainders)
        if statement.clock is not None:
            skew.sample(statement.name, statement.clock)

    parts.spread.annotate, parts.spread.on_statement = annotate, receive
    parts.health.checks.append(skew.problems)
    expirer = Expirer(
        reactor=reactor, countdown=countdown, store=parts.store, writer=parts.writer, membership=parts.membership
    )
    return Feature(services=[expirer, CountdownSaver(reactor, countdown, parts.journal)])
