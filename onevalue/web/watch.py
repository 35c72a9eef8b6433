"""Watchers: the streams /v1/watch and /v1/live, and long polls (`?wait=30`).

Notifications fan out over several turns of the reactor, and each watcher receives the state that is current when its
turn comes. A watcher therefore never sees an older state after a newer one, and rapid changes may be coalesced.
"""

import secrets
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar
from urllib.parse import unquote

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.error import ConnectionAborted
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.host_counts import remote_host
from onevalue.common.scheduler import FanOut, cancel
from onevalue.health.programs import Programs
from onevalue.store.state import State, context_of, generation_of
from onevalue.store.store import Store
from onevalue.web.counters import Traffic
from onevalue.web.event_stream import EventStream, Topic, event, named_event, set_headers
from onevalue.web.requests import is_true
from onevalue.web.responses import ProblemError, state_text
from onevalue.web.server.request import LimitedRequest

WATCHERS_PERCENT_MAX = 80
"""The share of connections that may be watchers; further ones get 503. The rest is reserved for other requests."""

RETRY_AFTER_S = 5  # the Retry-After header for a rejected watcher
HEARTBEAT_INTERVAL_S = 15.0  # the interval between comments on each stream, because proxies close idle connections
PREAMBLE = b": each event is the state of the value\n"

T = TypeVar("T")


@dataclass(eq=False, slots=True)
class Waiter:
    """A long poll: a read that waits for a matching state or a timeout."""

    wanted: Callable[[], bool]
    ended: Deferred[None] = field(default_factory=Deferred)
    time_up: IDelayedCall | None = None

    def notify(self) -> None:
        if not self.ended.called and self.wanted():
            self.end()

    def beat(self) -> None:
        """Do nothing: a long poll has no heartbeat."""

    def end(self) -> None:
        self.ended.callback(None)


class NewestState:
    """The source of events for /v1/watch. If `is_local`, it sends this host's value instead of the whole document."""

    def __init__(self, store: Store, *, is_local: bool) -> None:
        self._store = store
        self._is_local = is_local
        self._made = b"", b""

    @property
    def state(self) -> State:
        return self._store.here if self._is_local else self._store.current

    @property
    def version(self) -> bytes:
        """A merge with a restored cluster can change `founded` alone, and clients may be waiting for that."""
        return f"{self.state.tag} {context_of(self._store.current).founded}".encode()

    def known_to(self, request: LimitedRequest) -> bytes | None:
        return self.version if request.getHeader(b"Last-Event-ID") == self.state.tag.encode() else None

    @property
    def event(self) -> bytes:
        """The state and this node's name as JSON, encoded once for all streams."""
        if self._made[0] != (version := self.version):
            founded = context_of(self._store.current).founded
            more = {"node": self._store.host, **({"founded": founded} if founded else {})}
            self._made = version, event(self.state.tag, state_text(self.state, more))
        return self._made[1]


class FileStream(EventStream):
    """A stream that announces a state only after the exported files contain it. It also acts as its own Topic.

    Args:
        written: returns a Deferred that fires when the files are up to date.

    Attributes:
        version: that of the newest exported state; initially that of the client's.
    """

    _log = Logger()

    def __init__(
        self, request: LimitedRequest, preamble: bytes, newest: NewestState, written: Callable[[], Deferred[Any]]
    ) -> None:
        self.version = newest.known_to(request)
        self.event = b""
        self._newest = newest
        self._written = written
        self._waits = False
        super().__init__(request, preamble, [self], [self.version])

    def notify(self) -> None:
        """Send the newest state once the files contain it."""
        if not self._waits:
            self._waits = True
            Deferred.fromCoroutine(self._notify_when_written()).addErrback(self._log_bug)

    async def _notify_when_written(self) -> None:
        version = None
        try:
            while version != self._newest.version and not self.ended.called:
                version, data = self._newest.version, self._newest.event
                await self._written()
                self.version, self.event = version, data
                super().notify()
        finally:
            self._waits = False

    def _log_bug(self, failure: Failure) -> None:
        self._log.failure("unexpected error in a /v1/watch?files=true stream", failure)


class Watchers:
    """All streams and long polls, behind one observer of the store. No timer runs while there are no watchers.

    Args:
        written: returns a Deferred that fires when the exported files are up to date.
        is_outdated: returns whether the node's value may be older than what programs already have.
        catch_up: in a strict cluster, waits until this node has the newest write, or raises NotReadyError.
    """

    def __init__(
        self,
        reactor: IReactorTime,
        store: Store,
        programs: Programs,
        traffic: Traffic,
        written: Callable[[], Deferred[Any]],
        is_outdated: Callable[[], bool],
        catch_up: Callable[[], Awaitable[object]] | None = None,
    ) -> None:
        self._reactor = reactor
        self._store, self._programs = store, programs
        self._traffic = traffic
        self._written = written
        self._is_outdated, self._catch_up = is_outdated, catch_up
        self._whole, self._local = NewestState(store, is_local=False), NewestState(store, is_local=True)
        self._watchers: dict[EventStream | Waiter, LimitedRequest] = {}
        self._notifications: FanOut[EventStream | Waiter] = FanOut(
            reactor, lambda: self._watchers, lambda each: each.notify()
        )
        self._heartbeats: FanOut[EventStream | Waiter] = FanOut(
            reactor, lambda: self._watchers, lambda each: each.beat()
        )
        self._heartbeat_loop = LoopingCall(self._heartbeats.notify)
        self._heartbeat_loop.clock = reactor
        store.observe(lambda _: self.notify())
        store.observe_explanations(lambda _: self.notify())

    def watch(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        """Stream the current state, unless Last-Event-ID shows that the client has it, and then each change."""
        newest = self._local if is_true(request.args, "local") else self._whole
        if newest is self._local and self._is_outdated():
            return _refused(request, ProblemError(503, "this node does not have its cluster's value yet; retry"), 1)

        def begin(_: object = None) -> bytes | Deferred[bytes]:
            preamble = PREAMBLE + (named_event("rebuilt", b"{}") if self._lacks_held(request) else b"")
            if (name := request.getHeader(b"OneValue-Program")) is not None:
                preamble += named_event("receipts", (stream_id := secrets.token_hex(8)).encode())
            if is_true(request.args, "files"):
                ended = self._stream(request, lambda: FileStream(request, preamble, newest, self._written))
            else:
                ended = self.stream(request, preamble, [newest], [newest.known_to(request)])
            if name is not None and isinstance(ended, Deferred):
                self._programs.connect(stream_id, unquote(name), remote_host(request.getClientAddress()) or "")
                request.notifyFinish().addBoth(self._disconnected, stream_id)
            return ended

        if self._catch_up is not None and self._lacks_held(request):
            return maybeDeferred(self._catch_up).addCallback(begin)
        return begin()

    def _lacks_held(self, request: LimitedRequest) -> bool:
        """Return whether a strict cluster's node has nothing after the client's state, nor that state itself.

        After a linearizable read, this proves that the cluster was rebuilt.
        """
        held, current = self._catch_up and request.getHeader("OneValue-Held"), self._store.current
        return isinstance(held, str) and held != current.tag and generation_of(held) >= current.generation

    def _disconnected(self, why: Failure | None, stream_id: str) -> None:
        self._programs.disconnect(stream_id, is_dropped=bool(why and why.check(ConnectionAborted)))

    def stream(
        self, request: LimitedRequest, preamble: bytes, topics: Sequence[Topic], known: Sequence[object]
    ) -> bytes | Deferred[bytes]:
        """Respond with an `EventStream`, or only its headers for HEAD. The Deferred fires when the stream ends.

        Raises:
            ProblemError: 503 if there are too many watchers or the node is stopping. An EventSource gets an empty
                stream instead.
        """
        return self._stream(request, lambda: EventStream(request, preamble, topics, known))

    def _stream(self, request: LimitedRequest, begin: Callable[[], EventStream]) -> bytes | Deferred[bytes]:
        if request.method == b"HEAD":
            set_headers(request)
            return b""
        try:
            self._require_capacity(request)
        except ProblemError as problem:
            return _refused(request, problem, RETRY_AFTER_S)
        stream = begin()
        if not self._heartbeat_loop.running:
            self._heartbeat_loop.start(HEARTBEAT_INTERVAL_S, now=False)
        ended = self._add(request, stream, stream.ended)
        stream.notify()
        return ended

    def wait(self, request: LimitedRequest, wanted: Callable[[State], bool], wait_s: float) -> Deferred[None]:
        """Return a Deferred that fires when the current state matches, on timeout, or when the node stops.

        Args:
            wanted: returns whether a state matches; must not raise.

        Raises:
            ProblemError: 503 if there are too many watchers or the node is stopping.
        """
        self._require_capacity(request)
        waiter = Waiter(lambda: wanted(self._store.current))
        waiter.time_up = self._reactor.callLater(wait_s, waiter.end)
        return self._add(request, waiter, waiter.ended)

    def notify(self) -> None:
        if self._watchers:
            self._notifications.notify()

    def end_all(self, but: Callable[[LimitedRequest], bool] = lambda _: False) -> None:
        """End all streams and long polls, except those whose request satisfies `but`."""
        for watcher, request in list(self._watchers.items()):
            if not but(request):
                watcher.end()

    def _require_capacity(self, request: LimitedRequest) -> None:
        if request.channel.site.stopping:
            raise ProblemError(503, "this node is stopping; try another node")
        if self._traffic.watchers >= self._traffic.watchers_max:
            self._traffic.watchers_refused += 1
            detail = f"too many watchers (limit {self._traffic.watchers_max}); try another node, or retry later"
            raise ProblemError(503, detail, {"Retry-After": str(RETRY_AFTER_S)})

    def _add(self, request: LimitedRequest, watcher: EventStream | Waiter, ended: Deferred[T]) -> Deferred[T]:
        """Count the watcher as open until its `ended` Deferred fires, which includes a client disconnect."""
        self._watchers[watcher] = request
        self._traffic.watchers += 1

        def leave(result: T) -> T:
            del self._watchers[watcher]
            self._traffic.watchers -= 1
            if isinstance(watcher, Waiter):
                cancel(watcher.time_up)
            if not self._watchers:
                self._notifications.stop()
                self._heartbeats.stop()
                if self._heartbeat_loop.running:
                    self._heartbeat_loop.stop()
            return result

        return ended.addBoth(leave)


def _refused(request: LimitedRequest, problem: ProblemError, retry_s: int) -> bytes:
    """Raise `problem`, or return an empty stream to a browser's EventSource, which reconnects only after status 200.

    OneValue's own clients send the same `Accept` header, but can read the reason in a 503.
    """
    if (
        b"text/event-stream" not in (request.getHeader(b"Accept") or b"")
        or request.getHeader(b"User-Agent") == b"onevalue"
    ):
        raise problem
    set_headers(request)
    return b": %b\nretry: %d\n\n" % (problem.detail.encode(), 1000 * retry_s)
