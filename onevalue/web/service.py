"""The node's HTTP service: its port, its server and the list of all routes.

Every request passes `security.Guard` before any route runs.
"""

from collections.abc import Callable, Sequence
from typing import Any

from klein import Klein
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IAddress, IListeningPort, IReactorTime, IStreamServerEndpoint
from twisted.logger import Logger
from twisted.protocols.tls import TLSMemoryBIOFactory

from onevalue.common.services import ListeningService, readable_address
from onevalue.common.types import host_port
from onevalue.web.access import Access
from onevalue.web.context import Context
from onevalue.web.counters import LastChangingWrite, Served, Traffic
from onevalue.web.extension import Extension, HttpParts, calls_of
from onevalue.web.openapi.document import OpenApiRoutes
from onevalue.web.responses import ErrorLog, handle_errors
from onevalue.web.routes.cluster import ClusterRoutes
from onevalue.web.routes.conflicts import ConflictRoutes
from onevalue.web.routes.feature_calls import FeatureCallRoutes
from onevalue.web.routes.fleet import FleetRoutes
from onevalue.web.routes.node_calls import CallRoutes
from onevalue.web.routes.original import OriginalRoutes
from onevalue.web.routes.status import StatusRoutes
from onevalue.web.routes.undo import UndoRoutes
from onevalue.web.routes.value import HistoryRoutes, ValueRoutes
from onevalue.web.security import CorsResource, Guard, HostCheck, refuse_cross_site
from onevalue.web.server.caching_connection import CachingChannel
from onevalue.web.server.connection import LimitedChannel
from onevalue.web.server.factory import CONNECTIONS_MAX, LimitedSite, callers_admitted
from onevalue.web.server.request import LimitedRequest
from onevalue.web.server.response_cache import ContactSample, ResponseCache
from onevalue.web.views.stale_switches import StaleSwitches
from onevalue.web.watch import WATCHERS_PERCENT_MAX, Watchers
from onevalue.web.writes import Writes

STOP_GRACE_S = 1.0
"""The time that requests in progress get to finish when the service stops."""

METHODS = frozenset(("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"))
"""The methods of a route that does not list any."""


class WebService(ListeningService):
    """Serves HTTP on an endpoint.

    Attributes:
        url: the page's URL for a local browser, once the service is listening.
        calls: the server for calls from other nodes, on the gossip port.
    """

    stop_time_s = STOP_GRACE_S
    name = "web"
    url = ""
    _log = Logger(namespace="onevalue.web")

    def __init__(
        self,
        reactor: IReactorTime,
        endpoint: IStreamServerEndpoint,
        context: Context,
        extensions: Sequence[Extension] = (),
        connections_max: int = CONNECTIONS_MAX,
    ) -> None:
        super().__init__(endpoint)
        self._factory = self._site = make_site(reactor, context, extensions, connections_max)
        self.calls = make_call_site(reactor, context, extensions, self._site)

    def stopService(self) -> Deferred[None]:
        """Close the port, then all connections. The Deferred fires when they are gone, after about STOP_GRACE_S."""
        super().stopService()
        sites = (self._site, self.calls)
        return self._close_port().addCallback(lambda _: gatherResults([site.stop(STOP_GRACE_S) for site in sites]))

    def _about_to_listen(self) -> None:
        self._site.stopping = self.calls.stopping = False

    def _listens(self, port: IListeningPort) -> None:
        super()._listens(port)
        encrypted = isinstance(getattr(port, "factory", None), TLSMemoryBIOFactory)
        self.url = _url(port.getHost(), encrypted=encrypted)
        self._log.info("HTTP at {address}", address=readable_address(port.getHost()))  # scripts wait for this line


def make_site(
    reactor: IReactorTime, context: Context, extensions: Sequence[Extension], connections_max: int = CONNECTIONS_MAX
) -> LimitedSite:
    """Build the server, without its port.

    A new route goes into routes/ or into a feature. It also needs an OpenAPI operation, a section in docs/http.md and,
    outside /v1, a rule in `access.need_of`. Tests report what is missing.
    """
    # Cached responses depend on the value and on the last contact, so a change of either clears the cache.
    response_cache = ResponseCache(context.wall_clock)
    context.store.observe(lambda _: response_cache.clear())
    context.store.observe_explanations(lambda _: response_cache.clear())
    contact = ContactSample(context.membership, context.wall_clock, response_cache.clear)
    traffic = Traffic(connections_max=connections_max, watchers_max=connections_max * WATCHERS_PERCENT_MAX // 100)
    served = Served()
    error_log = ErrorLog(reactor, traffic)
    watchers = Watchers(
        reactor,
        context.store,
        context.programs,
        traffic,
        lambda: gatherResults([each.written() for each in extensions], consumeErrors=True),
        lambda: context.replicator.learning or (context.expects_others and not context.store.current.count),
        next((each.newest for each in extensions if each.newest), None),
    )
    writes = Writes(context)
    last_change = LastChangingWrite(context.store, context.journal.contents.changed)
    left_off = StaleSwitches(context.clock, context.wall_clock, context.store, context.journal)
    http = HttpParts(
        watchers=watchers,
        writes=writes,
        traffic=traffic,
        served=served,
        last_change=last_change,
        left_off=left_off,
        extensions=extensions,
    )
    app = Routes()
    for routes in (
        OriginalRoutes(context),
        FeatureCallRoutes(context.signer, context.clock, calls_of(extensions)),
        ValueRoutes(context, contact, watchers, writes, extensions),
        HistoryRoutes(context.journal),
        UndoRoutes(context.undo, context.store, context.writer, context.countdown, writes),
        ConflictRoutes(context.store, context.writer, context.access),
        watchers,
        ClusterRoutes(context.clock, context.membership),
        FleetRoutes(context),
        StatusRoutes(context, extensions, contact, traffic, last_change, left_off),
        OpenApiRoutes(context.version, context.value_size_max, extensions),
    ):
        routes.add_to(app)
    for feature in extensions:
        for group in feature.routes(context, http):
            group.add_to(app)
        if feature.warnings is not None:
            writes.warning_checks.append(feature.warnings)
    handle_errors(app, context.store, error_log)

    host_check = HostCheck([context.name, *context.host_names])
    guard = Guard(app.resource(), [host_check, context.access, refuse_cross_site], reactor, traffic)
    sites = CorsResource(guard, context.cors_origins)
    site = LimitedSite(
        sites if context.cors_origins else guard,
        reactor,
        protocol=CachingChannel,
        wall_clock=context.wall_clock,
        traffic=traffic,
        served=served,
        error_log=error_log,
        response_cache=response_cache,
        end_waiting=watchers.end_all,
        headers_for_sites=sites.headers_for,
    )
    _follow_tokens(site, context.access)
    return site


def _follow_tokens(site: LimitedSite, access: Access) -> None:
    """When tokens change, clear the response cache, and end the streams and long polls of those that are affected."""
    known = access.tokens

    def changed() -> None:
        nonlocal known
        before, known = known, access.tokens
        site.response_cache.clear()
        site.end_waiting(but=lambda request: access.agrees(before, request))

    access.changed.connect(changed)


def make_call_site(
    reactor: IReactorTime, context: Context, extensions: Sequence[Extension], site: LimitedSite
) -> LimitedSite:
    """Build the server for calls from other nodes on the gossip port. It shares the response counters of `site`."""
    traffic = Traffic(connections_max=callers_admitted(site.traffic.connections_max))
    app = Routes()
    features = FeatureCallRoutes(context.signer, context.clock, calls_of(extensions))
    CallRoutes(context.signer, context.replicator, context.clock, OriginalRoutes(context), features).add_to(app)
    handle_errors(app, context.store, site.error_log)
    return LimitedSite(
        Guard(app.resource(), [HostCheck([]), refuse_cross_site], reactor, traffic),
        reactor,
        protocol=LimitedChannel,  # no response cache
        wall_clock=context.wall_clock,
        traffic=traffic,
        served=site.served,
        error_log=site.error_log,
        response_cache=ResponseCache(context.wall_clock),
        end_waiting=lambda: None,
        headers_for_sites=lambda _: {},
    )


class Routes(Klein):
    """A Klein app that rejects duplicate routes, and records each request's route for metrics."""

    def __init__(self) -> None:
        super().__init__()
        self.url_map.merge_slashes = False  # //get is 404, not a redirect to /get
        self._rules: dict[str, str] = {}
        self._handlers: dict[str, object] = {}
        self._urls: set[str] = set()

    def route(self, url: str, *args: Any, **kwargs: Any) -> Callable[[Any], Any]:
        """Return a decorator that registers a handler at `url`, or raises ValueError if the route or name is taken.

        Klein stores a handler under `endpoint`, or else the function's name, and would silently replace a duplicate.
        """
        register = super().route(url, *args, **kwargs)

        def register_once(handler: Any) -> Any:
            name = kwargs.get("endpoint", handler.__name__)
            methods = kwargs.get("methods", METHODS)
            is_new = url not in self._urls  # saves iter_rules() from sorting all rules again
            self._urls.add(url)
            for rule in () if is_new else self.url_map.iter_rules():
                if rule.rule == url and not (rule.methods or METHODS).isdisjoint(methods):
                    raise ValueError(f"two handlers are registered for {url}: {rule.endpoint!r} and {name!r}")
            if self._handlers.setdefault(name, handler) != handler:
                raise ValueError(f"two handlers are called {name!r}: give the one of {url} an `endpoint` of its own")
            return register(handler)

        return register_once

    def execute_endpoint(self, endpoint: str, request: LimitedRequest, *args: Any, **kwargs: Any) -> Any:  # type: ignore[override]  # our requests
        """Note the route, then call its handler. Klein calls this method for each request."""
        rule = self._rules.get(endpoint)
        if rule is None:
            self._rules = {each.endpoint: each.rule for each in self.url_map.iter_rules()}
            rule = self._rules[endpoint]
        request.route = rule
        return super().execute_endpoint(endpoint, request, *args, **kwargs)


def _url(address: IAddress, *, encrypted: bool) -> str:
    """Return a port's URL for a local browser, or the path of a Unix socket."""
    if isinstance(address, IPv4Address | IPv6Address):
        scheme = "https" if encrypted else "http"
        host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address.host, address.host)  # noqa: S104  # nothing is bound
        return f"{scheme}://{host_port(host, address.port)}/"
    return readable_address(address)
