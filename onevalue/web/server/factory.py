"""The HTTP server: it bounds the number of connections, checks their deadlines, and closes them when the node stops.

One delayed call a second checks the deadlines of all connections, instead of a timer for each. There is no access log:
it would grow without bound.
"""

from collections.abc import Callable, Mapping

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IDelayedCall, IReactorTime
from twisted.web.resource import IResource
from twisted.web.server import Request, Site

from onevalue.common.host_counts import HostCounts
from onevalue.common.scheduler import RequestTime, Turns
from onevalue.web.counters import Served, Traffic
from onevalue.web.responses import ErrorLog
from onevalue.web.server.connection import LimitedChannel
from onevalue.web.server.request import LimitedRequest
from onevalue.web.server.response_cache import AnswerCache, CachingChannel

CONNECTIONS_MAX = 10_000
"""Open connections if the system lets this process open enough files; more are closed at once."""

CALLERS_MAX = 256
"""Connections that other nodes may have open for their calls; more are closed at once."""

CALLERS_SHARE = 8
"""Where few files may be open, the calls of other nodes have one of so many connections."""

FILES_RESERVED = 224
"""Files for all but these connections: gossip, calls to other nodes, journal, log."""

SWEEP_INTERVAL_S = 1.0
"""Seconds between two checks of the deadlines."""


class LimitedSite(Site):
    """Answers HTTP on any number of ports, within the limits of this package.

    Args:
        resource: answers the requests.
        reactor: clock and delayed calls.
        wall_clock: seconds since 1970, for the Date of answers.
        traffic: counters of connections and requests.
        served: counters of answers.
        error_log: takes errors that the resource did not answer itself.
        answer_cache: answers that may be given again.
        end_waiting: see `Watchers.end_all`; called when the server stops.
        headers_for_sites: returns the headers that let a page of this `Origin` read an answer.

    Attributes:
        stopping: if True, the server accepts no connection, and closes each one after its current request.
        turn: shares the reactor's time among the connections.
        large_requests: leaves half of the time for small requests and all else.
        bodies_size: bytes of the bodies of all unanswered requests, at most `limited_request.BODIES_SIZE_MAX`.
    """

    noisy = False  # True would log the name of this class at start and stop
    protocol: type[LimitedChannel] = CachingChannel  # type: ignore[assignment]  # Twisted's own adds HTTP/2
    reactor: IReactorTime
    resource: IResource

    def __init__(
        self,
        resource: IResource,
        reactor: IReactorTime,
        *,
        wall_clock: Callable[[], float],
        traffic: Traffic,
        served: Served,
        error_log: ErrorLog,
        answer_cache: AnswerCache,
        end_waiting: Callable[..., None],
        headers_for_sites: Callable[[bytes | None], Mapping[bytes, bytes]],
    ) -> None:
        super().__init__(resource, requestFactory=LimitedRequest, timeout=None, reactor=reactor)
        self.wall_clock = wall_clock
        self.traffic = traffic
        self.served = served
        self.error_log = error_log
        self.answer_cache = answer_cache
        self.stopping = False
        self.turn = RequestTime(reactor)
        self.large_requests = Turns(reactor)
        self.bodies_size = 0
        self.end_waiting = end_waiting
        self.headers_for_sites = headers_for_sites
        self._channels: dict[LimitedChannel, str | None] = {}  # with what `_hosts` counts
        self._hosts = HostCounts()
        self._sweep_call: IDelayedCall | None = None
        self._stops: list[Deferred[None]] = []

    # Connections ----------------------------------------------------------------------------------------------------

    def buildProtocol(self, addr: IAddress | None) -> LimitedChannel | None:  # type: ignore[override]  # see `protocol`
        """Return the channel of a new connection. Return None, so that Twisted closes it, if there are too many."""
        limit = self.traffic.connections_max
        if len(self._channels) >= limit or not self._hosts.admit(addr, limit) or self.stopping:
            self.traffic.connections_refused += 1
            return None
        channel: LimitedChannel = super().buildProtocol(addr)
        return channel

    def channel_opened(self, channel: LimitedChannel) -> None:
        """Count the connection, and check its deadline from now on."""
        self._channels[channel] = self._hosts.add(channel.getPeer())
        self.traffic.connections = len(self._channels)
        if self._sweep_call is None:
            self._sweep_call = self.reactor.callLater(SWEEP_INTERVAL_S, self._sweep)

    def channel_closed(self, channel: LimitedChannel) -> None:
        """Forget the connection. The last one that closes completes `stop`."""
        self._hosts.remove(self._channels.pop(channel, None))
        self.traffic.connections = len(self._channels)
        if not self._channels:
            self.turn.stop()
            if self._sweep_call is not None:
                self._sweep_call.cancel()
                self._sweep_call = None
            stops, self._stops = self._stops, []
            for done in stops:
                done.callback(None)

    def _sweep(self) -> None:
        self._sweep_call = self.reactor.callLater(SWEEP_INTERVAL_S, self._sweep)
        now = self.reactor.seconds()
        for channel in list(self._channels):
            if now >= channel.deadline:
                channel.expire()

    # Stopping -------------------------------------------------------------------------------------------------------

    def stop(self, grace_s: float) -> Deferred[None]:
        """Close all connections: idle ones now, the others after their request, at the latest after `grace_s` seconds.

        Streams, and reads that wait, end now. The Deferred fires when no connection is left.
        """
        self.stopping = True
        self.answer_cache.clear()  # while stopping, answers say Connection: close, and are not cached
        done: Deferred[None] = Deferred()
        if not self._channels:
            done.callback(None)
            return done
        self._stops.append(done)
        abort = self.reactor.callLater(grace_s, self._abort_all)
        done.addCallback(lambda _: abort.cancel() if abort.active() else None)
        for channel in list(self._channels):
            channel.finish_up()
        self.end_waiting()
        return done

    def _abort_all(self) -> None:
        for channel in list(self._channels):
            channel.abort()

    # Parts of Twisted's Site that are switched off ------------------------------------------------------------------

    def startFactory(self) -> None:
        """Open no access log."""

    def stopFactory(self) -> None:
        """Close no access log."""

    def log(self, request: Request) -> None:  # type: ignore[override]  # Twisted names the base class
        """Write no access log."""

    def acceptableProtocols(self) -> list[bytes]:
        """Offer only HTTP/1.1 over TLS: the limits are made for it."""
        return [b"http/1.1"]


def connections_admitted(files_max: int) -> int:
    """Return how many connections of programs to allow in a process that can open `files_max` files; at least 1."""
    left = files_max - FILES_RESERVED
    return max(1, min(CONNECTIONS_MAX, left - min(CALLERS_MAX, left // CALLERS_SHARE)))


def callers_admitted(connections_max: int) -> int:
    """Return how many connections of other nodes to allow beside these of programs; at least 1."""
    return max(1, min(CALLERS_MAX, connections_max // (CALLERS_SHARE - 1)))
