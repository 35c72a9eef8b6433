"""Answer repeated reads from a table, without parser and routes.

Example: 100 clients send `GET /get` with the same headers. A route answers the first one, and the cache answers the
others with the same bytes, until the value changes or the clock shows the next second, which is in the Date header.

`CachingChannel` is the connection that looks requests up. It does so only where a read can begin: on plain TCP, when
all requests before are answered. It compares whole requests byte by byte, so there is no second parser that could
understand a request differently. All other requests take the usual way through `LimitedChannel`.

A handler calls `mark_cacheable` if its answer may be given again. `service.make_site` clears the cache when something
changes that such answers show.
"""

from collections.abc import Callable

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.web.iweb import IRequest
from twisted.web.server import Request

from onevalue.common.membership import IMembership
from onevalue.common.scheduler import CACHED_TIME_S, HALF_TURN_S
from onevalue.common.sending import send_now
from onevalue.web.server.connection import IDLE_TIME_MAX_S, LimitedChannel, Phase
from onevalue.web.server.request import LimitedRequest

ENTRIES_MAX = 64
"""Cached answers; a further one replaces the oldest."""

ENTRY_SIZE_MAX = 4096
"""Bytes of a request and its answer together; larger ones are not cached."""


class AnswerCache:
    """Answers by the bytes of the request and the address that it came to. All connections of a server share one cache.

    Args:
        wall_clock: seconds since 1970, from which the Date of an answer is made too.
    """

    def __init__(self, wall_clock: Callable[[], float]) -> None:
        self._wall_clock = wall_clock
        self._second = 0
        self._answers: dict[tuple[str, bytes], bytes] = {}

    def __len__(self) -> int:
        return len(self._answers)

    def lookup(self, host: str, request: bytes) -> bytes | None:
        """Return the answer to exactly these bytes, sent to the address `host` of this node; None if there is none."""
        second = int(self._wall_clock())
        if second != self._second:
            self._second = second
            self._answers.clear()
        return self._answers.get((host, request))

    def add(self, host: str, request: bytes, answer: bytes) -> None:
        """Keep an answer until the clock shows the next second, unless request and answer are too large."""
        if len(request) + len(answer) > ENTRY_SIZE_MAX:
            return
        if len(self._answers) >= ENTRIES_MAX:
            del self._answers[next(iter(self._answers))]
        self._answers[host, request] = answer

    def clear(self) -> None:
        """Forget all answers: something has changed that they show."""
        self._answers.clear()


def mark_cacheable(request: IRequest) -> None:
    """Allow the cache to keep the answer to this request, if its status is 200. Call this before you answer.

    The handler must answer at once. The answer may depend only on the bytes of the request, the address that it came
    to, and what clears the cache. Requests with parameters are never cached: they ask to wait, or for a recent contact.
    """
    if not request.args:
        request.cacheable = True  # type: ignore[attr-defined]  # LimitedRequest has it


class ShownContact:
    """How long ago any other member was heard, as answers show it.

    The true number grows all the time, so no answer with it could be cached. This one is a sample that stays the same
    until the second of the wall clock ends or the members change.

    Args:
        membership: has the true number.
        wall_clock: seconds since 1970.
        renewed: called when the sample changes.
    """

    def __init__(self, membership: IMembership, wall_clock: Callable[[], float], renewed: Callable[[], None]) -> None:
        self._membership = membership
        self._wall_clock = wall_clock
        self._renewed = renewed
        self._second: int | None = None
        self._sample_s: float | None = None
        membership.observe_members(self._forget)

    def last_contact_s(self) -> float | None:
        """Return the sample, at most a second old; None if there is no other member."""
        second = int(self._wall_clock())
        if second != self._second:
            self._second, self._sample_s = second, self._membership.last_contact_s()
            self._renewed()
        return self._sample_s

    def _forget(self) -> None:
        """Take a new sample next time. The first other member may have come, and then None would be wrong."""
        self._second = None
        self._renewed()


_READS = (b"G", b"H")
"""What GET and HEAD begin with. The other requests take the usual way at once, as their answers are never cached."""

_BLANK_LINE = b"\r\n\r\n"
_IDLE = Phase.IDLE  # Python finds a global name faster than an attribute of an enum


class CachingChannel(LimitedChannel):
    """A connection that answers requests from the cache where it can.

    It cuts what it reads after each blank line, and looks up each piece. A request with a body, or one that is not in
    the cache, goes to `LimitedChannel`. The answer is added to the cache if the request came in one piece and was
    answered at once.
    """

    _host: str | None = None  # the address that the client has connected to; None: this connection does not cache
    _between = False  # all requests so far are answered, and no byte of the next one has come
    _whole: bytes | None = None  # the current request, if it came in one piece
    _written: list[bytes]  # the answer to `_whole` so far

    # Reading --------------------------------------------------------------------------------------------------------

    def connectionMade(self) -> None:
        """Note whether this connection can use the cache."""
        super().connectionMade()
        address = self.getHost()
        if isinstance(address, IPv4Address | IPv6Address) and not self.isSecure():
            self._host = address.host
            self._between = True

    def dataReceived(self, data: bytes) -> None:
        """Read bytes: one or more requests, or a part of one."""
        # Without new bytes, go on with those that had to wait.
        if self._host is not None and self._between and self.phase is _IDLE and (not data or data.startswith(_READS)):
            self._begin(self._host, data)
        elif self._host is not None and self.phase is Phase.RECEIVING:
            self._go_on(data)
        else:
            self._receive(data)

    def _begin(self, host: str, data: bytes) -> None:
        """Read the beginning of a new read. Bytes that had to wait come first."""
        turn = self.site.turn
        if turn.spent_s >= HALF_TURN_S:
            turn.mark_next()
            if turn.over:
                self.wait_for_turn()
        if self._buffer or self.paused:
            data, self._buffer = self._buffer + data, b""
        answer = None if self.paused else self.site.answer_cache.lookup(host, data)
        if answer is None:
            self._receive_cut(host, data)
        else:
            self._count_cached()
            send_now(self.transport, answer)

    def _go_on(self, data: bytes) -> None:
        """Read more of a request that has begun. If it has no body, another request may follow its blank line."""
        end = data.find(_BLANK_LINE) + len(_BLANK_LINE)
        rest = data[end:]
        if end < len(_BLANK_LINE) or not rest:
            self._receive(data)
            return
        self._receive(data[:end])
        if self._between:
            self.dataReceived(rest)
        else:
            self._receive(rest)

    def _receive_cut(self, host: str, data: bytes) -> None:
        """Answer one read after the other, while each is answered at once, the client reads, and time is left."""
        turn, start, end = self.site.turn, 0, data.find(_BLANK_LINE)
        while (
            (end >= 0 and data.startswith(_READS, start))
            and (self._between and self.phase is _IDLE)
            and not (self.paused or turn.over)
        ):
            piece = data[start : end + len(_BLANK_LINE)]
            start += len(piece)
            end = data.find(_BLANK_LINE, start)
            answer = self.site.answer_cache.lookup(host, piece)
            if answer is None:
                self._whole, self._written = piece, []
                self._receive(piece)
                self._whole = None
            else:
                self._count_cached()
                self.transport.write(answer)  # not `send_now`: the transport puts many answers into one packet
        rest = data[start:]
        if rest and self._between and turn.over:
            self.wait_for_turn()
        if self._between and self.paused:
            self._buffer = rest
        elif rest:
            self._receive(rest)

    def _receive(self, data: bytes) -> None:
        """Read bytes the usual way."""
        self._between = False
        super().dataReceived(data)

    def requestDone(self, request: Request) -> None:
        """Add the answer to the cache if it may be given again."""
        self._between = self._host is not None and not self._has_more
        if self._host is not None and self._whole is not None and self._between and self._may_cache(request):
            self.site.answer_cache.add(self._host, self._whole, b"".join(self._written))
        self._whole = None
        super().requestDone(request)  # last, since this begins the next request if it has come

    def _may_cache(self, request: Request) -> bool:
        return (
            isinstance(request, LimitedRequest)
            and request.cacheable
            and request.code == 200
            and bool(self.persistent)
            and not request.requestHeaders.hasHeader(b"Expect")  # its 100 Continue does not pass `write`
        )

    # Writing --------------------------------------------------------------------------------------------------------

    def _count_cached(self) -> None:
        """Count an answer from the cache, and start the idle time anew."""
        self.site.traffic.requests_remembered += 1
        self.site.turn.spent_s += CACHED_TIME_S
        self._enter(_IDLE, IDLE_TIME_MAX_S)

    def send(self, data: bytes) -> None:
        """Send and record a part of an answer."""
        if self._whole is not None:
            self._written.append(data)
        super().send(data)
