"""Whom a starting node dials, and whether it should find anybody there."""

from collections.abc import Mapping, Sequence

from onevalue.common.membership.interface import IMembership
from onevalue.common.net.addresses import (
    EVERYWHERE,
    EVERYWHERE_6,
    LOOPBACK,
    has_address,
    is_own_address,
    split_host_port,
)
from onevalue.common.types import GOSSIP_PORT_DEFAULT, Address, host_port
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


def expects_others(config: NodeConfig, runtime: Runtime, membership: IMembership) -> bool:
    """Return whether the node should have peers. That changes if a join name starts or ceases to lead only to it."""
    if not has_join_targets(config, runtime):
        return False
    remembers_peers = len(join_targets(config, runtime)) > len(config.join)
    if remembers_peers or (config.cluster_size or 1) > 1:
        return True
    resolved = membership.join_names()
    return not all(_leads_to_itself(config, target, resolved) for target in config.join)


def _leads_to_itself(config: NodeConfig, target: str, resolved: Mapping[str, Sequence[Address]]) -> bool:
    if is_own_address(target, config.bind, config.advertise):
        return True
    host, _ = split_host_port(target, GOSSIP_PORT_DEFAULT)
    addresses = resolved.get(host, ())
    return bool(addresses) and all(is_single_node_at(config, address) for address in addresses)


def is_single_node_at(config: NodeConfig, address: Address) -> bool:
    """Return whether this node is a cluster of one, and a join name that resolves to `address` means this node.

    The node need not listen there: Debian resolves a host's own name to 127.0.1.1, and the node then binds 127.0.0.1.
    """
    if config.cluster_size != 1:
        return False
    if address in {config.bind, config.advertise}:
        return True
    host, port = address
    bind_host, bind_port = config.bind
    # With any other --bind, several nodes may share this host and port.
    is_default_bind = bind_host in {EVERYWHERE, EVERYWHERE_6, LOOPBACK, "::1"}
    return is_default_bind and port == bind_port and has_address(host)
