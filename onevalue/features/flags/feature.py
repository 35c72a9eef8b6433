"""The `--ofrep` feature."""

from functools import partial

from onevalue.document.flag_documents import flag_warnings
from onevalue.features.flags.ofrep import Ofrep
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    """Add the routes for OpenFeature clients."""
    return Feature(
        routes=lambda context, http: [Ofrep(context, http.watchers)], warnings=partial(flag_warnings, expected=True)
    )
