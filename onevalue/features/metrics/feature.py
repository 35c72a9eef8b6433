"""/metrics, which is always enabled. Rendering runs in a thread, so that a scrape does not delay reads."""

import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, TypeVar

from twisted.internet.interfaces import IReactorThreads
from twisted.internet.threads import deferToThreadPool
from twisted.web.iweb import IRequest

from onevalue.common.caching import cached_property
from onevalue.features.metrics.arrivals import Arrivals
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.web.context import Context
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.components import text_response
from onevalue.web.router import Level, Route

if TYPE_CHECKING:
    from onevalue.features.metrics.exposition import Exposition

T = TypeVar("T")

EXPOSITION = "onevalue.features.metrics.exposition"
"""Imported on the first scrape: prometheus_client costs memory, and many nodes are never scraped."""


def feature(_config: NodeConfig, _world: World, _parts: Parts) -> Feature:
    return Feature(routes=_routes)


def _routes(context: Context, http: HttpParts) -> list[Route]:
    handler = MetricsRoutes(context, http).metrics
    success = text_response("the metrics")
    return [Route("GET /metrics", Level.READ, handler, "readMetrics", "Read the Prometheus metrics", success)]


class MetricsRoutes:
    def __init__(self, context: Context, http: HttpParts) -> None:
        self._context = context
        self._http = http
        self._arrivals = Arrivals(context.store, context.wall_clock)

    async def metrics(self, request: IRequest) -> bytes:
        if EXPOSITION not in sys.modules:
            await self._in_thread(partial(import_module, EXPOSITION))
        accept = request.requestHeaders.getRawHeaders(b"Accept", [b""])[-1].decode("latin-1")
        self._exposition.snapshot()
        body, content_type = await self._in_thread(partial(self._exposition.text, accept))
        request.setHeader(b"Content-Type", content_type.encode())
        request.setHeader(b"Content-Length", b"%d" % len(body))
        return body

    async def _in_thread(self, work: Callable[[], T]) -> T:
        clock = self._context.clock
        if not IReactorThreads.providedBy(clock):  # a fake clock in tests
            return work()
        found: T = await deferToThreadPool(clock, clock.getThreadPool(), work)
        return found

    @cached_property
    def _exposition(self) -> "Exposition":
        from onevalue.features.metrics.exposition import Exposition  # noqa: PLC0415  # see EXPOSITION

        return Exposition(self._context, self._http, self._arrivals)
