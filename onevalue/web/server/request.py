"""The request object that Klein's routes receive, and the limits on request bodies."""

import re
from io import BytesIO
from urllib.parse import unquote_to_bytes

from twisted.python.failure import Failure
from twisted.web.http import parse_qs
from twisted.web.server import Request

from onevalue.common.net.tcp_keepalive import is_closed_by_peer
from onevalue.common.protocol.keep_open import KEEP_OPEN
from onevalue.common.scheduling.scheduler import next_turn
from onevalue.document.values import is_dense
from onevalue.web.counters import UNROUTED
from onevalue.web.responses import respond_problem
from onevalue.web.server.factory import Channel, LimitedSite

LARGE_BODY_SIZE = 16 * 1024
"""A request with a body of this size is queued in `site.large_requests`, because parsing it may take 50 ms."""

DENSE_WAIT_MAX_S = 1.0  # how long a dense request, which may be waiting for other nodes, delays the next one

BODIES_SIZE_MAX = 64 * 1024 * 1024
"""The limit on the total body bytes of all unanswered requests. A request that exceeds it gets status 503."""

ANY_PATH = b"*"  # the target of a server-wide OPTIONS request (RFC 9112, 3.2.4)

_PORT = re.compile(rb":[0-9]+$")


class LimitedRequest(Request):
    """A request with a bounded in-memory body, and without form parsing, resource traversal or traceback pages."""

    channel: Channel  # type: ignore[assignment]  # the part of LimitedChannel that requests and routes use
    args: dict[bytes, list[bytes]]
    content: BytesIO
    held_size = 0  # bytes of the body that count towards `site.bodies_size`
    cacheable = False  # see `response_cache.mark_cacheable`
    route = UNROUTED  # set by `Router`

    def gotLength(self, _length: int | None) -> None:
        """Keep the body in memory. Twisted would open a temporary file if the length is unknown."""
        self.content = BytesIO()

    def handleContentChunk(self, data: bytes) -> None:
        """Append to the body, or refuse the request if that exceeds a limit."""
        site = self.channel.site
        if self.content.tell() + len(data) > site.body_size_max:
            self.channel.refuse(413, site.too_large)
        elif site.bodies_size + len(data) > BODIES_SIZE_MAX:
            self.channel.refuse(503, "there are too many large requests; try again")
        else:
            self.content.write(data)
            self.held_size += len(data)
            site.bodies_size += len(data)

    def release(self) -> None:
        """Stop counting the body: the request was answered, or the client disconnected."""
        # Klein leaves each request in a reference cycle, which would keep a lost connection's unsent response.
        self.transport = None
        self.channel.site.bodies_size -= self.held_size
        self.held_size = 0

    def is_closed_by_client(self) -> bool:
        """Return whether the client of an unanswered request is known to have closed its side of the connection."""
        if self.transport is None:
            return True
        transport = self.channel.transport
        return self.channel.is_half_closed or is_closed_by_peer(transport)

    def answer_keep_open(self, *, is_allowed: bool) -> None:
        """If the client asks to keep the connection for its next receipt, agree, or close it after the response."""
        if self.getHeader(b"Connection") != KEEP_OPEN.encode():
            return
        if is_allowed and self._has_end_to_end_tls() and self.channel.site.keep_open(self.channel):
            self.setHeader(KEEP_OPEN, "true")
        else:
            self.channel.close_when_flushed()

    def _has_end_to_end_tls(self) -> bool:
        """Return whether the TLS peer has dialled the host that the request names, as a proxy that ends TLS has not.

        Such a proxy's certificate can change under open connections. A failed receipt then reveals a program that lacks
        the new CA, while the program still has its stream.
        """
        if not self.isSecure():
            return False
        name = self.channel.transport.getHandle().get_servername()  # clients send none for an IP address
        dialled = (name or getattr(self.getHost(), "host", "").encode()).lower()
        host = _PORT.sub(b"", self.getHeader(b"Host") or b"")
        return bool(host.strip(b"[].").lower() == dialled)

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        self.content.seek(0)
        self.method = command
        self.uri = path
        self.clientproto = version
        self.path, _, query = path.partition(b"?")
        self.args = parse_qs(query, True) if query else {}
        site = self.channel.site
        if self.held_size < LARGE_BODY_SIZE:
            self.process()
        elif is_dense(self.content.getvalue()):
            site.dense_requests.run(self._process_dense, site)
        else:
            site.large_requests.begin(self._process_queued)

    async def _process_dense(self, site: LimitedSite) -> None:
        """Process the request, and return when it has its response, its client has gone or the time is up."""
        await next_turn(site.large_requests)
        if self.held_size:
            finished = self.notifyFinish().addTimeout(DENSE_WAIT_MAX_S, site.reactor)
            self.process()
            await finished.addErrback(lambda _: None)

    def _process_queued(self) -> bool:
        """Process the request unless the client has disconnected. Return False: the task has no further step."""
        if self.held_size:
            self.process()
        return False

    def process(self) -> None:
        site = self.channel.site
        self.site = site
        if self.path == ANY_PATH:  # a ping (RFC 9110, 9.3.7)
            self.responseHeaders.setRawHeaders(b"Content-Length", [b"0"])
            self.finish()
            return
        self.prepath = []
        path = self.path[1:]
        self.postpath = [*map(unquote_to_bytes, path.split(b"/"))] if b"%" in path else path.split(b"/")
        try:
            self.render(site.resource)
        except Exception:  # noqa: BLE001  # any error is logged, and the client gets a 500
            self.processingFailed(Failure())

    def processingFailed(self, reason: Failure) -> Failure:
        """Respond with 500 to an error that escaped the routes' error handler."""
        body = respond_problem(self, self.channel.site.error_log.report(reason))
        self.write(body)
        self.finish()
        return reason

    def getRequestHostname(self) -> bytes:
        """Return a fixed name. No route depends on the Host header, and werkzeug rejects unusual ones."""
        return b"localhost"
