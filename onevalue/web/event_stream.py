"""Answers that are streams of server-sent events (WHATWG HTML, 9.2).

A slow client costs little memory: at most one event waits in this process, and 32 KiB in the system's buffer. While a
client does not read, nothing more is written. Then the client gets only the latest event.
"""

import math
import socket
from collections.abc import Sequence
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer
from zope.interface import implementer

from onevalue.web.server.request import LimitedRequest

RETRY_MS = 2000
"""Milliseconds after which a client that has lost its stream connects again."""

UNSENT_SIZE_MAX = 512
"""Unsent bytes above which the transport pauses a stream, until all of them are sent. Twisted's default is 64 KiB.

TLS connections keep that default.
"""

SEND_BUFFER_SIZE = 32768
"""Approximate bytes of a stream in the system's buffer. The default would let megabytes of old states pile up."""

BEHIND_TIME_MAX_S = 30.0
"""Seconds after which a client that does not read is disconnected."""

UNACKNOWLEDGED_TIME_MAX_S = 60.0
"""Seconds without an acknowledgement from the client's host, after which the system ends the connection.

Heartbeats make sure that there is something to acknowledge.
"""

HEARTBEAT = b":\n\n"


def event(tag: str, data: bytes) -> bytes:
    """Return an event with the id `tag`; `data` must have no line breaks."""
    return b"id: %b\ndata: %b\n\n" % (tag.encode(), data)


def named_event(kind: str, data: bytes) -> bytes:
    """Return an event of this kind; `data` must have no line breaks."""
    return b"event: %b\ndata: %b\n\n" % (kind.encode(), data)


class Topic(Protocol):
    """What streams tell of."""

    @property
    def version(self) -> object:
        """Another one for each event."""

    @property
    def event(self) -> bytes:
        """The newest event."""


@implementer(IPushProducer)
class EventStream:
    """A stream to one client, who gets the newest event of each topic.

    Args:
        request: the request to answer.
        preamble: a comment line that tells people what the events are.
        topics: what the stream tells of, in this order.
        known: for each topic, the version that the client has.

    Attributes:
        ended: fires after `end`; Klein then finishes the answer. Klein cancels it when the client is gone.
    """

    __slots__ = ("_full", "_known", "_request", "_topics", "ended")

    def __init__(
        self, request: LimitedRequest, preamble: bytes, topics: Sequence[Topic], known: Sequence[object]
    ) -> None:
        self._request = request
        self._topics = topics
        self._known = list(known)
        self._full = False  # the client is behind: nothing is written until all is sent
        self.ended: Deferred[bytes] = Deferred()
        set_headers(request)
        _narrow(request.transport)
        request.channel.answer_within(math.inf)
        request.registerProducer(self, True)
        self._send(preamble + b"retry: %d\n\n" % RETRY_MS)

    def tell(self) -> None:
        """Send the newest event of each topic that the client lacks, while the client reads."""
        if self._full or self.ended.called:
            return
        news = []
        for index, topic in enumerate(self._topics):
            if self._known[index] != (version := topic.version):
                self._known[index] = version
                news.append(topic.event)
        if news:
            self._send(b"".join(news))

    def beat(self) -> None:
        """Send a comment, so that proxies and the client see that the stream is alive."""
        if not self._full and not self.ended.called:
            self._send(HEARTBEAT)

    def _send(self, data: bytes) -> None:
        self._request.write(data)

    def end(self) -> None:
        """End the stream. Disconnect the client if it is behind."""
        self._request.unregisterProducer()
        if self._full:
            self._request.channel.abort()
        else:
            self.ended.callback(b"")

    def pauseProducing(self) -> None:
        """Stop writing. Give the client BEHIND_TIME_MAX_S to catch up."""
        self._full = True
        self._request.channel.answer_within(BEHIND_TIME_MAX_S)

    def resumeProducing(self) -> None:
        """Go on writing: the client has caught up."""
        self._full = False
        self._request.channel.answer_within(math.inf)
        self.tell()

    def stopProducing(self) -> None:
        """Do nothing: Klein cancels `ended` when the connection is gone."""


def set_headers(request: LimitedRequest) -> None:
    """Set the headers of a stream, which proxies must not hold back."""
    headers = request.responseHeaders
    headers.setRawHeaders(b"Content-Type", [b"text/event-stream"])
    headers.setRawHeaders(b"X-Accel-Buffering", [b"no"])


def _narrow(transport: Any) -> None:
    """Shrink the buffers of a connection, and have the system notice when the client's host is gone."""
    transport.bufferSize = UNSENT_SIZE_MAX  # also bounds a single read, but this client sends nothing more
    handle = getattr(transport, "socket", None)  # not getHandle(), which may be a TLS object
    if isinstance(handle, socket.socket):
        handle.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_SIZE)
        if handle.family != socket.AF_UNIX and hasattr(socket, "TCP_USER_TIMEOUT"):
            handle.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(1000 * UNACKNOWLEDGED_TIME_MAX_S))
