"""One HTTP/1.1 connection, within limits of size and time.

Twisted reads the requests, but bounds neither their bodies nor their time. So each connection is in one of four phases,
each with a deadline that further bytes do not extend: idle; receiving a request, from its first byte; handling the
request, until its answer is written; closing. `server` checks the deadlines. A request that breaks a limit gets one
answer with the reason, before any route runs, and the connection closes. The rules of HTTP/1.1 are those of RFC 9112.
"""

import math
import re
from collections.abc import Iterable, Sequence
from enum import Enum
from functools import lru_cache
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote_to_bytes

from twisted.internet.interfaces import IAddress, IHalfCloseableProtocol, ITCPTransport
from twisted.python.failure import Failure
from twisted.web.http import HTTPChannel, datetimeToString
from twisted.web.http_headers import Headers
from twisted.web.server import Request
from zope.interface import implementer

from onevalue.common.sending import send_now
from onevalue.web.responses import ProblemError, problem_body
from onevalue.web.server.request import ANY_PATH, BODY_SIZE_MAX, TOO_LARGE, LimitedRequest

if TYPE_CHECKING:
    from onevalue.web.server.factory import LimitedSite

HEADER_LINE_SIZE_MAX = 8192
"""Bytes of the request line (more is 414), or of one header (more is 431)."""

HEADERS_SIZE_MAX = 16384
"""Bytes of the request line and all headers; more is 431."""

HEADERS_MAX = 100
"""Headers of a request; more is 431."""

REQUEST_TIME_MAX_S = 10.0
"""Seconds from the first byte of a request to its last; more is 408."""

RESPONSE_TIME_MAX_S = 30.0
"""Seconds to answer a request, and for the client to read the last answer. Reads that wait, and streams, get more."""

IDLE_TIME_MAX_S = 90.0
"""Seconds after which a connection without a request is closed.

Load balancers keep theirs for 60 s. If the node closed first, a write could meet the end of its connection.
"""

HELD_SIZE_MAX = 16384
"""Bytes of further requests that are kept while the client does not read its answer; then reading pauses.

Twisted has the same bound while the client reads.
"""

LINGER_TIME_MAX_S = 2.0
"""Seconds in which the rest of a refused request is read and dropped.

Without this the system would reset the connection, and the client might lose the answer.
"""

_HOST = re.compile(rb"[A-Za-z0-9._~%!$&'()*+,;=:\[\]-]*")
_ABSOLUTE_TARGET = re.compile(rb"(?i:https?)://([^/?]+)(.*)", re.DOTALL)
_LATER_VERSIONS = tuple(b" HTTP/1.%d" % minor for minor in range(2, 10))


class Phase(Enum):
    """What a connection does now."""

    IDLE = "idle"
    RECEIVING = "receiving"
    HANDLING = "handling"
    CLOSING = "closing"


@implementer(IHalfCloseableProtocol)
class LimitedChannel(HTTPChannel):
    """The server's side of one connection.

    Attributes:
        site: the server, which sets this.
        deadline: when the server calls `expire`, in seconds of the reactor.
    """

    site: "LimitedSite"
    transport: Any  # TCP, TLS or a local socket: each has abortConnection
    maxHeaders = HEADERS_MAX
    totalHeadersSize = HEADERS_SIZE_MAX
    MAX_LENGTH = HEADER_LINE_SIZE_MAX

    phase = Phase.IDLE
    deadline = math.inf
    _waits = False  # requests have come, and wait for a later turn of the reactor
    _waits_for_news = False  # the current request is a stream, or a read that waits for a change
    _has_sent_all = False  # the client has closed its side
    _head = b""  # of the answer that begins now

    # The life of a connection ---------------------------------------------------------------------------------------

    def connectionMade(self) -> None:
        """Register the connection with the server."""
        super().connectionMade()
        self._address: IAddress = super().getHost()
        self._peer: IAddress = super().getPeer()
        self._is_secure: bool = super().isSecure()
        self._enter(Phase.IDLE, IDLE_TIME_MAX_S)
        self.site.channel_opened(self)

    def getHost(self) -> IAddress:
        """Return the address that the client has connected to. Twisted would ask the system for each request."""
        return self._address

    def getPeer(self) -> IAddress:
        """Return the address of the client."""
        return self._peer

    def isSecure(self) -> bool:
        """Return whether the connection has TLS."""
        return self._is_secure

    def connectionLost(self, reason: Failure) -> None:  # type: ignore[override]  # Twisted's has a default, which nobody uses
        """Release all that the connection holds."""
        for request in self.requests:
            if isinstance(request, LimitedRequest):
                request.release()
        super().connectionLost(reason)
        self._enter(Phase.CLOSING, math.inf)
        self.site.channel_closed(self)

    def dataReceived(self, data: bytes) -> None:
        """Read bytes: one or more requests, or a part of one."""
        if self.phase is Phase.CLOSING:
            return
        turn = self.site.turn
        if turn.over and self.phase is not Phase.HANDLING:
            self.wait_for_turn()
        turn.begin_work()
        super().dataReceived(data)
        turn.count_work()
        if self.paused and len(self._buffer) > HELD_SIZE_MAX:
            self._networkProducer.pauseProducing()
        if self.phase is Phase.IDLE and not self.paused and (self._buffer or self.requests):
            self._enter(Phase.RECEIVING, REQUEST_TIME_MAX_S)

    def allContentReceived(self) -> None:
        """Handle the complete request, unless it has been refused."""
        if self.phase is not Phase.CLOSING:
            self._enter(Phase.HANDLING, RESPONSE_TIME_MAX_S)
            super().allContentReceived()

    def requestDone(self, request: Request) -> None:
        """Get ready for the next request: the answer to this one has been written."""
        if isinstance(request, LimitedRequest):
            request.release()
            self.site.served.count(request.method, request.route, request.code)
        self._waits_for_news = False
        if self.phase is not Phase.CLOSING:
            self._enter(Phase.IDLE, IDLE_TIME_MAX_S)
        if self._busyReceiving:  # dataReceived is still running, and may hold further requests
            self.site.turn.count_work()
            if self._buffer and self.site.turn.over:
                self.wait_for_turn()
        super().requestDone(request)
        if self.paused and self.phase is not Phase.CLOSING:
            self._networkProducer.pauseProducing()  # Twisted does not while an answer is written
        if not self._busyReceiving:
            self._close_if_done()

    def readConnectionLost(self) -> None:
        """Answer what the client has sent: the client sends no more, but may still read."""
        self._has_sent_all = True
        if self.phase is Phase.CLOSING:
            self.transport.loseConnection()
        if self._waits_for_news:  # a client that waits for news closes its side only when it goes away
            self.abort()
        else:
            self._close_if_done()

    def writeConnectionLost(self) -> None:
        """Do nothing: `refuse` has closed this side, and goes on reading. To abort now would destroy its answer."""

    def _close_if_done(self) -> None:
        """Close the connection if the client sends no more and all its requests are answered."""
        if self._has_sent_all and self.phase in {Phase.IDLE, Phase.RECEIVING} and not (self.paused and self._buffer):
            self.loseConnection()

    def loseConnection(self) -> None:
        """Close the connection once the client has read what was written, at the latest at the deadline."""
        if self.phase is not Phase.CLOSING:
            self._enter(Phase.CLOSING, RESPONSE_TIME_MAX_S)
        super().loseConnection()

    def expire(self) -> None:
        """End the phase whose deadline has passed."""
        if self.phase is Phase.RECEIVING:
            self.site.traffic.requests_expired += 1
            self.refuse(408, f"a request must be complete within {REQUEST_TIME_MAX_S:g} seconds")
        elif self.phase is Phase.IDLE:
            self.loseConnection()
        else:
            self.abort()

    def abort(self) -> None:
        """Close the connection now, even in the middle of an answer."""
        self._enter(Phase.CLOSING, math.inf)
        self.transport.abortConnection()

    def answer_within(self, limit_s: float) -> None:
        """Give the current request `limit_s` seconds from now for its answer; `math.inf` if it ends itself."""
        if self.phase is Phase.HANDLING:
            self._waits_for_news = True
            self._enter(Phase.HANDLING, limit_s)

    def finish_up(self) -> None:
        """Close the connection, after the answer to the current request if there is one: the server stops."""
        if self.phase is Phase.IDLE:
            self.loseConnection()
        elif self.phase is Phase.HANDLING:
            self.persistent = False
            self.requests[0].responseHeaders.setRawHeaders(b"Connection", [b"close"])

    def checkPersistence(self, request: Request, version: bytes) -> bool:
        """Return True if another request may follow this one."""
        if self.site.stopping:
            request.responseHeaders.setRawHeaders(b"Connection", [b"close"])
            return False
        return bool(super().checkPersistence(request, version))

    def _enter(self, phase: Phase, limit_s: float) -> None:
        self.phase = phase
        self.deadline = self.site.reactor.seconds() + limit_s

    # Requests that wait ---------------------------------------------------------------------------------------------

    @property
    def _has_more(self) -> bool:
        """Whether bytes of a further request have come. Behind each body Twisted keeps the rest, even an empty one."""
        return bool(self._buffer) or any(self._dataBuffer)

    def wait_for_turn(self) -> None:
        """Keep the requests that have come for a later turn of the reactor, and read no more until then."""
        if not self._waits:
            self._waits = self.paused = True
            self._networkProducer.pauseProducing()
            self.site.turn.wait(self._take_turn)

    def _take_turn(self) -> None:
        self._waits = False
        if self.phase is not Phase.CLOSING and not self._waitingForTransport:
            self._networkProducer.resumeProducing()
            self._read_kept()

    def pauseProducing(self) -> None:
        """Keep the requests that have come. The client does not read, so their answers would fill memory."""
        super().pauseProducing()
        self.paused = True

    def resumeProducing(self) -> None:
        """Go on with the requests that have come: the client reads again."""
        self.paused = self._waits  # set first: a stream writes at once, which may pause this connection again
        super().resumeProducing()
        if not self.paused:
            self._read_kept()

    def _read_kept(self) -> None:
        """Handle the requests that were kept."""
        self.paused = False
        if self._buffer:
            self.dataReceived(b"")
        self._close_if_done()

    def lineReceived(self, line: bytes) -> None:
        """Read the request line, or a header."""
        if not self._receivedHeaderSize and line.endswith(_LATER_VERSIONS):
            line = line[:-1] + b"1"  # RFC 9110, 2.5: read it as the highest version that the server knows
        super().lineReceived(line)

    # Writing --------------------------------------------------------------------------------------------------------

    def writeHeaders(self, version: bytes, code: bytes, reason: bytes, headers: Headers) -> None:
        """Keep the head of an answer for `write`: most answers then need one packet, and one call of the system."""
        self._head = self._head_of(version, code, reason, headers)

    def _head_of(self, version: bytes, code: bytes, reason: bytes, headers: Headers) -> bytes:
        told = _usual_headers(int(self.site.wall_clock())) | dict(headers.getAllRawHeaders())
        lines = [b"%b: %b\r\n" % (name, value) for name, values in told.items() for value in values]
        return b"%b %b %b\r\n%b\r\n" % (version, code, reason, b"".join(lines))

    def write(self, data: bytes) -> None:
        """Write a part of an answer, with its head if that still waits."""
        data, self._head = self._head + data, b""
        if data:
            self.send(data)

    def writeSequence(self, iovec: Iterable[bytes]) -> None:
        """Write parts of an answer."""
        self.write(b"".join(iovec))

    def send(self, data: bytes) -> None:
        """Send a part of an answer."""
        if self._has_more:  # the transport puts the answers to many requests into one packet
            self.transport.write(data)
        else:
            send_now(self.transport, data)

    # Refusals -------------------------------------------------------------------------------------------------------

    def headerReceived(self, line: bytes) -> bool:
        """Read one header. Return False to end the request."""
        try:
            return bool(super().headerReceived(line))
        except ValueError:  # int() refuses a Content-Length of thousands of digits
            self.refuse(413, TOO_LARGE)
            return False

    def allHeadersReceived(self) -> None:
        """Go on with the body, or refuse the request for its headers."""
        problem = self._judge_headers()
        if problem is not None:
            self.refuse(*problem)
        else:
            super().allHeadersReceived()

    def _judge_headers(self) -> tuple[int, str] | None:
        """Return status and reason of a refusal; None if the headers are fine."""
        headers = self.requests[-1].requestHeaders
        hosts = headers.getRawHeaders(b"Host", [])
        if len(hosts) > 1 or (not hosts and self._version == b"HTTP/1.1"):
            return 400, "a request has exactly one Host header"
        absolute = _ABSOLUTE_TARGET.fullmatch(self._path)
        if absolute:  # RFC 9112, 3.2.2: the host of the target overrides the header
            hosts, rest = [absolute[1]], absolute[2]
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
        if self.length is not None and self.length > BODY_SIZE_MAX:
            return 413, TOO_LARGE
        return None

    def lineLengthExceeded(self, _line: bytes) -> None:
        """Refuse a request with too long a line."""
        if self.requests:
            self.refuse(431, f"a header has at most {HEADER_LINE_SIZE_MAX} bytes")
        else:
            self.refuse(414, f"a request line has at most {HEADER_LINE_SIZE_MAX} bytes")

    def _respondToBadRequestAndDisconnect(self) -> None:
        """Refuse a request that Twisted cannot read. Twisted offers no public method to override for this."""
        if self._receivedHeaderSize > HEADERS_SIZE_MAX or self._receivedHeaderCount > HEADERS_MAX:
            self.refuse(431, f"a request has at most {HEADERS_MAX} headers and {HEADERS_SIZE_MAX} bytes of them")
        else:
            self.refuse(400, "the request is malformed")

    def refuse(self, status: int, detail: str) -> None:
        """Answer a request before any route with this error, and close the connection."""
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
        own = Headers({name: [value] for name, value in headers.items()})
        head = self._head_of(b"HTTP/1.1", b"%d" % status, problem.title.encode(), own)
        self._enter(Phase.CLOSING, LINGER_TIME_MAX_S)
        self.clearLineBuffer()
        self.transport.write(head + (b"" if getattr(self, "_command", b"") == b"HEAD" else body))
        if ITCPTransport.providedBy(self.transport) and not self.isSecure():
            self.transport.loseWriteConnection()


@lru_cache(1)
def _usual_headers(second: int) -> dict[bytes, Sequence[bytes]]:
    """Return the headers of every answer in this second. What a cache may keep, its route says itself."""
    return {b"Server": [b"onevalue"], b"Date": [datetimeToString(second)], b"Cache-Control": [b"no-store"]}


def _is_utf8(path: bytes) -> bool:
    if b"%" not in path and path.isascii():
        return True
    try:
        unquote_to_bytes(path).decode()
    except UnicodeDecodeError:
        return False
    return True
