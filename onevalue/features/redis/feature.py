"""The `--redis` feature."""

from functools import partial

from onevalue import __version__
from onevalue.common.net.addresses import is_loopback
from onevalue.common.scheduling.scheduler import Scheduler
from onevalue.common.types import Address, host_port
from onevalue.features.redis.database import Database
from onevalue.features.redis.server import RedisService
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.programs.streams.records import UnlistedReader
from onevalue.web.access import Access


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> Feature:
    assert config.redis is not None, "the option is set"
    database = Database(
        store=parts.store,
        writer=parts.writer,
        turns=Scheduler(runtime.reactor),
        tokens=lambda: runtime.access.tokens,
        authorizer_for=runtime.access.authorizer_for,
        version=__version__,
    )
    service = RedisService(runtime.reactor, config.redis, database, runtime.connections_max)
    runtime.access.changed.connect(service.tokens_changed)
    return Feature(
        services=[service],
        connections_max=service.connections_max,
        clients=service.figures,
        exposure_checks=[partial(exposure, config.redis, runtime.access)],
        readers=[UnlistedReader("Redis clients")],
    )


def exposure(address: Address, access: Access) -> list[str]:
    """Return a security warning if `address` is reachable from other hosts."""
    if is_loopback(address[0]) or address[0] == "localhost":
        return []
    where = f"the Redis protocol on {host_port(*address)}"
    if access.tokens is None:
        return [f"{where} is open: anyone who can reach it can read and write the value"]
    return [f"{where} is not encrypted: an eavesdropper can read the tokens and the value"]
