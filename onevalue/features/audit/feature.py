"""The audit feature within a node: the journal's hook, the route for clients and the call for other nodes."""

from onevalue.features.audit.api import description, routes
from onevalue.features.audit.log import AuditLog
from onevalue.features.audit.messages import PATH
from onevalue.features.audit.routes import AuditRoutes
from onevalue.features.audit.trail import Trail
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World


def feature(_config: NodeConfig, world: World, parts: Parts) -> Feature:
    """Log this node's writes, and serve the audit trail. The feature has no timer, and sends nothing by itself."""
    log = AuditLog(parts.store.host, parts.store.writer, durable=parts.journal.status()["path"] is not None)
    parts.journal.hooks.append(log.append)
    trail = Trail(log, world, parts)
    return Feature(
        routes=lambda context, http: routes(AuditRoutes(context, trail), http),
        calls={PATH: trail.receive},
        description=description,
    )
