"""The metrics feature, which is always enabled."""

from onevalue.features.metrics.routes import MetricsRoutes
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.web.context import Context
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.components import text_answer
from onevalue.web.router import Level, Route


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    return Feature(routes=_routes)


def _routes(context: Context, http: HttpParts) -> list[Route]:
    handler, success = MetricsRoutes(context, http).metrics, text_answer("the metrics")
    return [Route("GET /metrics", Level.READ, handler, "readMetrics", "Read the Prometheus metrics", success)]
