"""The heartbeat route within a node."""

from functools import partial

from onevalue.features.heartbeats.forwarding import PATH, Forwarder
from onevalue.features.heartbeats.routes import HeartbeatRoutes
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


def feature(_config: NodeConfig, world: World, parts: Parts) -> Feature:
    forwarder = Forwarder(world.reactor, MemberCalls(parts.replicator, partial(world.call_member, path=PATH)))
    handlers = HeartbeatRoutes(parts.name, parts.programs, forwarder, parts.access)
    return Feature(
        services=[forwarder], routes=lambda _, http: _routes(handlers, http), calls={PATH: handlers.receive_batch}
    )


def _routes(handlers: HeartbeatRoutes, http: HttpParts) -> list[Route]:
    return [
        Route(
            "POST /v1/heartbeat",
            Level.READ,
            handlers.heartbeat,
            "reportHeartbeat",
            "Confirm the state that a stream delivered (`tag`), or report a watcher's progress (`program`, `state`)",
            response("an object; after a receipt, `pause_s` is the time to wait before the next", OBJECT),
            (409,),
            body="Heartbeat",
        ),
        Route(
            f"POST {PATH}",
            Level.OPEN,
            http.receive_call,
            "forwardHeartbeats",
            "Internal: record the heartbeats that another node has received for this one",
            response("the result of each heartbeat", OBJECT),
            (503,),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
        ),
    ]
