"""One HTTP request, as Klein's routes get it, and the headers of each answer."""

from io import BytesIO
from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes

from twisted.python.failure import Failure
from twisted.web.http import parse_qs
from twisted.web.server import Request

from onevalue.document.values import TEXT_SIZE_MAX, VALUE_SIZE_MAX
from onevalue.web.counters import UNROUTED
from onevalue.web.responses import answer_problem

if TYPE_CHECKING:
    from onevalue.web.server.connection import LimitedChannel

BODY_SIZE_MAX = TEXT_SIZE_MAX
"""Bytes of a request's body; more is 413. Routes have smaller bounds for what they read."""

TOO_LARGE = f"a body has at most {BODY_SIZE_MAX} bytes, and a value {VALUE_SIZE_MAX} bytes of canonical JSON"
"""What the client of a longer body hears."""

LARGE_BODY_SIZE = 16 * 1024
"""Bytes of a body from which on a request waits for its turn (`server.large_requests`): to parse it may take 50 ms."""

BODIES_SIZE_MAX = 64 * 1024 * 1024
"""Bytes of the bodies of all unanswered requests, on all connections; the next large request gets 503."""

ANY_PATH = b"*"
"""The target of OPTIONS for the server as a whole (RFC 9112, 3.2.4)."""


class LimitedRequest(Request):
    """A request for Klein, without the parts of Twisted's that are not needed: forms, child resources, tracebacks."""

    channel: "LimitedChannel"
    args: dict[bytes, list[bytes]]
    content: BytesIO
    held_size = 0  # bytes of the body that count in `site.bodies_size`
    cacheable = False  # see `answer_cache.mark_cacheable`
    route = UNROUTED  # set by `service.Routes`

    def gotLength(self, _length: int | None) -> None:
        """Keep the body in memory. Twisted would open a temporary file if the length is unknown."""
        self.content = BytesIO()

    def handleContentChunk(self, data: bytes) -> None:
        """Add a part of the body, or refuse the request if the body is too long."""
        site = self.channel.site
        if self.content.tell() + len(data) > BODY_SIZE_MAX:
            self.channel.refuse(413, TOO_LARGE)
        elif site.bodies_size + len(data) > BODIES_SIZE_MAX:
            self.channel.refuse(503, "there are too many large requests; try again")
        else:
            self.content.write(data)
            self.held_size += len(data)
            site.bodies_size += len(data)

    def release(self) -> None:
        """Count the body no more: the request has been answered, or its client is gone."""
        self.channel.site.bodies_size -= self.held_size
        self.held_size = 0

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        """Parse the request line of the complete request, then handle the request. Never read the body as a form."""
        self.content.seek(0)
        self.method, self.uri, self.clientproto = command, path, version
        self.path, _, query = path.partition(b"?")
        self.args = parse_qs(query, True) if query else {}
        if self.held_size >= LARGE_BODY_SIZE:
            self.channel.site.large_requests.begin(self._process_late)
        else:
            self.process()

    def _process_late(self) -> bool:
        """Process the request, unless the client is gone. Return False, as the last step of a task in `Turns`."""
        if self.held_size:  # `release` was called when the client had gone
            self.process()
        return False

    def process(self) -> None:
        """Have the site's resource answer."""
        site = self.channel.site
        self.site = site
        if self.path == ANY_PATH:  # RFC 9110, 9.3.7: a client asks whether the server answers at all
            self.responseHeaders.setRawHeaders(b"Content-Length", [b"0"])
            self.finish()
            return
        self.prepath = []
        self.postpath = [unquote_to_bytes(segment) for segment in self.path[1:].split(b"/")]
        try:
            self.render(site.resource)
        except Exception:  # noqa: BLE001  # any error is logged, and the client gets a 500
            self.processingFailed(Failure())

    def write(self, data: bytes) -> None:
        """Write a part of the answer, unless the client is gone."""
        if not self._disconnected:
            super().write(data)
            self.channel.write(b"")  # the head, if there was nothing behind it

    def processingFailed(self, reason: Failure) -> Failure:
        """Answer 500 after an error that the error handler of the routes did not catch."""
        body = answer_problem(self, self.channel.site.error_log.report(reason))
        self.write(body)
        self.finish()
        return reason

    def getRequestHostname(self) -> bytes:
        """Return a fixed name. No route depends on the Host header, and werkzeug raises an error for strange ones."""
        return b"localhost"
