"""The metrics feature, which is always enabled."""

from onevalue.features.metrics.routes import MetricsRoutes
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.web.openapi.components import text_answer
from onevalue.web.openapi.document import operation
from onevalue.web.openapi.schemas import Description


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    return Feature(routes=lambda context, http: [MetricsRoutes(context, http)], description=description)


def description() -> Description:
    read = operation("GET /metrics", "readMetrics", "Read the Prometheus metrics", text_answer("the metrics"))
    return Description(operations=[read])
