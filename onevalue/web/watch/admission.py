"""Decide whether the node has room for another watcher: a stream or a long poll. Standby streams make way first."""

from collections.abc import Callable

from twisted.internet.defer import Deferred

from onevalue.common.net.connections_per_host import ConnectionsPerHost, remote_host
from onevalue.common.protocol.fitness import STANDBY_HEADER
from onevalue.programs.registry import Programs
from onevalue.web.counters import Traffic
from onevalue.web.requests import header
from onevalue.web.responses import ProblemError
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch.event_stream import EventStream
from onevalue.web.watch.program_streams import PROGRAM_HEADER

WATCHERS_PERCENT_MAX = 80
"""The share of connections that may be watchers; further ones get 503. The rest is reserved for other requests."""

ADDRESS_RESERVE_PERCENT = 10
"""The share of connections that remains for an address whose watchers have taken all of theirs.

Further connections are closed.

Behind a proxy, people and health checks have the same address as programs.
"""

VISITORS_PERCENT_MAX = 20
"""The share of connections that may be streams of a site's visitors (OFREP). Further visitors poll."""

RETRY_AFTER_S = 5  # the Retry-After header for a rejected watcher


class Admission:
    """Counts the open watchers.

    Args:
        shed: ends a standby stream, and calls `remove` for it at once.

    Attributes:
        standbys: the open watchers that may be shed, the oldest first.
    """

    def __init__(self, traffic: Traffic, programs: Programs, shed: Callable[[EventStream], None]) -> None:
        self.standbys: dict[EventStream, None] = {}
        self._traffic = traffic
        self._programs = programs
        self._shed = shed
        self._hosts = ConnectionsPerHost()
        self._hosts_of: dict[object, str | None] = {}
        self._visitor_count = 0
        self._visitors_max = max(1, traffic.connections_max * VISITORS_PERCENT_MAX // 100)

    @property
    def is_busy_for_visitors(self) -> bool:
        return self._traffic.connections > self._visitors_max

    def add(self, watcher: object, request: LimitedRequest) -> None:
        self._traffic.watchers += 1
        self._hosts_of[watcher] = self._hosts.add(request.channel.getPeer())

    def remove(self, watcher: object) -> None:
        self._traffic.watchers -= 1
        self._hosts.remove(self._hosts_of.pop(watcher))
        if isinstance(watcher, EventStream):
            self.standbys.pop(watcher, None)

    def add_visitor(self, ended: Deferred[bytes]) -> None:
        """Count a stream against the visitors' share too, until it has ended."""
        self._visitor_count += 1
        ended.addBoth(self._remove_visitor)

    def _remove_visitor[T](self, result: T) -> T:
        self._visitor_count -= 1
        return result

    def require_room_for_visitor(self, request: LimitedRequest) -> None:
        if self._visitor_count >= self._visitors_max or self._exceeded_limit(request):
            raise _turn_away(request, "this node has no room for another browser's stream; poll instead")

    def require_room(self, request: LimitedRequest, *, may_use_reserve: bool = False) -> None:
        """Raise ProblemError (503) if there are too many watchers, or the node is stopping."""
        if request.channel.site.stopping:
            raise ProblemError(503, "this node is stopping; try another node")
        limit = self._exceeded_limit(request, may_use_reserve=may_use_reserve)
        if limit and is_standby(request):
            raise _turn_away(request, f"no room for a standby stream ({limit})")
        while limit and (standby := self._standby_in_the_way(request)):
            self._shed(standby)
            limit = self._exceeded_limit(request, may_use_reserve=may_use_reserve)
        if limit:
            self._traffic.watchers_refused += 1
            if request.getHeader(PROGRAM_HEADER) is not None:
                self._programs.note_refusal()
            raise _turn_away(request, f"too many watchers ({limit}); try another node, or retry later")

    def _standby_in_the_way(self, request: LimitedRequest) -> EventStream | None:
        """Return a standby stream whose end would make room for the request."""
        peer = request.channel.getPeer()
        is_address_full = not self._hosts.admit(peer, self._traffic.connections_max)
        address = remote_host(peer)
        for stream in self.standbys:
            if self._hosts_of[stream] == address or not is_address_full:
                return stream
        return None

    def _exceeded_limit(self, request: LimitedRequest, *, may_use_reserve: bool = False) -> str | None:
        """Describe the limit that one more watcher would exceed, if any."""
        traffic = self._traffic
        if traffic.watchers >= traffic.watchers_max:
            return f"limit {traffic.watchers_max}"
        if may_use_reserve or self._hosts.admit(request.channel.getPeer(), traffic.connections_max):
            return None
        return f"limit {self._hosts.share_of(traffic.connections_max)} for one address"


def is_standby(request: LimitedRequest) -> bool:
    """A stream that names its program is counted, so it is no standby."""
    return bool(header(request, STANDBY_HEADER)) and request.getHeader(PROGRAM_HEADER) is None


def _turn_away(request: LimitedRequest, detail: str) -> ProblemError:
    """Return the error for a watcher without room, and close its connection afterwards, which would use the reserve."""
    request.channel.close_when_flushed()
    return ProblemError(503, detail, {"Retry-After": str(RETRY_AFTER_S)})
