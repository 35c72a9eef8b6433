"""/metrics, which is always enabled. Rendering runs in a thread, so that a scrape does not delay reads."""

import sys
from collections.abc import Callable
from functools import cached_property, partial
from importlib import import_module
from typing import TYPE_CHECKING

from klein import Klein
from twisted.internet.interfaces import IReactorThreads, IReactorTime
from twisted.internet.threads import deferToThreadPool
from twisted.web.iweb import IRequest

from onevalue.features.metrics.arrivals import Arrivals
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.web.context import Context
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import text_response
from onevalue.web.router import Level, Routes, operation

if TYPE_CHECKING:
    from onevalue.features.metrics.exposition import Exposition


EXPOSITION = "onevalue.features.metrics.exposition"
"""Imported on the first scrape: prometheus_client costs memory, and many nodes are never scraped."""


def feature(_config: NodeConfig, _runtime: Runtime, _parts: Parts) -> Feature:
    return Feature(routes=_routes)


def _routes(context: Context, http: HttpParts) -> list[Routes]:
    arrivals = Arrivals(context.store, context.wall_clock)

    def make_exposition() -> Exposition:
        from onevalue.features.metrics.exposition import Exposition  # noqa: PLC0415  # see EXPOSITION

        return Exposition(context, http, arrivals)

    return [MetricsRoutes(context.clock, make_exposition)]


class MetricsRoutes:
    app = Klein()

    def __init__(self, clock: IReactorTime, make_exposition: Callable[[], Exposition]) -> None:
        self._clock = clock
        self._make_exposition = make_exposition

    @app.route("/metrics", methods=["GET"])
    @operation(Level.READ, "readMetrics", "Read the Prometheus metrics", success=text_response("the metrics"))
    async def metrics(self, request: IRequest) -> bytes:
        if EXPOSITION not in sys.modules:
            await self._in_thread(partial(import_module, EXPOSITION))
        accept = request.requestHeaders.getRawHeaders(b"Accept", [b""])[-1].decode("latin-1")
        self._exposition.snapshot()
        body, content_type = await self._in_thread(partial(self._exposition.text, accept))
        request.setHeader(b"Content-Type", content_type.encode())
        request.setHeader(b"Content-Length", b"%d" % len(body))
        return body

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        clock = self._clock
        if not IReactorThreads.providedBy(clock):  # a fake clock in tests
            return work()
        found: T = await deferToThreadPool(clock, clock.getThreadPool(), work)
        return found

    @cached_property
    def _exposition(self) -> Exposition:
        return self._make_exposition()
