"""Whom a starting node dials, and whether it should find anybody there."""

from onevalue.common.net.addresses import is_own_address
from onevalue.common.types import host_port
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.node.storage.snapshot import peer_targets


def join_targets(config: NodeConfig, runtime: Runtime) -> list[str]:
    """Return the addresses that a starting node dials. If there are any, it syncs before it accepts writes."""
    if config.agent is not None:
        return [host_port(*config.agent)]
    return [*config.join, *peer_targets(config.join, runtime.journal.contents.peers)]


def has_join_targets(config: NodeConfig, runtime: Runtime) -> bool:
    return config.agent is None and bool(join_targets(config, runtime))  # a Serf agent may be alone on purpose


def expects_others(config: NodeConfig, runtime: Runtime) -> bool:
    if not has_join_targets(config, runtime):
        return False
    targets = join_targets(config, runtime)
    remembers_peers = len(targets) > len(config.join)
    if remembers_peers or (config.cluster_size or 1) > 1:
        return True
    return not all(is_own_address(target, config.bind, config.advertise) for target in targets)
