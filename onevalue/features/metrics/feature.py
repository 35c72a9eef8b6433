"""What every node tells Prometheus."""

from onevalue.features.metrics.routes import MetricsRoutes
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.web.openapi.components import text_answer
from onevalue.web.openapi.document import operation
from onevalue.web.openapi.schemas import Description


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    """Return the route of the metrics."""
    return Feature(routes=lambda context, http: [MetricsRoutes(context, http)], description=description)


def description() -> Description:
    """Return what the OpenAPI description says of the route."""
    read = operation("GET /metrics", "readMetrics", "Read the metrics, for Prometheus", text_answer("the metrics"))
    return Description(operations=[read])
