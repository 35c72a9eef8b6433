"""The feature that serves the web UI. It is always enabled."""

from functools import lru_cache, partial

from onevalue.common.security.certificate_chains import is_valid_for
from onevalue.features.schedules.described_forecasts import DescribedForecasts
from onevalue.features.schedules.rehearsals import Rehearsals
from onevalue.features.web_ui.feed.node_links import NodeLinks
from onevalue.features.web_ui.feed.stream import LiveFeed, LiveRoutes
from onevalue.features.web_ui.key_routes import KeyRoutes
from onevalue.features.web_ui.lost_writes import LostWrites
from onevalue.features.web_ui.override_routes import OverrideRoutes
from onevalue.features.web_ui.preview_routes import PreviewRoutes
from onevalue.features.web_ui.schemas import description
from onevalue.features.web_ui.static_files import PageRoutes
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.options.http_endpoint import tls_files_of
from onevalue.node.runtime import Runtime
from onevalue.web.context import Context
from onevalue.web.extension import HttpParts
from onevalue.web.router import Routes

VERDICTS_CACHED_MAX = 4096

_is_valid_for = lru_cache(VERDICTS_CACHED_MAX)(is_valid_for)  # an open tab asks about each node every second


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> Feature:
    links = NodeLinks(parts.name, parts.host_names, partial(_is_certified, config, runtime))
    return Feature(routes=partial(_routes, config, links), description=description)


def _routes(config: NodeConfig, links: NodeLinks, context: Context, http: HttpParts) -> list[Routes]:
    forecasts = DescribedForecasts(context.countdown, context.wall_clock)
    keys = KeyRoutes(
        clock=context.clock, store=context.store, writer=context.writer, journal=context.journal, forecasts=forecasts
    )
    previews = PreviewRoutes(
        store=context.store,
        writer=context.writer,
        access=context.access,
        reviews=http.writes.reviews,
        forecasts=forecasts,
        rehearsals=Rehearsals(context, forecasts),
        lost_writes=LostWrites(context.clock, context.journal),
        wall_clock=context.wall_clock,
        has_public_port=config.ofrep_public is not None,
    )
    overrides = OverrideRoutes(context.store, context.writer, http.writes, forecasts)
    feed = LiveFeed(context, http.watchers, http.stale_switches, links)
    return [LiveRoutes(feed, context.access), keys, previews, overrides, PageRoutes()]


def _is_certified(config: NodeConfig, runtime: Runtime, host: str) -> bool:
    if config.http.scheme != "https":
        return True
    files = tls_files_of(config.http.description)
    if files is None or files not in runtime.certificates:
        return False
    chain = runtime.certificates[files].pair.chain  # which a reload replaces
    return _is_valid_for(chain[0], host)
