"""The feature that serves the live web page. It is always enabled."""

from onevalue.features.page.description import description
from onevalue.features.page.files import PageRoutes
from onevalue.features.page.key_routes import KeyRoutes
from onevalue.features.page.live_feed import LiveFeed
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    return Feature(
        routes=lambda context, http: [
            PageRoutes(),
            KeyRoutes(context),
            LiveFeed(context, http.watchers, http.left_off),
        ],
        description=description,
    )
