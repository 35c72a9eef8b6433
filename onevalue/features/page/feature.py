"""The feature that serves the live web page. It is always enabled."""

from onevalue.features.page.api import description, routes
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    return Feature(routes=routes, description=description)
