"""The `--rpc` feature."""

from functools import partial
from typing import TYPE_CHECKING, cast

from onevalue import __version__
from onevalue.common.net.addresses import is_loopback
from onevalue.common.types import Address, host_port
from onevalue.features.serf_rpc.commands import sections
from onevalue.features.serf_rpc.server import RpcService
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.process import stop
from onevalue.node.runtime import Runtime

if TYPE_CHECKING:
    from onevalue.gossip.service import GossipService


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> Feature:
    """Build the agent RPC server. `serf leave` stops the whole process."""
    assert config.rpc is not None, "the option is set"
    side = cast("GossipService", parts.membership).serf_side  # --rpc excludes an external Serf agent
    file = config.rpc_auth_file
    service = RpcService(
        reactor=runtime.reactor,
        address=config.rpc,
        side=side,
        stats=lambda: sections(side, encrypted=runtime.envelope.keyring is not None, version=__version__),
        leave=partial(stop, runtime.reactor),
        key="" if file is None else file.read(),
    )
    return Feature(
        services=[service],
        clients=service.figures,
        reload=lambda: None if file is None else service.change_key(file.read()),
        kept="keeping the previous agent RPC key",
        exposure_checks=[partial(exposure, config.rpc, has_key=file is not None)],
    )


def exposure(address: Address, *, has_key: bool) -> list[str]:
    """Return a security warning if `address` is reachable from other hosts."""
    if is_loopback(address[0]) or address[0] == "localhost":
        return []
    where = f"the agent RPC on {host_port(*address)}"
    if has_key:
        return [f"{where} is not encrypted: an eavesdropper can read its key and the cluster's keys"]
    powers = "list and change the cluster's keys, change tags, and make this node leave"
    return [f"{where} is open (no --rpc-auth-file): anyone who can reach it can {powers}"]
