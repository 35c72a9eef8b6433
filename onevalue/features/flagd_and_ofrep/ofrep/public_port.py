"""`--ofrep-public`: a second HTTP server, for anyone's browser.

It has its own connections and its own budget of time, so that a crowd of visitors delays neither programs nor writes.
"""

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IListeningPort

from onevalue.common.monitoring.logs import class_log
from onevalue.common.monitoring.metrics import ClientFigures
from onevalue.common.net.addresses import HttpAddress
from onevalue.common.net.connections_per_host import CONNECTIONS_PER_ADDRESS_PERCENT_MAX
from onevalue.common.net.early_ports import EarlyPorts
from onevalue.common.net.services import STOP_GRACE_S, ListeningService, readable_address, share_of
from onevalue.common.scheduling.scheduler import RequestTime
from onevalue.common.text.wording import first_few
from onevalue.features.flagd_and_ofrep.ofrep.bulk_queue import BulkQueue, WriteActivity
from onevalue.features.flagd_and_ofrep.ofrep.listed_flags import ListedFlags, Reply
from onevalue.features.flagd_and_ofrep.ofrep.public_connection import PublicChannel
from onevalue.features.flagd_and_ofrep.ofrep.public_routes import CORS_HEADERS, PublicRoutes
from onevalue.features.flagd_and_ofrep.ofrep.routes import REQUEST_SIZE_MAX
from onevalue.flags.browser_flags import served_flags
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rules import shown_name
from onevalue.node.options.http_endpoint import endpoint_of
from onevalue.node.runtime import Runtime
from onevalue.replication.freshness import Freshness
from onevalue.web.context import Context
from onevalue.web.counters import Served, Traffic
from onevalue.web.responses import ErrorLog
from onevalue.web.server.factory import LimitedSite
from onevalue.web.server.response_cache import ResponseCache

TURN_TIME_S = 0.001  # a write takes several reactor turns before the node knows that it is one
PAUSE_FOR_WRITES_S = 0.025  # parsing and evaluation each get up to 2 ms in between
NAMES_LOGGED_MAX = 250  # A starting node logs this many public flags, and counts the rest.


class _PublicSite(LimitedSite):
    body_size_max = REQUEST_SIZE_MAX
    too_large = f"a body may have at most {REQUEST_SIZE_MAX} bytes"


class PublicPort(ListeningService):
    name = "ofrep-public"
    stop_time_s = STOP_GRACE_S
    _log = class_log("onevalue.features.flags.ofrep.public_port.PublicPort")

    def __init__(self, address: HttpAddress, runtime: Runtime, context: Context, freshness: Freshness) -> None:
        reactor = runtime.reactor
        super().__init__(endpoint_of(EarlyPorts(reactor), address.description, runtime.certificates))
        self.connections_max = share_of(runtime.connections_max)
        self._store = context.store
        self._address = ""
        writes = WriteActivity(context.clock, context.store, context.writer, PAUSE_FOR_WRITES_S)
        flags = ListedFlags(context.store, runtime.envelope, context.version)
        self._queue: BulkQueue[Reply] = BulkQueue(reactor, writes.pause_s)
        self._routes = PublicRoutes(flags, self._queue, freshness, context.fleet)
        traffic = Traffic(connections_max=self.connections_max)
        self._factory = self.site = _PublicSite(
            self._routes,
            reactor,
            protocol=PublicChannel,
            wall_clock=runtime.wall_clock,
            traffic=traffic,
            served=Served(),
            error_log=ErrorLog(reactor, traffic),
            response_cache=ResponseCache(runtime.wall_clock),
            end_waiting=lambda: None,
            headers_for_sites=lambda _: CORS_HEADERS,
            address_reserve_percent=100 - CONNECTIONS_PER_ADDRESS_PERCENT_MAX,  # one proxy may bring all visitors
        )
        self.site.write_time = RequestTime(reactor, TURN_TIME_S, writes.pause_s)
        freshness.became_fresh.connect(self._log_names)

    def stopService(self) -> Deferred[None]:
        super().stopService()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._close_port()
        await self.site.stop(STOP_GRACE_S)
        self._queue.stop()

    def figures(self) -> ClientFigures:
        traffic = self.site.traffic
        events = {
            **self._routes.events,
            "clients_refused": traffic.connections_refused,
            "malformed": traffic.requests_refused,
            "errors": traffic.errors,
        }
        counts = traffic.connections, traffic.connections_max, self._routes.requests, events
        return ClientFigures("ofrep_public", "the public OFREP port", self._address, *counts)

    def _listens(self, port: IListeningPort) -> None:
        super()._listens(port)
        self._address = readable_address(port.getHost())
        self._log.info("public OFREP at {address}", address=self._address)

    def _log_names(self) -> None:
        names = [*map(shown_name, served_flags(export(self._store.current.value)))]
        if names:
            self._log.info("--ofrep-public serves to anyone: {names}", names=first_few(names, NAMES_LOGGED_MAX))
        else:
            self._log.info("--ofrep-public serves no flags until a group lists some in browser_flags")
