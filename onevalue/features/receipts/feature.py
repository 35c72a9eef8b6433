"""The services that share and save the table of streams, within a node."""

from functools import partial

from twisted.application.service import Service

from onevalue.features.receipts.saving import FILE_NAME, Saving
from onevalue.features.receipts.sharing import PATH, Sharing
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.replication.feature_calls import MemberCalls
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import OBJECT
from onevalue.web.openapi.components import response
from onevalue.web.router import Level, Route


def feature(config: NodeConfig, world: World, parts: Parts) -> Feature:
    calls = MemberCalls(parts.replicator, partial(world.call_member, path=PATH))
    sharing = Sharing(world.reactor, parts.program_count, calls)
    services: list[Service] = [sharing]
    if config.data_dir is not None:
        path = config.data_dir / FILE_NAME
        services.append(Saving(world.reactor, world.wall_clock, path, parts.name, parts.programs, parts.program_count))
    return Feature(services=services, routes=lambda _, http: _routes(http), calls={PATH: sharing.receive})


def _routes(http: HttpParts) -> list[Route]:
    return [
        Route(
            f"POST {PATH}",
            Level.OPEN,
            http.receive_call,
            "shareStreams",
            "Internal: record which programs have connected to another node, or have left it",
            response("the revision from which to continue", OBJECT),
            (503,),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
        )
    ]
