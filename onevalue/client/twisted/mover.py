"""Open a Twisted watch's streams at good nodes. ../stream_attempt.py and ../mover.py do the same with threads."""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, Protocol

from twisted.internet.defer import CancelledError, Deferred, TimeoutError  # noqa: A004  # Twisted's own
from twisted.web.iweb import IResponse

from onevalue.client import moves
from onevalue.client.event_stream import StateFollower
from onevalue.client.failover import TIMED_OUT, Lost, NotSent, Outcome, Request
from onevalue.client.twisted.stream import Stream
from onevalue.common.fitness import Fitness

Send = Callable[[str, Request], Awaitable[Outcome]]


class OpenStream(Protocol):
    def __call__(
        self, url: str, requests: Sequence[Request], *, uses_dns: bool = True
    ) -> Coroutine[Any, Any, IResponse]: ...


class Mover:
    """Cancelling one of its coroutines closes what that has opened."""

    def __init__(self, reactor: Any, follower: StateFollower, open_stream: OpenStream, send: Send | None) -> None:
        self._reactor = reactor
        self._follower = follower
        self._open_stream = open_stream
        self._send = send

    async def open(self, urls: Sequence[str], url: str) -> Stream:
        """Open a stream at `url`, or at a later one of `urls` if that is better."""
        requests = self._follower.requests()
        if len(urls) > 1:
            requests = moves.asking_for_fitness(requests)
        alternatives = moves.alternatives_to(url, urls)
        if not alternatives:
            return await self._open(url, requests)
        try:
            return await self._open(url, moves.requiring_fitness(requests))
        except moves.UnfitNodeError as error:
            fitness = error.fitness
        for other in alternatives:
            outcome = await self._send_within(other, moves.FITNESS_QUERY, moves.opening_query_time_s(fitness))
            if moves.is_better(outcome, fitness) and (stream := await _unless_failed(self._open(other, requests))):
                return stream
        return await self._open(url, requests)

    async def successor_of(self, old: Stream, urls: Sequence[str], fitness: Fitness) -> Stream | None:
        """Try each other node once. Return a stream that has delivered a state, and leave the old one paused."""
        for url in urls:
            if url == old.url:
                continue
            outcome = await self._send_within(url, moves.FITNESS_QUERY, moves.QUERY_TIME_MAX_S)
            if not moves.is_better(outcome, fitness):
                continue
            # The new node compares its state with the cursor in the request, so it could undo any later state.
            old.pause()
            opening = Deferred.fromCoroutine(self._open_until_delivery(url))
            if new := await _unless_failed(opening.addTimeout(moves.DELIVERY_TIME_MAX_S, self._reactor)):
                return new
            old.resume()
            if old.is_closing:  # by an observer of the states that were waiting
                break
        return None

    async def leave(self, old: Stream) -> None:
        if farewell := self._follower.farewell():
            await self._send_within(old.url, farewell, moves.FAREWELL_TIME_MAX_S)
        old.close()

    async def _open(self, url: str, requests: Sequence[Request]) -> Stream:
        return Stream(self._reactor, url, await self._open_stream(url, requests))

    async def _open_until_delivery(self, url: str) -> Stream:
        """Use the addresses of the query, because a lookup could take longer than the whole delivery may."""
        requests = moves.asking_for_fitness(self._follower.requests())
        stream = Stream(self._reactor, url, await self._open_stream(url, requests, uses_dns=False))
        await stream.delivered()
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


async def _unless_failed(opening: Awaitable[Stream]) -> Stream | None:
    try:
        return await opening
    except CancelledError:
        raise
    except Exception:  # noqa: BLE001  # after any error, the watch uses the node that it has
        return None
