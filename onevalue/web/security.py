"""The checks before routing, and browser protections.

`Guard` runs three checks before routing each request that the response cache does not serve:

- `HostCheck` rejects browsers that reached this node by an unknown host name (DNS rebinding).
- `Access` (access.py) checks the bearer token.
- `refuse_cross_site` rejects writes from another site's pages (cross-site request forgery).

`CorsResource` wraps `Guard` if other sites are allowed to read.
"""

import re
import socket
from collections.abc import Callable, Sequence
from functools import lru_cache
from ipaddress import ip_address
from pathlib import Path
from shlex import quote
from urllib.parse import urlsplit

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.web.http_headers import Headers
from twisted.web.iweb import IRequest
from twisted.web.resource import IResource, Resource

from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.net.addresses import LOOPBACK_CACHE_MAX, is_loopback
from onevalue.web.counters import Traffic
from onevalue.web.responses import ProblemError, respond_problem
from onevalue.web.router import FLAGS_PREFIX, routed_path

Check = Callable[[IRequest], None]  # raises ProblemError to reject a request


class Guard(Resource):
    isLeaf = True
    _log = Logger(namespace="onevalue.web")

    def __init__(self, resource: IResource, checks: Sequence[Check], clock: IReactorTime, traffic: Traffic) -> None:
        super().__init__()
        self.resource = resource
        self._checks = tuple(checks)
        self._traffic = traffic
        self._refusals = LimitedLog(self._log, clock.seconds)

    def render(self, request: IRequest) -> bytes | int:
        try:
            for check in self._checks:
                check(request)
        except ProblemError as problem:
            self._traffic.requests_denied += 1
            log_refusal(self._refusals, request, problem.detail)
            return respond_problem(request, problem)
        return self.resource.render(request)  # type: ignore[no-any-return]  # Twisted has no types here


def log_refusal(log: LimitedLog, request: IRequest, detail: str) -> None:
    log.info(
        "{method} {path} from {peer} was refused: {detail}",
        method=request.method.decode("ascii", "replace"),
        path=request.path.decode("ascii", "replace"),
        peer=getattr(request.getClientAddress(), "host", "a local socket"),
        detail=detail,
    )


# Host names ---------------------------------------------------------------------------------------------------------

HOSTS_FILE = Path("/etc/hosts")
HOSTS_FILE_SIZE_MAX = 1 << 20  # how many characters of /etc/hosts are searched for other names of this host
_SENT_BY_BROWSERS = (b"Accept-Language", b"Origin", b"Referer", b"Sec-Fetch-Site")


class HostCheck:
    """Rejects requests that a web page may have sent through DNS rebinding.

    If the owner of evil.example points that name at a node's address, a visitor's browser sends the page's requests to
    the node and lets the page read the responses. The Host header still says evil.example, which this check detects. IP
    addresses are accepted, since another site cannot be served from this node's address.

    On a loopback address the check applies to all clients. Elsewhere it applies only to browsers, because programs may
    use names that the node cannot know, such as a load balancer's name.

    The result depends only on the request's bytes and the local address, so responses can be cached.

    Args:
        names: this host's names besides localhost; case-insensitive.
    """

    def __init__(self, names: Sequence[str]) -> None:
        self._names = frozenset(_bare(name) for name in names)

    def __call__(self, request: IRequest) -> None:
        """Raise ProblemError (421) if the host name is unknown."""
        arrived_at = getattr(request.getHost(), "host", None)  # None: a Unix socket, which no page can reach
        asked_for = request.getHeader(b"Host")  # None: HTTP/1.0, which no browser sends
        if arrived_at is None or asked_for is None:
            return
        host = _host_of(asked_for.decode("latin-1"))
        if _is_address(host) or self._is_ours(_bare(host)):
            return
        if is_loopback(arrived_at) or is_from_browser(request.requestHeaders):
            raise ProblemError(
                421,
                f"{host!r} is not a known name of this host: start the node with --host-names {quote(host)}, or use its"
                " address. Unknown names are refused to prevent DNS rebinding",
            )

    def _is_ours(self, name: str) -> bool:
        return name in self._names or name == "localhost" or name.endswith(".localhost")


def is_from_browser(headers: Headers) -> bool:
    """Distinguish browsers from programs. A page can change User-Agent and Accept-Language, but not remove them."""
    if headers.hasHeader(b"Sec-Fetch-Mode") and not headers.hasHeader(b"Sec-Fetch-Site"):
        return False  # fetch() of Node.js, which sends Accept-Language too; browsers send both of these or neither
    agent = headers.getRawHeaders(b"User-Agent", [b""])[0]
    return agent.startswith(b"Mozilla/") or any(map(headers.hasHeader, _SENT_BY_BROWSERS))


def names_of_this_host() -> list[str]:
    """Return the host name and its aliases in /etc/hosts, usually the FQDN. DNS is not queried."""
    name = socket.gethostname()
    try:
        with HOSTS_FILE.open(encoding="utf-8", errors="replace") as file:
            text = file.read(HOSTS_FILE_SIZE_MAX)
    except OSError:
        text = ""
    return [name, *names_beside(name, text)]


def names_beside(name: str, hosts: str) -> list[str]:
    """Return the aliases of `name` in `hosts`, the contents of an /etc/hosts file."""
    found: dict[str, None] = {}
    for line in hosts.splitlines():
        _, *names = line.partition("#")[0].split() or [""]
        if _bare(name) in map(_bare, names):
            found.update(dict.fromkeys(alias for alias in names if _bare(alias) != _bare(name)))
    return list(found)


def _host_of(header: str) -> str:
    """Return the host of a Host header, without the port or the brackets of an IPv6 address."""
    if header.startswith("["):
        return header[1:].partition("]")[0]
    return header.partition(":")[0]


def _bare(name: str) -> str:
    return name.lower().removesuffix(".")


@lru_cache(LOOPBACK_CACHE_MAX)
def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


# Writes from other sites --------------------------------------------------------------------------------------------

_SAME_SITE = {b"same-origin", b"none"}  # "none": the user typed the address, or opened a bookmark
_WRITTEN_BY_GET = re.compile(rb"/(?:set|notify)/")


def refuse_cross_site(request: IRequest) -> None:
    """Reject a write that a browser sends on behalf of another site, such as an image with the URL /set/7.

    Every request counts as a write, except GET and HEAD of read-only paths, and flag evaluations.

    Browsers identify the site in Sec-Fetch-Site (Fetch Metadata; only to https and loopback addresses), otherwise in
    Origin (RFC 6454; only with unsafe methods), otherwise usually in Referer. Programs such as curl send none of these.

    One case is not caught: a link followed under the no-referrer policy, over plain HTTP to another host. That request
    is indistinguishable from a typed URL.

    Raises:
        ProblemError: 403.
    """
    path = routed_path(request)
    if path.startswith(FLAGS_PREFIX) or (request.method in (b"GET", b"HEAD") and not _WRITTEN_BY_GET.match(path)):
        return
    headers = request.requestHeaders
    sites = headers.getRawHeaders(b"Sec-Fetch-Site")
    if sites is not None:
        same = all(site in _SAME_SITE for site in sites)
    else:
        sources = headers.getRawHeaders(b"Origin") or [_origin(url) for url in headers.getRawHeaders(b"Referer", [])]
        same = not sources or all(source.lower() == _own_origin(request) for source in sources)
    if not same:
        raise ProblemError(403, "cross-site writes are not allowed; nothing was changed")


def _own_origin(request: IRequest) -> bytes:
    scheme = b"https" if request.isSecure() else b"http"
    return scheme + b"://" + (request.getHeader(b"Host") or b"").lower()


def _origin(referer: bytes) -> bytes:
    try:
        parts = urlsplit(referer)
    except ValueError:
        return b"null"
    return parts.scheme + b"://" + parts.netloc


# Reads by other sites -----------------------------------------------------------------------------------------------

PREFLIGHT_TIME_S = 600  # the time for which a browser may cache a preflight response


class CorsResource(Resource):
    """Allows the pages of the given sites to read responses (CORS: WHATWG Fetch, 3.3).

    It wraps `Guard`, so that those pages can also read its errors. `Guard` still rejects their writes.
    """

    isLeaf = True

    def __init__(self, resource: IResource, origins: Sequence[str]) -> None:
        super().__init__()
        self.resource = resource
        self._origins = frozenset(origin.encode() for origin in origins)

    def headers_for(self, origin: bytes | None) -> dict[bytes, bytes]:
        """Return the CORS headers for a request from this `Origin`; empty if no site is allowed."""
        if not self._origins:
            return {}
        if origin is None or origin not in self._origins:
            return {b"Vary": b"Origin"}
        return {
            b"Vary": b"Origin",
            b"Access-Control-Allow-Origin": origin,
            b"Access-Control-Expose-Headers": b"ETag, Retry-After",
        }

    def render(self, request: IRequest) -> bytes | int:
        origin = request.getHeader(b"Origin")
        for name, value in self.headers_for(origin).items():
            request.setHeader(name, value)
        is_preflight = request.method == b"OPTIONS" and request.getHeader(b"Access-Control-Request-Method")
        if is_preflight and origin in self._origins:
            request.setHeader(b"Access-Control-Allow-Methods", b"GET, HEAD, POST")
            asked = request.getHeader(b"Access-Control-Request-Headers")
            request.setHeader(b"Access-Control-Allow-Headers", asked or b"")
            request.setHeader(b"Access-Control-Max-Age", b"%d" % PREFLIGHT_TIME_S)
            return b""
        return self.resource.render(request)  # type: ignore[no-any-return]  # Twisted has no types here
