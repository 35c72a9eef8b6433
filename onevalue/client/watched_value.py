"""The result of `Client.watch`: an in-memory copy of the value, updated from a node's event stream."""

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
from onevalue.client.failover import Outcome, Request
from onevalue.client.flags import FlagReader
from onevalue.client.responses import HostIdentity, Reading
from onevalue.common.deferreds import Waiters
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.signals import Signal
from onevalue.common.types import Rng
from onevalue.document.values import Value

CLOSE_TIME_MAX_S = 2.0


class Watched(FlagReader):
    """The newest state received from any node, updated until `stop` is called.

    Reads are monotonic, even after failover to a lagging node, but follow a rebuilt cluster from its first write.

    Args:
        urls: one or more nodes, used in turn when a connection fails.
        open_stream: opens a URL's event stream with the given headers, and returns a 200 response.
        rng: jitters the delay between attempts.
        place: the host whose view of the value the program reads.
        name: the program's name for `onevalue status`. It needs `send`, which sends a receipt to one node.

    Attributes:
        value: the value; None until the first state arrives (see `ready`).
        generation: the state's generation; None before the first state.
        tag: the state's tag, for `if_match`; None before the first state.
        reading: the full state; None before the first state.
        trouble: why there is no connection, or why the node's state is ignored. None during the first attempt.
    """

    _log = Logger(namespace="onevalue.client.api")

    def __init__(
        self,
        reactor: Any,
        urls: Sequence[str],
        open_stream: Callable[[str, dict[str, str]], Awaitable[IResponse]],
        rng: Rng,
        place: HostIdentity,
        name: str | None = None,
        send: Callable[[str, Request], Awaitable[Outcome]] | None = None,
    ) -> None:
        super().__init__()
        self.value: Value = None
        self.generation: int | None = None
        self.tag: str | None = None
        self.reading: Reading | None = None
        self.trouble: str | None = None
        self._reactor = reactor
        self._urls = urls
        self._open_stream = open_stream
        self._identity = place
        self._backoff = JitteredBackoff(rng)
        self._follower = StateFollower(program=name)
        self._send = send
        self._confirming: Deferred[None] = succeed(None)
        self._observers: Signal[[Reading]] = Signal(lambda _: self._log.failure("an observer of the value failed"))
        self._waiting: Waiters[Reading] = Waiters()
        self._received_at = -math.inf
        self._stream: _Stream | None = None
        self._stopping = False
        self._ended: Waiters[None] = Waiters()
        self._loop: Deferred[None] | None = None
        loop = Deferred.fromCoroutine(self._follow())
        loop.addErrback(lambda failure: failure.trap(CancelledError) and None)
        loop.addErrback(lambda failure: self._log.failure("the watch stopped unexpectedly", failure))
        self._loop = loop
        loop.addCallback(self._finish)

    @property
    def staleness_s(self) -> float:
        """Seconds since a node last sent anything, including its heartbeat every 15 s; infinity if none has."""
        return float(self._reactor.seconds()) - self._received_at

    def ready(self) -> Deferred[Reading]:
        """Return a Deferred that fires with the newest state as soon as there is one."""
        return self.changed() if self.reading is None else succeed(self.reading)

    def changed(self) -> Deferred[Reading]:
        """Return a Deferred that fires with the next state that changes the value. `stop` cancels it."""
        return self._waiting.wait()

    def observe(self, observer: Callable[[Reading], object]) -> Callable[[], None]:
        """Call `observer` for each new value, logging its errors. Return a function that unsubscribes."""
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

    def _document(self) -> Value:
        return self.value

    def _finish(self, _: object) -> None:
        self._loop = None
        self._ended.fire(None)

    async def _follow(self) -> None:
        for url in cycle(self._urls):
            try:
                await self._consume(url)
            except Exception as error:  # noqa: BLE001  # fail over on any error
                self.trouble = f"{url}: {error or type(error).__name__}"
            if self._stopping:
                return
            await deferLater(self._reactor, self._backoff.next_s(self._follower.retry_s), lambda: None)

    async def _consume(self, url: str) -> None:
        response = await self._open_stream(url, self._follower.begin())
        self._stream = _Stream(self._reactor, lambda data: self._receive(url, data))
        response.deliverBody(self._stream)
        try:
            await self._stream.ended
        finally:
            self._stream = None
            self._confirming.cancel()

    async def _confirm(self, url: str) -> None:
        while self._send and (receipts := self._follower.receipts) and (request := receipts.pending):
            await deferLater(self._reactor, receipts.pause_s(request, await self._send(url, request)))

    def _receive(self, url: str, data: bytes) -> None:
        self._received_at = self._reactor.seconds()
        self._backoff.reset()
        readings = self._follower.receive(data)
        self.trouble = self._follower.trouble and f"{url}: {self._follower.trouble}"
        for whole in readings:
            before, reading = self.reading, self._identity.read(whole)
            self.reading = reading
            self.value, self.generation, self.tag = reading.value, reading.generation, reading.tag
            if before is None or before.state.text != reading.state.text:
                self._observers.send(reading)
                self._waiting.fire(reading)
        if self._confirming.called and not self._stopping:  # after an error, the next data starts another attempt
            self._confirming = Deferred.fromCoroutine(self._confirm(url)).addErrback(lambda _: None)


class _Stream(Protocol):
    """The body of one streaming response. It is closed after SILENCE_MAX_S without data, or on invalid data."""

    def __init__(self, reactor: Any, receive: Callable[[bytes], None]) -> None:
        self.ended: Deferred[None] = Deferred()
        self._reactor = reactor
        self._receive = receive
        self._error = Failure(ConnectionError("the connection was closed"))
        self._closing = False
        self._timer = reactor.callLater(SILENCE_MAX_S, self.close, f"no data received for {SILENCE_MAX_S:g} s")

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
        if self._timer.active():  # inactive if the timer itself called this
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
