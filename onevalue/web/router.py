"""The declaration of a route, and the router, which finds a request's handler and the access level that it requires."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import IntEnum
from functools import lru_cache
from typing import Any, NamedTuple

from klein import Klein
from twisted.web.iweb import IRequest
from werkzeug.routing import Map

from onevalue.web.openapi.builders import Part

FLAGS_PREFIX = b"/ofrep/"  # evaluates feature flags by POST, and writes nothing
READ_METHODS = (b"GET", b"HEAD")
MATCHERS_MAX = 32  # one for each combination of features in a process


class Level(IntEnum):
    """The token that a route requires if the node has tokens. Each level includes those before it."""

    OPEN = 0  # none: the route serves no data, or its requests are signed with the cluster key
    READ = 1
    SCOPED_WRITE = 2  # any write token. The handler must pass its authorizer to the writer, which checks the scope
    ADMIN = 3  # a write token from the token file


class _Guarded(NamedTuple):
    methods: Sequence[bytes] | None  # None: any
    level: Level


_RESERVED = {rb"/healthz|/readyz|/(?:strict|peer)/[^/]+": Level.OPEN, FLAGS_PREFIX + rb".*": Level.READ}
"""Paths whose 404 or 405 needs no administrator's token, so that peers and clients can tell that a feature is off."""


@dataclass(frozen=True)
class Route:
    """A route: its handler, its access level and its OpenAPI operation.

    Attributes:
        line: the method and path, such as `POST /v1/keys/{action}`. GET includes HEAD.
        name: the operationId. A route without one is left out of the OpenAPI description.
        success: the response for status 200.
        failures: the error statuses besides those that the method, path and parameters imply.
        parameters: the query parameters and headers, each by its name in `components.PARAMETERS` or in full. With
            If-None-Match, responses have an ETag.
        body: the name of the request body's schema.
        body_required: whether the OpenAPI description says that a request must have that body.
        others: responses that replace the default for their status.
        rule: the path in Klein's syntax, if that takes more than turning {name} into <name>.
    """

    line: str
    level: Level
    handler: Callable[..., Any]
    name: str = ""
    summary: str = ""
    success: Part | None = None
    failures: Sequence[int] = ()
    _: KW_ONLY
    parameters: Sequence[str | Part] = ()
    body: str | None = None
    body_required: bool = True
    others: Mapping[int, Part] | None = None
    rule: str | None = None
    any_method: bool = False
    label: str | None = None  # the `route` label of its metrics, if not the rule

    @property
    def method(self) -> str:
        return self.line.split()[0]

    @property
    def path(self) -> str:
        return self.line.split()[1]

    @property
    def klein_rule(self) -> str:
        return self.rule or self.path.replace("{", "<").replace("}", ">")

    @property
    def accepted_methods(self) -> Sequence[bytes] | None:
        """The methods that reach the handler; None if all do."""
        if self.any_method:
            return None
        if self.method == "GET":
            return READ_METHODS
        return (self.method.encode(),)


class _Pattern(NamedTuple):
    """The part of a route that is the same on every node."""

    line: str
    rule: str
    method: str | None  # None: any


@lru_cache(maxsize=MATCHERS_MAX)
def _matcher(patterns: tuple[_Pattern, ...]) -> Klein:
    """Return an app that only finds a request's route. It is slow to compile, so the nodes of a process share it."""
    app = Klein()
    app.url_map.merge_slashes = False  # //get is 404, not a redirect to /get
    for line, rule, method in patterns:
        app.route(rule, methods=None if method is None else [method], endpoint=line)(lambda _request: None)
    return app


class Router(Klein):
    """A Klein app that serves declared routes only, and records each request's route for metrics.

    Args:
        reserved: patterns of further paths whose 404 or 405 requires the given level, not `Level.ADMIN`.

    Raises:
        ValueError: two routes have the same method and path.
    """

    def __init__(self, routes: Sequence[Route], reserved: Mapping[bytes, Level] | None = None) -> None:
        super().__init__()
        self.routes = {route.line: route for route in routes}
        self._reserved: Mapping[bytes, Level] = {**_RESERVED, **(reserved or {})}
        self._by_rule: dict[str, list[Route]] = {}
        self._static: dict[bytes, list[_Guarded]] = {}
        self._dynamic: list[tuple[re.Pattern[bytes], _Guarded]] = []
        patterns = []
        for route in routes:
            self._add(route)
            patterns.append(_Pattern(route.line, route.klein_rule, None if route.any_method else route.method))
        self._matcher = _matcher(tuple(patterns))

    @property
    def url_map(self) -> Map:
        return self._matcher.url_map

    @property
    def endpoints(self) -> dict[str, Any]:
        return self._matcher.endpoints

    def _add(self, route: Route) -> None:
        rule = route.klein_rule
        others = self._by_rule.setdefault(rule, [])
        for other in others:
            if other.method == route.method or other.any_method or route.any_method:
                raise ValueError(f"{route.line} has two handlers")
        others.append(route)
        guarded = _Guarded(route.accepted_methods, route.level)
        if "<" in rule:
            pattern = re.sub("<[^>]+>", "[^/]+", re.sub("<path:[^>]+>", ".+", re.escape(rule)))
            self._dynamic.append((re.compile(pattern.encode(), re.DOTALL), guarded))
        else:
            self._static.setdefault(rule.encode(), []).append(guarded)

    def level_of(self, method: bytes, path: bytes) -> Level:
        """Return the level that a request requires: that of its route, or the highest if several match.

        A request without a route requires `Level.ADMIN`, except where a client with less may learn of the 404 or 405.
        """
        at_path: list[_Guarded] = [*self._static.get(path, ())]
        at_path += (guarded for pattern, guarded in self._dynamic if pattern.fullmatch(path))
        if matching := [level for methods, level in at_path if methods is None or method in methods]:
            return max(matching)
        if method in READ_METHODS and path.startswith(b"/v1/"):
            return Level.ADMIN if self._is_under_admin_read(path) else Level.READ
        reserved = [level for pattern, level in self._reserved.items() if re.fullmatch(pattern, path, re.DOTALL)]
        if reserved or any(methods != READ_METHODS for methods, _ in at_path):
            # Klein ignores the case of a method, so `put` may still reach a handler: require the path's highest level.
            return max([*reserved, *(level for _, level in at_path)])
        return Level.ADMIN

    def _is_under_admin_read(self, path: bytes) -> bool:
        """Return whether a path is at or below a GET route that only administrators may read."""
        private = (route.path for route in self.routes.values() if route.method == "GET" and route.level == Level.ADMIN)
        return any((path + b"/").startswith(f"{prefix}/".encode()) for prefix in private)

    def execute_endpoint(self, endpoint: str, request: Any, *args: Any, **kwargs: Any) -> Any:
        """Note the route, then call its handler. Klein awaits the result, which may be a coroutine."""
        route = self.routes[endpoint]
        request.route = route.label or route.klein_rule
        return route.handler(request, *args, **kwargs)


def routed_path(request: IRequest) -> bytes:
    """Return the path as Klein matches it: fully decoded, including `%2F`, with one leading slash."""
    return b"/" + b"/".join(request.postpath).lstrip(b"/")
