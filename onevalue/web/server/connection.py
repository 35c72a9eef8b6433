"""One HTTP/1.1 connection (RFC 9112), with the size and time limits that Twisted's `HTTPChannel` lacks.

A connection is in one of four phases: idle, receiving a request, handling it, or closing. Each phase has a deadline
that further input does not extend; the site checks it. A request that exceeds a limit gets an error response before any
route runs, and the connection is closed.

This module and `caching_connection.py` use private attributes of `HTTPChannel`; `private_names.py` lists them.
"""

import math
import re
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from functools import lru_cache
from typing import Any
from urllib.parse import unquote_to_bytes

from twisted.internet.abstract import FileDescriptor
from twisted.internet.interfaces import IAddress, IHalfCloseableProtocol, ITCPTransport
from twisted.protocols.tls import BufferingTLSTransport
from twisted.python.failure import Failure
from twisted.web.http import HTTPChannel, datetimeToString
from twisted.web.http_headers import Headers
from twisted.web.server import Request
from zope.interface import implementer

from onevalue.common.protocol.keep_open import KEPT_IDLE_TIME_MAX_S
from onevalue.web.responses import LARGE_RESPONSE_SIZE, ProblemError, problem_body
from onevalue.web.server.factory import LimitedSite
from onevalue.web.server.request import ANY_PATH, LimitedRequest

HEADER_LINE_SIZE_MAX = 8192
"""The maximum size in bytes of the request line (status 414 if exceeded) or of one header (status 431)."""

HEADER_NAME_SIZE_MAX = 128
"""Twisted permanently caches the first 10,000 names of headers. Longer ones would let a client fill over 100 MB.

A header with a longer name is ignored.
"""

_LONG_HEADER_NAME = re.compile(rb"[\w!#$%%&'*+.^`|~-]{%d,}:" % (HEADER_NAME_SIZE_MAX + 1))
"""Only a valid name matches. Twisted refuses any other, and does not cache it."""

HEADERS_SIZE_MAX = 16384
"""The maximum total size in bytes of the request line and all headers. A larger request gets status 431."""

HEADERS_MAX = 100  # The maximum number of headers in a request. A request with more gets status 431.
REQUEST_TIME_MAX_S = 10.0  # The maximum time from a request's first byte to its last. A slower request gets status 408.

RESPONSE_TIME_MAX_S = 30.0
"""The time limit for responding, and for the client to read the last response. Long polls and streams get more.

The connection is then closed.
"""

IDLE_TIME_MAX_S = 90.0
"""Idle time after which a connection is closed.

Load balancers keep idle connections for 60 s. If the node closed first, a write could race with the close.
"""

HELD_SIZE_MAX = 16384
"""Bytes of pipelined requests that are buffered while the client does not read; then reading pauses.

Twisted applies the same limit, but only while the client is reading.
"""

LINGER_TIME_MAX_S = 2.0
"""Time for which the rest of a refused request is read and discarded.

Otherwise the kernel would reset the connection, and the client could lose the response.
"""

RESPONSE_PIECE_SIZE = 65537
"""How much of a large response a connection copies at a time: just enough to fill the transport's write buffer."""

WHOLE_COPIES_MAX = 8
"""How many connections may hold a whole copy of a large response. Sending it in pieces takes a tenth more CPU time."""

_HOST = re.compile(rb"[A-Za-z0-9._~%!$&'()*+,;=:\[\]-]*")
_ABSOLUTE_TARGET = re.compile(rb"(?i:https?)://([^/?]+)(.*)", re.DOTALL)
_LATER_VERSIONS = tuple(b" HTTP/1.%d" % minor for minor in range(2, 10))


class Phase(Enum):
    IDLE = "idle"
    RECEIVING = "receiving"
    HANDLING = "handling"
    CLOSING = "closing"


@implementer(IHalfCloseableProtocol)
class LimitedChannel(HTTPChannel):
    """The server side of one connection.

    Attributes:
        site: the server that accepted this connection. The server sets this attribute.
        deadline: when the site calls `expire`, in reactor time.
        extension_s: returns how much more time a response gets at its deadline; 0 for none.
        is_half_closed: whether the client has closed its side of the connection.
    """

    site: LimitedSite
    transport: Any  # TCP, TLS or a Unix socket: each is a producer, and has abortConnection
    requestFactory = LimitedRequest
    maxHeaders = HEADERS_MAX
    totalHeadersSize = HEADERS_SIZE_MAX
    MAX_LENGTH = HEADER_LINE_SIZE_MAX

    phase = Phase.IDLE
    deadline = math.inf
    extension_s: Callable[[], float] | None = None
    is_half_closed = False
    _waits = False  # buffered requests are queued for a later turn of the reactor
    _is_watching = False  # the current request is a stream or a long poll
    _is_backlogged = False  # the transport's write buffer is full
    _closes_when_sent = False  # `loseConnection` is waiting for `_unsent`

    # Lifecycle ------------------------------------------------------------------------------------------------------

    def connectionMade(self) -> None:
        super().connectionMade()
        self._turn = self.site.write_time
        self._unsent: list[memoryview] = []  # output that waits for the transport; empty unless `_is_backlogged`
        self._address: IAddress = super().getHost()
        self._peer: IAddress = super().getPeer()
        self._is_secure: bool = super().isSecure()
        self._enter(Phase.IDLE, IDLE_TIME_MAX_S)
        self.site.channel_opened(self)

    def getHost(self) -> IAddress:
        """Return the local address. Twisted would make a system call for each request."""
        return self._address

    def getPeer(self) -> IAddress:
        return self._peer

    def isSecure(self) -> bool:
        return self._is_secure

    def connectionLost(self, reason: Failure) -> None:  # type: ignore[override]  # Twisted's default is never used
        for request in self.requests:
            if isinstance(request, LimitedRequest):
                request.release()
        self._unsent.clear()
        self.site.copy_holders.discard(self)
        if self._is_secure:
            self.transport.unregisterProducer()  # this reference cycle would keep the write buffer
        super().connectionLost(reason)
        self._enter(Phase.CLOSING, math.inf)
        self.site.channel_closed(self)

    def dataReceived(self, data: bytes) -> None:
        """Handle any number of requests, or part of one."""
        if self.phase is Phase.CLOSING:
            return
        if self._turn.over and self.phase is not Phase.HANDLING:
            self.wait_for_turn()
        self._turn.begin_work()
        super().dataReceived(data)
        self._turn.count_work()
        if self.paused and len(self._buffer) > HELD_SIZE_MAX:
            self.transport.pauseProducing()
        if self.phase is Phase.IDLE and not self.paused and (self._buffer or self.requests):
            self._enter(Phase.RECEIVING, REQUEST_TIME_MAX_S)

    def allContentReceived(self) -> None:
        """Handle the complete request, unless it has been refused."""
        if self.phase is not Phase.CLOSING:
            self._enter(Phase.HANDLING, RESPONSE_TIME_MAX_S)
            super().allContentReceived()

    def requestDone(self, request: Request) -> None:
        if isinstance(request, LimitedRequest):
            request.release()
            self.site.served.count(request.method, request.route, request.code)
        self._is_watching = False
        if self.phase is not Phase.CLOSING:
            self._enter(Phase.IDLE, KEPT_IDLE_TIME_MAX_S if self in self.site.kept else IDLE_TIME_MAX_S)
        if self._busyReceiving:  # dataReceived is still running, and may hold further requests
            self._turn.count_work()
            if self._buffer and self._turn.over:
                self.wait_for_turn()
        super().requestDone(request)
        if self.paused and self.phase is not Phase.CLOSING:
            self.transport.pauseProducing()  # Twisted does not pause while it handles a request
        if not self._busyReceiving:
            self._close_if_done()

    def readConnectionLost(self) -> None:
        """Handle a half-close: the client may still read the responses to its requests."""
        self.is_half_closed = True
        if self.phase is Phase.CLOSING and not self._unsent:
            self.transport.loseConnection()
        if self._is_watching:  # a watcher half-closes only when it goes away
            self.abort()
        else:
            self._close_if_done()

    def writeConnectionLost(self) -> None:
        """Do nothing: `refuse` has half-closed the connection, and an abort would discard its response."""

    def _close_if_done(self) -> None:
        """Close the connection if the client has half-closed it and all requests are answered."""
        if self.is_half_closed and self.phase in {Phase.IDLE, Phase.RECEIVING} and not (self.paused and self._buffer):
            self.loseConnection()

    def loseConnection(self) -> None:
        """Close the connection once the client has read what was written, at the latest at the deadline."""
        if self.phase is not Phase.CLOSING:
            self._enter(Phase.CLOSING, RESPONSE_TIME_MAX_S)
        self._closes_when_sent = bool(self._unsent)
        if not self._closes_when_sent:
            super().loseConnection()

    def expire(self) -> None:
        """Handle a timeout in the connection's current phase."""
        if self.phase is Phase.RECEIVING:
            self.site.traffic.requests_expired += 1
            self.refuse(408, f"a request must be complete within {REQUEST_TIME_MAX_S:g} seconds")
        elif self.phase is Phase.IDLE:
            self.loseConnection()
        elif self.phase is Phase.HANDLING:
            self._extend_or_abort()
        else:
            self.abort()

    def _extend_or_abort(self) -> None:
        more_s = None if self.extension_s is None else self.extension_s()
        if more_s:
            self.respond_within(more_s)
        else:
            self.abort()

    def abort(self) -> None:
        """Close the connection now, even in the middle of a response."""
        self._enter(Phase.CLOSING, math.inf)
        self.transport.abortConnection()

    def respond_within(self, limit_s: float) -> None:
        """Give the current request `limit_s` seconds from now to respond; `math.inf` for a stream."""
        if self.phase is Phase.HANDLING:
            self._is_watching = True
            self._enter(Phase.HANDLING, limit_s)

    def close_when_flushed(self) -> None:
        if self.phase is Phase.IDLE:
            self.loseConnection()
        elif self.phase is Phase.HANDLING:
            self.persistent = False
            self.requests[0].responseHeaders.setRawHeaders(b"Connection", [b"close"])

    def checkPersistence(self, request: Request, version: bytes) -> bool:
        if self.site.stopping:
            request.responseHeaders.setRawHeaders(b"Connection", [b"close"])
            return False
        return bool(super().checkPersistence(request, version))

    def _enter(self, phase: Phase, limit_s: float) -> None:
        self.phase = phase
        self.deadline = self.site.reactor.seconds() + limit_s

    # Flow control ---------------------------------------------------------------------------------------------------

    def wait_for_turn(self) -> None:
        """Defer buffered requests to a later turn of the reactor, and stop reading until then."""
        if not self._waits:
            self._waits = self.paused = True
            self.transport.pauseProducing()
            self._turn.wait(self._take_turn)

    def _take_turn(self) -> None:
        self._waits = False
        if self.phase is not Phase.CLOSING and not self._is_backlogged:
            self.transport.resumeProducing()
            self._handle_buffered()

    def pauseProducing(self) -> None:
        """Stop handling requests while the client does not read: the responses would fill memory."""
        super().pauseProducing()
        self.paused = self._is_backlogged = True

    def resumeProducing(self) -> None:
        # First, because a stream writes at once, and may pause again.
        self.paused = self._waits
        self._is_backlogged = False
        self.site.copy_holders.discard(self)
        self._send_pieces()
        if not self._is_backlogged:
            super().resumeProducing()
        if self._closes_when_sent:
            self.loseConnection()
        if not self.paused:
            self._handle_buffered()

    def _handle_buffered(self) -> None:
        self.paused = False
        if self._buffer:
            self.dataReceived(b"")
        self._close_if_done()

    def lineReceived(self, line: bytes) -> None:
        if not self.requests and line.endswith(_LATER_VERSIONS):
            line = line[:-1] + b"1"  # RFC 9110, 2.5: treat it as the highest supported version
        super().lineReceived(line)

    # Writing --------------------------------------------------------------------------------------------------------

    def writeHeaders(self, version: bytes, code: bytes, reason: bytes, headers: Headers) -> None:
        """Write the status line and the headers, with defaults for those that the route has not set."""
        merged = _default_headers(int(self.site.wall_clock())) | dict(headers.getAllRawHeaders())
        lines = [b"%b: %b\r\n" % (name, value) for name, values in merged.items() for value in values]
        self.write(b"%b %b %b\r\n%b\r\n" % (version, code, reason, b"".join(lines)))

    def send(self, data: bytes) -> None:
        """Write to the transport, which copies the data. If many clients await large responses, write in pieces."""
        if self._unsent:
            self._unsent.append(memoryview(data))
        elif len(data) < LARGE_RESPONSE_SIZE:
            self.transport.write(data)
        elif len(self.site.copy_holders) < WHOLE_COPIES_MAX:
            self.site.copy_holders.add(self)
            self.transport.write(data)
        else:
            self._unsent.append(memoryview(data))
            self._send_pieces()

    def _send_pieces(self) -> None:
        while self._unsent and not self._is_backlogged:
            data = self._unsent.pop(0)
            if len(data) > RESPONSE_PIECE_SIZE:
                self._unsent.insert(0, data[RESPONSE_PIECE_SIZE:])
            self.transport.write(bytes(data[:RESPONSE_PIECE_SIZE]))

    def flush(self) -> None:
        """Pass the output to the kernel now. The reactor would do that in its next turn, and with TLS in the second."""
        transport: Any = self.transport
        if isinstance(transport, BufferingTLSTransport):
            transport._aggregator.flush()  # noqa: SLF001  # it has no public way to do that
            transport = transport.transport
        if isinstance(transport, FileDescriptor) and transport.connected and not transport.disconnecting:
            transport.doWrite()  # after an error the output stays queued, so the reactor meets that error too

    def write(self, data: bytes) -> None:
        self.send(data)

    def writeSequence(self, iovec: Iterable[bytes]) -> None:
        """Pass all output through `write`, which `CachingChannel` overrides."""
        self.write(b"".join(iovec))

    # Refusals -------------------------------------------------------------------------------------------------------

    def headerReceived(self, line: bytes) -> bool:
        """Read one header. Return False to end the request."""
        if _LONG_HEADER_NAME.match(line):
            return True  # no route reads such a header
        try:
            return bool(super().headerReceived(line))
        except ValueError:  # int() refuses a Content-Length of thousands of digits
            self.refuse(413, self.site.too_large)
            return False

    def allHeadersReceived(self) -> None:
        """Validate the headers before the body is read."""
        problem = self._check_headers()
        if problem is not None:
            self.refuse(*problem)
        else:
            super().allHeadersReceived()

    def _check_headers(self) -> tuple[int, str] | None:
        """Return the status and detail of an error response, or None if the headers are valid."""
        headers = self.requests[-1].requestHeaders
        hosts = headers.getRawHeaders(b"Host", [])
        if len(hosts) > 1 or (not hosts and self._version == b"HTTP/1.1"):
            return 400, "a request must have exactly one Host header"
        absolute = _ABSOLUTE_TARGET.fullmatch(self._path)
        if absolute:  # RFC 9112, 3.2.2: the host of the target overrides the header
            hosts = [absolute[1]]
            rest = absolute[2]
            self._path = rest if rest.startswith(b"/") else b"/" + rest
            headers.setRawHeaders(b"Host", hosts)
        path = self._path.partition(b"?")[0]
        if hosts and not _HOST.fullmatch(hosts[0]):
            return 400, "the Host header is malformed"
        has_path = path.startswith(b"/") and not path.startswith(b"//")  # Klein would take //get for /get
        if not has_path and (path, self._command) != (ANY_PATH, b"OPTIONS"):
            return 400, "the path must begin with one /"
        if not _is_utf8(path):
            return 400, "the path is not UTF-8"
        if self.length is not None and self.length > self.site.body_size_max:
            return 413, self.site.too_large
        return None

    def lineLengthExceeded(self, _line: bytes) -> None:
        if self.requests:
            self.refuse(431, f"a header may have at most {HEADER_LINE_SIZE_MAX} bytes")
        else:
            self.refuse(414, f"a request line may have at most {HEADER_LINE_SIZE_MAX} bytes")

    def _respondToBadRequestAndDisconnect(self) -> None:
        """Refuse a request that Twisted cannot parse. There is no public method to override for this."""
        if self._receivedHeaderSize > HEADERS_SIZE_MAX or self._receivedHeaderCount > HEADERS_MAX:
            self.refuse(431, f"a request may have at most {HEADERS_MAX} headers, {HEADERS_SIZE_MAX} bytes in total")
        else:
            self.refuse(400, "the request is malformed")

    def refuse(self, status: int, detail: str) -> None:
        """Send an error response without routing the request, and close the connection."""
        if self.phase is Phase.CLOSING:
            return
        self.site.traffic.requests_refused += 1
        problem = ProblemError(status, detail)
        content_type, body = problem_body(getattr(self, "_path", b"/"), problem)
        origin = self.requests[-1].getHeader(b"Origin") if self.requests else None
        headers = {
            b"Connection": b"close",
            b"Content-Type": content_type,
            b"Content-Length": b"%d" % len(body),
            **self.site.headers_for_sites(origin),
        }
        self._enter(Phase.CLOSING, LINGER_TIME_MAX_S)
        self.clearLineBuffer()
        own = Headers({name: [value] for name, value in headers.items()})
        self.writeHeaders(b"HTTP/1.1", b"%d" % status, problem.title.encode(), own)
        if getattr(self, "_command", b"") != b"HEAD":
            self.write(body)
        if ITCPTransport.providedBy(self.transport) and not self.isSecure():
            self.transport.loseWriteConnection()


@lru_cache(1)
def _default_headers(second: int) -> dict[bytes, Sequence[bytes]]:
    """Return the default response headers for this second. Routes that allow caching override Cache-Control."""
    return {b"Server": [b"onevalue"], b"Date": [datetimeToString(second)], b"Cache-Control": [b"no-store"]}


def _is_utf8(path: bytes) -> bool:
    if b"%" not in path and path.isascii():
        return True
    try:
        unquote_to_bytes(path).decode()
    except UnicodeDecodeError:
        return False
    return True
