"""What every node tells Prometheus."""

from onevalue.features.metrics.routes import MetricsRoutes
from onevalue.node.assembly import Parts, World
from onevalue.node.config import NodeConfig
from onevalue.web.feature import Description, Feature
from onevalue.web.openapi.components import text_answer
from onevalue.web.openapi.document import operation


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    """Return the route of the metrics."""
    return Feature(routes=lambda context, http: [MetricsRoutes(context, http)], description=description)


def description() -> Description:
    """Return what the OpenAPI description says of the route."""
    read = operation("GET /metrics", "readMetrics", "Read the metrics, for Prometheus", text_answer("the metrics"))
    return Description(operations=[read])
