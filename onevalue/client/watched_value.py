"""A value that is kept in memory: the result of `Client.watch`. A node sends each change on an event stream."""

import math
from collections.abc import Awaitable, Callable, Sequence
from itertools import cycle
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.protocol import Protocol, connectionDone
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.web.client import ResponseDone
from twisted.web.http import PotentialDataLoss
from twisted.web.iweb import IResponse

from onevalue.client.event_stream import SILENCE_MAX_S, JitteredBackoff, StateFollower
from onevalue.client.responses import HostIdentity, Reading
from onevalue.common.deferreds import Waiters
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.signals import Signal
from onevalue.common.types import Rng
from onevalue.document.values import Value

CLOSE_TIME_MAX_S = 2.0
"""Longest wait for the other side after a connection was closed."""


class Watched:
    """The newest state that any node has sent, until `stop`.

    The state never goes back, even if the next node is behind. So after a reset of the cluster to lower generations, a
    new Watched is needed.

    Args:
        reactor: clock.
        urls: URLs of one or more nodes. When one falls silent, the next is used.
        open_stream: opens the event stream of a URL with these headers, and returns a response of status 200.
        rng: source of random pauses between attempts.
        place: the host whose value the program reads.

    Attributes:
        value: the value; None before the first state has come (see `ready`).
        generation: generation of the state; None before the first.
        tag: tag of the state, for `if_match`; None before the first.
        reading: the whole state; None before the first.
        trouble: why there is no connection to a node now; None if there is one, or if the first attempt has not ended.
    """

    _log = Logger(namespace="onevalue.client.api")

    def __init__(
        self,
        reactor: Any,
        urls: Sequence[str],
        open_stream: Callable[[str, dict[str, str]], Awaitable[IResponse]],
        rng: Rng,
        place: HostIdentity,
    ) -> None:
        self.value: Value = None
        self.generation: int | None = None
        self.tag: str | None = None
        self.reading: Reading | None = None
        self.trouble: str | None = None
        self._reactor = reactor
        self._urls = urls
        self._open_stream = open_stream
        self._place = place
        self._backoff = JitteredBackoff(rng)
        self._following = StateFollower()
        self._observers: Signal[[Reading]] = Signal(lambda _: self._log.failure("an observer of the value failed"))
        self._waiting: Waiters[Reading] = Waiters()
        self._heard_at = -math.inf
        self._stream: _Stream | None = None
        self._stopping = False
        self._ended: Waiters[None] = Waiters()
        self._loop: Deferred[None] | None = None
        loop = Deferred.fromCoroutine(self._follow())
        loop.addErrback(lambda failure: failure.trap(CancelledError) and None)
        loop.addErrback(lambda failure: self._log.failure("watching has ended", failure))
        self._loop = loop
        loop.addCallback(self._finish)

    @property
    def staleness_s(self) -> float:
        """Seconds since a node last sent anything, such as its heartbeat every 15 s; infinity before the first time."""
        return float(self._reactor.seconds()) - self._heard_at

    def ready(self) -> Deferred[Reading]:
        """Wait for the first state. The Deferred fires with the newest state, at once if there is one."""
        return self.changed() if self.reading is None else succeed(self.reading)

    def changed(self) -> Deferred[Reading]:
        """Wait for the next new value. The Deferred fires with its state. `stop` cancels the Deferred."""
        return self._waiting.wait()

    def observe(self, observer: Callable[[Reading], object]) -> Callable[[], None]:
        """Call `observer` with each new value, and log its errors. Return a function that ends this."""
        return self._observers.connect(observer)

    def stop(self) -> Deferred[None]:
        """Stop watching, and keep the last value. The Deferred fires when the connection is closed."""
        if self._loop is None:
            return succeed(None)
        done = self._ended.wait()
        if not self._stopping:
            self._stopping = True
            if self._stream is not None:
                self._stream.close()
            else:
                self._loop.cancel()
            self._waiting.cancel()
        return done

    def _finish(self, _: object) -> None:
        self._loop = None
        self._ended.fire(None)

    async def _follow(self) -> None:
        for url in cycle(self._urls):
            try:
                await self._hear(url)
            except Exception as error:  # noqa: BLE001  # after any error the next node is tried
                self.trouble = f"{url}: {error or type(error).__name__}"
            if self._stopping:
                return
            await deferLater(self._reactor, self._backoff.next_s(self._following.retry_s), lambda: None)

    async def _hear(self, url: str) -> None:
        response = await self._open_stream(url, self._following.begin())
        self._stream = _Stream(self._reactor, self._receive)
        response.deliverBody(self._stream)
        try:
            await self._stream.ended
        finally:
            self._stream = None

    def _receive(self, data: bytes) -> None:
        self.trouble = None
        self._heard_at = self._reactor.seconds()
        self._backoff.reset()
        for whole in self._following.receive(data):
            before, reading = self.reading, self._place.read(whole)
            self.reading = reading
            self.value, self.generation, self.tag = reading.value, reading.generation, reading.tag
            if before is None or before.state.text != reading.state.text:
                self._observers.send(reading)
                self._waiting.fire(reading)


class _Stream(Protocol):
    """The body of one response. It ends when the node is silent for SILENCE_MAX_S, or sends invalid data."""

    def __init__(self, reactor: Any, receive: Callable[[bytes], None]) -> None:
        self.ended: Deferred[None] = Deferred()
        self._reactor = reactor
        self._receive = receive
        self._error = Failure(ConnectionError("the connection ended"))
        self._closing = False
        self._timer = reactor.callLater(SILENCE_MAX_S, self.close, f"nothing came for {SILENCE_MAX_S:g} s")

    def dataReceived(self, data: bytes) -> None:
        if self._closing:
            return
        self._timer.reset(SILENCE_MAX_S)
        try:
            self._receive(data)
        except RemoteProtocolError as error:
            self.close(str(error))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        if not self._closing and not reason.check(ResponseDone, PotentialDataLoss):
            self._error = reason
        self._end()

    def close(self, why: str = "closed") -> None:
        """Close the connection. `ended` fires within CLOSE_TIME_MAX_S."""
        if self._closing:
            return
        self._closing = True
        self._error = Failure(ConnectionError(why))
        if self._timer.active():  # it is not active if it has called this
            self._timer.cancel()
        self._timer = self._reactor.callLater(CLOSE_TIME_MAX_S, self._end)
        if self.transport is not None:
            self.transport.loseConnection()

    def _end(self) -> None:
        if self._timer.active():
            self._timer.cancel()
        self._closing = True
        if not self.ended.called:
            self.ended.errback(self._error)
