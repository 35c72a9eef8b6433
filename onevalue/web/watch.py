"""All who wait for news of this node: the streams /v1/watch and /v1/live, and reads that wait (`?wait=30`).

News go to some of the watchers in each turn of the reactor. Each watcher gets what is current at that moment. So no
watcher gets an older state after a newer one, and several quick changes may arrive as one.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

from klein import Klein
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.scheduler import FanOut, cancel
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.counters import Traffic
from onevalue.web.event_stream import EventStream, Topic, event, set_headers
from onevalue.web.requests import is_true
from onevalue.web.responses import ProblemError, state_text
from onevalue.web.server.request import LimitedRequest

WATCHERS_PERCENT_MAX = 80
"""Percent of the connections that may watch or wait; more get 503. The rest stay free for other requests."""

RETRY_AFTER_S = 5
"""Seconds after which a refused client may try again (the header Retry-After)."""

HEARTBEAT_INTERVAL_S = 15.0
"""Seconds between comments on each stream. Proxies close connections that are silent for long."""

PREAMBLE = b": each event is the state of the value\n"

T = TypeVar("T")


@dataclass(eq=False, slots=True)
class Waiter:
    """A read that waits until the current state is wanted, or time is up.

    Attributes:
        wanted: returns whether the client wants the current state.
        ended: fires when the read goes on.
        time_up: the delayed call that ends the wait.
    """

    wanted: Callable[[], bool]
    ended: Deferred[None] = field(default_factory=Deferred)
    time_up: IDelayedCall | None = None

    def tell(self) -> None:
        """End the wait if the client wants the current state."""
        if not self.ended.called and self.wanted():
            self.end()

    def beat(self) -> None:
        """Do nothing: the client expects one answer."""

    def end(self) -> None:
        """End the wait."""
        self.ended.callback(None)


class NewestState:
    """The topic of /v1/watch."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._made = b"", b""

    @property
    def version(self) -> bytes:
        """The tag of the state."""
        return self._store.current.tag.encode()

    @property
    def event(self) -> bytes:
        """The state and the name of this node as JSON, made once for all streams."""
        if self._made[0] != (version := self.version):
            self._made = version, event(version.decode(), state_text(self._store.current, {"node": self._store.host}))
        return self._made[1]


class FileStream(EventStream):
    """The stream of a program that reads the value file or the value folder: it hears of a state when they show it.

    It is its own topic.

    Args:
        request: the request to answer.
        store: the value.
        written: see Context.

    Attributes:
        version: the tag of the newest state that the program may hear of; at first the tag that it knows.
        event: the event with that state.
    """

    _log = Logger()

    def __init__(self, request: LimitedRequest, store: Store, written: Callable[[], Deferred[Any]]) -> None:
        self.version: bytes | None = request.getHeader(b"Last-Event-ID")
        self.event = b""
        self._store = store
        self._written = written
        self._waits = False
        super().__init__(request, PREAMBLE, [self], [self.version])

    def tell(self) -> None:
        """Tell of the newest state when the files show it."""
        if not self._waits:
            self._waits = True
            Deferred.fromCoroutine(self._tell_when_written()).addErrback(self._log_bug)

    async def _tell_when_written(self) -> None:
        state = None
        try:
            while state is not self._store.current and not self.ended.called:
                state = self._store.current
                await self._written()
                self.version = state.tag.encode()
                self.event = event(state.tag, state_text(state, {"node": self._store.host}))
                super().tell()
        finally:
            self._waits = False

    def _log_bug(self, failure: Failure) -> None:
        self._log.failure("A fault in the stream of a program that reads files", failure)


class Watchers:
    """All streams and waiting reads, with one observer of the store. There are no timers while there are no watchers.

    Args:
        reactor: delayed calls.
        store: the value.
        traffic: counts the watchers, and bounds their number.
        written: see Context.
    """

    def __init__(
        self, reactor: IReactorTime, store: Store, traffic: Traffic, written: Callable[[], Deferred[Any]]
    ) -> None:
        self._reactor = reactor
        self._store = store
        self._traffic = traffic
        self._written = written
        self._topics = (NewestState(store),)
        self._watchers: dict[EventStream | Waiter, LimitedRequest] = {}
        self._telling: FanOut[EventStream | Waiter] = FanOut(reactor, lambda: self._watchers, lambda each: each.tell())
        self._beating: FanOut[EventStream | Waiter] = FanOut(reactor, lambda: self._watchers, lambda each: each.beat())
        self._heart = LoopingCall(self._beating.news)
        self._heart.clock = reactor
        store.observe(lambda _: self.news())

    def add_to(self, app: Klein) -> None:
        """Register GET /v1/watch on `app`."""
        app.route("/v1/watch", methods=["GET"])(self.watch)

    def watch(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        """Send the state, unless the client has it (Last-Event-ID), then each change, until the client disconnects."""
        if is_true(request.args, "files"):
            return self._stream(request, lambda: FileStream(request, self._store, self._written))
        return self.stream(request, PREAMBLE, self._topics, [request.getHeader(b"Last-Event-ID")])

    def stream(
        self, request: LimitedRequest, preamble: bytes, topics: Sequence[Topic], known: Sequence[object]
    ) -> bytes | Deferred[bytes]:
        """Answer with a stream (see `EventStream`), or with its head alone. The Deferred fires when the client is gone.

        Raises:
            ProblemError: 503 if there are too many watchers, or this node stops. An EventSource gets an empty stream.
        """
        return self._stream(request, lambda: EventStream(request, preamble, topics, known))

    def _stream(self, request: LimitedRequest, begin: Callable[[], EventStream]) -> bytes | Deferred[bytes]:
        if request.method == b"HEAD":
            set_headers(request)
            return b""
        try:
            self._demand_place(request)
        except ProblemError as problem:
            if not _is_event_source(request):
                raise
            set_headers(request)
            return b": %b\nretry: %d\n\n" % (problem.detail.encode(), 1000 * RETRY_AFTER_S)
        stream = begin()
        if not self._heart.running:
            self._heart.start(HEARTBEAT_INTERVAL_S, now=False)
        ended = self._add(request, stream, stream.ended)
        stream.tell()
        return ended

    def wait(self, request: LimitedRequest, wanted: Callable[[State], bool], wait_s: float) -> Deferred[None]:
        """Return a Deferred that fires when the current state is wanted, when time is up, or when this node stops.

        Args:
            request: the read that waits.
            wanted: returns whether the client wants a state; must not raise.
            wait_s: the longest wait.

        Raises:
            ProblemError: 503 if there are too many watchers, or this node stops.
        """
        self._demand_place(request)
        waiter = Waiter(lambda: wanted(self._store.current))
        waiter.time_up = self._reactor.callLater(wait_s, waiter.end)
        return self._add(request, waiter, waiter.ended)

    def news(self) -> None:
        """Tell all watchers what they lack."""
        if self._watchers:
            self._telling.news()

    def end_all(self, but: Callable[[LimitedRequest], bool] = lambda _: False) -> None:
        """End all streams, and have all reads that wait answer now, except for requests that `but` returns True for."""
        for watcher, request in list(self._watchers.items()):
            if not but(request):
                watcher.end()

    def _demand_place(self, request: LimitedRequest) -> None:
        if request.channel.site.stopping:
            raise ProblemError(503, "this node is stopping; ask another")
        if self._traffic.watchers >= self._traffic.watchers_max:
            self._traffic.watchers_refused += 1
            detail = f"{self._traffic.watchers_max} watch or wait here already; ask another node, or later"
            raise ProblemError(503, detail, {"Retry-After": str(RETRY_AFTER_S)})

    def _add(self, request: LimitedRequest, watcher: EventStream | Waiter, ended: Deferred[T]) -> Deferred[T]:
        """Count the watcher until `ended` fires, which it also does when the client disconnects."""
        self._watchers[watcher] = request
        self._traffic.watchers += 1

        def leave(result: T) -> T:
            del self._watchers[watcher]
            self._traffic.watchers -= 1
            if isinstance(watcher, Waiter):
                cancel(watcher.time_up)
            if not self._watchers:
                self._telling.stop()
                self._beating.stop()
                if self._heart.running:
                    self._heart.stop()
            return result

        return ended.addBoth(leave)


def _is_event_source(request: LimitedRequest) -> bool:
    """Return whether the client comes back only after status 200, as the EventSource of browsers does.

    The clients of this program send the same `Accept`, but read the reason in a 503.
    """
    accepts, agent = request.getHeader(b"Accept") or b"", request.getHeader(b"User-Agent")
    return b"text/event-stream" in accepts and agent != b"onevalue"
