"""Open a Twisted watch's streams at good nodes. client/blocking/mover.py does the same with threads."""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from math import inf
from typing import Any, Protocol

from twisted.internet.defer import CancelledError, Deferred, DeferredList, TimeoutError, succeed  # noqa: A004  # Twisted's own
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.task import deferLater
from twisted.python.failure import Failure
from twisted.web.iweb import IResponse

from onevalue.client.node_choice.cluster_names import ClusterNames
from onevalue.client.plans import TIMED_OUT, Lost, NotSent, Outcome, Request
from onevalue.client.streams import moves
from onevalue.client.streams.delivery import FIRST_EVENT_TIME_MAX_S, HELD_BACK, Delivery, require_own_cluster
from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.moves import MoveTriggers, Search
from onevalue.client.twisted.stream import Stream
from onevalue.common.scheduling.scheduler import cancel

Send = Callable[[str, Request], Awaitable[Outcome]]


class OpenStream(Protocol):
    def __call__(
        self, url: str, requests: Sequence[Request], *, uses_dns: bool = True
    ) -> Coroutine[Any, Any, IResponse]: ...


class Mover:
    """Cancelling one of its coroutines closes what that has opened."""

    def __init__(
        self, reactor: Any, follower: StateFollower, names: ClusterNames, open_stream: OpenStream, send: Send | None
    ) -> None:
        self._reactor = reactor
        self._follower = follower
        self._open_stream = open_stream
        self._send = send
        self._names = names
        self._leaving: set[Stream] = set()  # the streams that have moved, until they end

    async def open(self, urls: Sequence[str], url: str) -> Stream:
        """Open a stream at `url`, or at a later one of `urls` if that is better."""
        knows_name = bool(self._names.own)
        stream = await self._open_best(urls, url)
        if knows_name:
            return stream
        try:
            check = moves.name_check(self._names, stream.url, urls)
            for query in check:
                await self._is_better(check, query)
            require_own_cluster(self._names, stream.url)
        except Exception:
            stream.close()
            raise
        return stream

    async def _open_best(self, urls: Sequence[str], url: str) -> Stream:
        requests = self._follower.requests()
        if len(urls) > 1:
            requests = moves.asking_for_fitness(requests)
        alternatives = moves.alternatives_to(url, urls)
        if not alternatives:
            return await self._open(url, requests)
        try:
            return await self._open(url, moves.requiring_fitness(requests))
        except moves.UnfitNodeError as error:
            search = moves.search_after_refusal(self._names, url, alternatives, error.fitness)
        for query in search:
            if await self._is_better(search, query) and (new := await _unless_failed(self._open(query.url, requests))):
                return new
        return await self._open(url, requests)

    async def successor_of(self, old: Stream, search: Search) -> Stream | None:
        """Run a search. Return a stream that has delivered a state, and leave the old one paused."""
        for query in search:
            if not await self._is_better(search, query):
                continue
            # The new node compares its state with the cursor in the request, so it could undo any later state.
            old.pause()
            opening = Deferred.fromCoroutine(self._open_until_state(query.url))
            if new := await _unless_failed(opening.addTimeout(moves.DELIVERY_TIME_MAX_S, self._reactor)):
                return new
            old.resume()
            if old.is_closing:  # by an observer of the states that were waiting
                break
        return None

    def leave(self, old: Stream) -> None:
        """Close a stream that has moved, once its node has confirmed the farewell."""
        old.close_after(moves.FAREWELL_TIME_MAX_S)
        self._leaving.add(old)
        farewell = Deferred.fromCoroutine(self._say_farewell(old, self._follower.farewell()))
        farewell.addErrback(lambda _: None).addCallback(lambda _: old.close())
        old.ended.addCallback(lambda _: self._leaving.remove(old)).addCallback(lambda _: farewell.cancel())

    def stop(self) -> "Deferred[Any]":
        """Close the streams that have moved. The Deferred fires once they have ended."""
        leaving = list(self._leaving)
        for old in leaving:
            old.close()
        return DeferredList([old.ended for old in leaving])

    async def _say_farewell(self, old: Stream, farewell: Request | None) -> None:
        if farewell is None or self._send is None:
            return
        while not moves.is_confirmed(await self._send(old.url, farewell)) and not old.is_closing:
            await deferLater(self._reactor, moves.FAREWELL_RETRY_S)

    async def _is_better(self, search: Search, query: moves.Query) -> bool:
        return search.finds_better(query, await self._send_within(query.url, moves.FITNESS_QUERY, query.time_s))

    async def _open(self, url: str, requests: Sequence[Request]) -> Stream:
        stream = Stream(self._reactor, url, await self._open_stream(url, requests))
        delivered = stream.delivered(Delivery(url, self._names, needs_state=False))
        try:
            await delivered.addTimeout(FIRST_EVENT_TIME_MAX_S, self._reactor)
        except TimeoutError:
            raise ConnectionError(HELD_BACK) from None
        return stream

    async def _open_until_state(self, url: str) -> Stream:
        """Use the addresses of the query, because a lookup could take longer than the whole delivery may."""
        requests = moves.asking_for_fitness(self._follower.requests())
        stream = Stream(self._reactor, url, await self._open_stream(url, requests, uses_dns=False))
        await stream.delivered(Delivery(url, self._names, needs_state=True))
        return stream

    async def _send_within(self, url: str, request: Request, time_s: float) -> Outcome:
        async def send() -> Outcome:
            if self._send is None:
                return NotSent("this watch only opens streams")
            return await self._send(url, request)

        try:
            return await Deferred.fromCoroutine(send()).addTimeout(time_s, self._reactor)
        except TimeoutError:
            return Lost(TIMED_OUT)


class Supervisor:
    """Runs the searches that one stream calls for, one at a time, until `stop`.

    Args:
        moved: called with the successor, and a line for the log.
        failed: called with an unexpected error.
    """

    def __init__(
        self,
        reactor: Any,
        mover: Mover,
        stream: Stream,
        triggers: MoveTriggers,
        moved: Callable[[Stream, str], None],
        failed: Callable[[Failure], None],
    ) -> None:
        self._reactor = reactor
        self._mover = mover
        self._stream = stream
        self._triggers = triggers
        self._moved = moved
        self._failed = failed
        self._search: Search | None = None
        self._searching: Deferred[Any] = succeed(None)
        self._silence: IDelayedCall | None = None
        self._is_stopped = False

    def note_data(self) -> None:
        """Call this after the follower has received the data."""
        self._triggers.note_data()
        if self._search is not None:
            self._search.note_data()
        elif not self._is_stopped and (search := self._triggers.after_data()):
            self._start(search)
        else:
            self._await_silence()

    def stop(self) -> None:
        self._is_stopped = True
        cancel(self._silence)
        self._searching.cancel()

    def _await_silence(self) -> None:
        cancel(self._silence)
        if self._triggers.silence_s < inf and not self._is_stopped:
            self._silence = self._reactor.callLater(self._triggers.silence_s, self._read_pending_data)

    def _read_pending_data(self) -> None:
        """Wait for one turn. If the program has blocked its reactor, timers run before the sockets are read."""
        self._silence = self._reactor.callLater(0, lambda: self._start(self._triggers.after_silence()))

    def _start(self, search: Search) -> None:
        cancel(self._silence)
        self._search = search
        self._searching = Deferred.fromCoroutine(self._mover.successor_of(self._stream, search))
        self._searching.addErrback(self._report).addCallback(self._searched, search)

    def _report(self, failure: Failure) -> None:
        if not failure.check(CancelledError):
            self._failed(failure)

    def _searched(self, new: Stream | None, search: Search) -> None:
        self._search = None
        if new is None:
            self._await_silence()
        else:
            self._moved(new, search.move_text(new.url))


async def _unless_failed(opening: Awaitable[Stream]) -> Stream | None:
    try:
        return await opening
    except CancelledError:
        raise
    except Exception:  # noqa: BLE001  # after any error, the watch uses the node that it has
        return None
