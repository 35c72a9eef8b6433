"""What `--voters` brings to a node: voters decide the writes of the value (docs/strict.md)."""

from collections.abc import Iterable, Sequence

from onevalue.common.members import Member, older_members
from onevalue.node.assembly import Parts, World
from onevalue.node.config import NodeConfig
from onevalue.replication.guest_calls import MemberCalls
from onevalue.store.journal import Journal
from onevalue.strict.decider import Decider
from onevalue.voters.forgetting import forget_voters
from onevalue.web.feature import Feature

OLD_SHOWN_MAX = 3
"""Members that a sentence about old ones names."""

SILENT = "Voters of a strict cluster that have not answered."


def prepare(config: NodeConfig, journal: Journal) -> None:
    """Forget the voters if the options say so. Raise as `forget_voters`."""
    if config.forget_voters:
        forget_voters(journal, config.join)


def feature(config: NodeConfig, world: World, parts: Parts) -> Feature:
    """Have the voters decide the writes of this node."""
    if config.forget_voters:
        return Feature()
    decider = Decider(
        reactor=world.reactor,
        name=config.name,
        names=config.voters,
        store=parts.store,
        journal=parts.journal,
        calls=MemberCalls(parts.spread, world.call_member),
        rng=world.rng,
        new_id=world.new_id,
    )
    parts.writer.voters, parts.health.voters = decider, config.voters

    return Feature(
        services=[decider],
        calls={"/strict": decider.receive},
        newest=decider.read,
        status=lambda: {"strict": decider.readiness.status()},
        gauges=lambda: {"onevalue_voters_silent": (SILENT, len(decider.readiness.silent))},
        exposure=lambda: exposure(parts.membership.members(), config.voters),
    )


def exposure(members: Iterable[Member], voters: Sequence[str]) -> list[str]:
    """Return a sentence for the members that may write past the voters of a strict cluster, as they are too old."""
    old = [name for name in older_members(members) if name not in voters]
    if not old:
        return []
    more = f" and {len(old) - OLD_SHOWN_MAX} more" if len(old) > OLD_SHOWN_MAX else ""
    where = f"{', '.join(old[:OLD_SHOWN_MAX])}{more}"
    return [f"writes at {where} may pass the voters by: releases before 0.2.0 can be too old for votes. Update them"]
