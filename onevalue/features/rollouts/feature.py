"""What every node does about rollouts."""

from functools import partial

from onevalue.features.rollouts.description import description
from onevalue.features.rollouts.heartbeats import Heartbeats
from onevalue.features.rollouts.routes import RolloutRoutes
from onevalue.features.rollouts.service import AutoRollback
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.store.store import Store

HOSTS = "Hosts that have the new value of a rollout; 0 without one."


def feature(_config: NodeConfig, world: World, parts: Parts) -> Feature:
    """Return the routes, and what takes a rollout back that fails on this host."""
    way_back = AutoRollback(reactor=world.reactor, store=parts.store, writer=parts.writer, applied=parts.applied)
    return Feature(
        services=[way_back],
        routes=lambda context, http: [RolloutRoutes(context, http.writes, world.wall_clock), Heartbeats(context)],
        status=partial(status, parts.store),
        gauges=lambda: {"onevalue_rollout_hosts": (HOSTS, len(hosts_of(parts.store) or ()))},
        description=description,
    )


def hosts_of(store: Store) -> list[str] | None:
    """Return the hosts that have the new value; None without a rollout."""
    stage = store.current.stage
    return None if stage is None else [*stage.on]


def status(store: Store) -> dict[str, object]:
    """Return the rollout that is under way, for /v1/status; nothing without one."""
    stage = store.current.stage
    return {} if stage is None else {"rollout": {"on": [*stage.on], **stage.identity()}}
