"""The TTL feature: expire overrides, and exchange their remaining times and clock readings with peers."""

from dataclasses import replace

from onevalue.features.overrides.service import CountdownSaver, Expirer
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.replication.sync_messages import SyncMessage


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> Feature:  # noqa: ARG001  # it has no option
    """Hook into sync messages, and return the services that expire overrides and save timers."""
    reactor = runtime.reactor
    countdown = parts.countdown
    skew = parts.clock_skew

    def annotate(sync_message: SyncMessage) -> SyncMessage:
        return replace(sync_message, remainders=countdown.remainders(), clock=round(max(0.0, runtime.wall_clock()), 3))

    def receive(sync_message: SyncMessage) -> None:
        countdown.shorten(sync_message.remainders)
        if sync_message.clock is not None:
            skew.sample(sync_message.name, sync_message.clock)

    parts.replicator.annotate = annotate
    parts.replicator.sync_messages.connect(receive)
    expirer = Expirer(
        reactor=reactor, countdown=countdown, store=parts.store, writer=parts.writer, membership=parts.membership
    )
    return Feature(services=[expirer, CountdownSaver(reactor, countdown, parts.journal)], checks=[skew.problems])
