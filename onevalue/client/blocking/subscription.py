"""Subscribe to a node's event stream with blocking I/O, failing over to the next node."""

import itertools
import queue
import threading
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass

from onevalue.client.blocking.connecting import ADDRESSES
from onevalue.client.blocking.http import reason_of
from onevalue.client.blocking.mover import Moved, Mover, leave
from onevalue.client.blocking.stream_attempt import FAILURES, Attempt, Streams
from onevalue.client.blocking.threads import start_thread
from onevalue.client.responses import Reading
from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.moves import MoveTriggers, asking_for_fitness
from onevalue.client.streams.receipts import Receipts
from onevalue.client.streams.reconnection import Reconnection, failure_pauses, hedge_delays
from onevalue.client.streams.sse import EVENTS
from onevalue.client.urls import port_note
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.types import Rng

OVERDUE_ATTEMPTS_MAX = 8
"""For each URL. No timeout ends a thread that hangs in OpenSSL, or on the disk that has the CA file."""


@dataclass(frozen=True)
class Received:
    """A node sent data. `readings` are the newer states in it, and the rest is as in `StateFollower`."""

    url: str
    readings: list[Reading]
    trouble: str | None = None
    lasting_trouble: str | None = None


@dataclass(frozen=True)
class Disconnected:
    """A connection failed or was lost. `refusal` is the node's error, if it rejected the request."""

    url: str
    reason: str
    refusal: ClientError | None = None


class Subscription:
    """Yields events from the nodes until `close` is called.

    Args:
        rng: jitters the retries.
        path: EVENTS or AFTER_FILES.
        sleep: waits between attempts; by default, until the time is up or `close` is called.
    """

    def __init__(
        self,
        nodes: Streams,
        follower: StateFollower,
        rng: Rng,
        path: str = EVENTS,
        sleep: Callable[[float], object] | None = None,
    ) -> None:
        self._nodes = nodes
        self._follower = follower
        self._path = path
        self._sleep = sleep or self._next_finished
        self._rng = rng
        self._reconnection = Reconnection(nodes.urls, rng)
        if follower.held is not None and follower.held.cluster_name:
            nodes.cluster_names.own = follower.held.cluster_name
        self._attempts: list[Attempt] = []
        self._leaving: list[Attempt] = []  # the streams that have moved, and may await their farewells
        self._finished: queue.SimpleQueue[Attempt | None] = queue.SimpleQueue()  # None only wakes the reader
        self._mover: Mover | None = None
        self._is_closed = False

    def close(self) -> None:
        """End the iteration and its connections. This takes no lock, so any thread or finalizer may call it."""
        self._is_closed = True
        self._finished.put(None)
        for attempt in [*self._attempts, *self._leaving]:
            attempt.link.interrupt()
        if self._mover is not None:
            self._mover.interrupt()

    def __iter__(self) -> Iterator[Received | Moved | Disconnected]:
        try:
            while (attempt := (yield from self._connect())) is not None:
                disconnected = yield from self._follow(attempt)
                self._close_attempts()
                if self._is_closed:
                    return
                yield disconnected
                follower = self._follower
                pause_s = self._reconnection.after_loss(
                    disconnected.url, follower.retry_s, time.monotonic(), had_state=follower.has_state
                )
                self._sleep(pause_s)
        finally:
            self._close_attempts()
            for old in self._leaving:
                old.close()

    def _connect(self) -> Generator[Disconnected, None, Attempt | None]:
        """Try the nodes in turn, and return the first attempt that gets a stream; None after `close`.

        A node that does not respond may be frozen or just slow, so the next one is tried while its attempt goes on.
        """
        urls = self._reconnection.urls
        requests = self._follower.requests(self._path)
        if len(urls) > 1:
            requests = asking_for_fitness(requests)
        delays_s = hedge_delays(len(urls))
        pauses_s = failure_pauses(len(urls), self._reconnection.backoff)
        for url in itertools.cycle(urls):
            if self._is_closed:
                break
            if self._may_try(url):
                self._attempts.append(Attempt(self._nodes, url, self._finished.put))
                self._attempts[-1].start(requests, urls)
            next_attempt_s = time.monotonic() + next(delays_s)
            while (attempt := self._next_finished(next_attempt_s - time.monotonic())) is not None:
                if attempt.error is None:
                    return attempt
                self._attempts.remove(attempt)
                attempt.close()
                yield _disconnected(attempt.url, attempt.error)
                pause_s = next(pauses_s)
                if not self._attempts:
                    delays_s = hedge_delays(len(urls))
                    if pause_s:
                        self._sleep(pause_s)
                    break
                next_attempt_s = min(next_attempt_s, time.monotonic() + pause_s)
        return None

    def _may_try(self, url: str) -> bool:
        attempts = [attempt for attempt in self._attempts if attempt.url == url]
        if any(attempt.link.is_resolving for attempt in attempts):
            return False  # under gevent, lookups would fill the application's thread pool
        return sum(attempt.is_overdue for attempt in attempts) < OVERDUE_ATTEMPTS_MAX

    def _next_finished(self, timeout_s: float) -> Attempt | None:
        """Return the next open attempt that has a result; None after the timeout, or after `close`."""
        end_s = time.monotonic() + timeout_s
        with suppress(queue.Empty):
            while not self._is_closed:
                attempt = self._finished.get(timeout=max(0.0, end_s - time.monotonic()))
                if attempt in self._attempts and not self._is_closed:
                    return attempt
        return None

    def _follow(self, attempt: Attempt) -> Generator[Received | Moved, None, Disconnected]:
        """Read a stream, and each one that it moves to, until the connection is lost."""
        self._close_attempts(but=attempt)
        while True:
            names = self._nodes.cluster_names
            triggers = MoveTriggers(self._follower, names, ADDRESSES, attempt.url, self._reconnection.urls, self._rng)
            mover = Mover(self._nodes, self._follower, self._path, attempt, triggers)
            self._mover = mover
            try:
                disconnected = yield from self._read(attempt, mover)
                moved = mover.finish()
            finally:
                mover.interrupt()
            if moved is None:
                return disconnected
            self._leave(attempt)
            attempt = moved.attempt
            self._attempts = [attempt]
            if self._is_closed:
                return disconnected
            yield moved

    def _leave(self, old: Attempt) -> None:
        still_open = [attempt for attempt in self._leaving if not attempt.link.is_interrupted]
        self._leaving = [*still_open, old]
        leave(self._nodes, old, self._follower.farewell())

    def _read(self, attempt: Attempt, mover: Mover) -> Generator[Received, None, Disconnected]:
        follower = self._follower
        follower.begin()
        try:
            with closing(_ReceiptSender(self._nodes, attempt.url)) as sender:
                for data in attempt.chunks:
                    self._reconnection.backoff.reset()
                    mover.note_data()
                    with mover.lock:
                        if mover.moved is not None:
                            break
                        readings = follower.receive(data, time.monotonic())
                    attempt.link.silence_max_s = follower.silence_max_s
                    trouble = follower.trouble and f"{attempt.url}: {follower.trouble}"
                    yield Received(attempt.url, readings, trouble, follower.lasting_trouble and trouble)
                    sender.wake(follower.receipts)  # only now can the program read what the receipt confirms
                    mover.prepare_read()
        except FAILURES as error:
            return _disconnected(attempt.url, error)
        return Disconnected(attempt.url, "the connection was closed")

    def _close_attempts(self, but: Attempt | None = None) -> None:
        for attempt in self._attempts:
            if attempt is not but:
                attempt.close()
        self._attempts = [] if but is None else [but]


def _disconnected(url: str, error: Exception) -> Disconnected:
    """Describe a failed connection. Raise `error` if it is a bug instead."""
    if not isinstance(error, FAILURES):
        raise error
    if isinstance(error, ClientError) and not isinstance(error, RemoteProtocolError):
        return Disconnected(url, str(error), error if (error.status or 0) < 500 else None)
    if isinstance(error, ConnectionRefusedError):
        return Disconnected(url, reason_of(error) + port_note(url))
    return Disconnected(url, reason_of(error))


class _ReceiptSender:
    """Sends the receipts of one stream from another thread, so that they never delay it."""

    def __init__(self, nodes: Streams, url: str) -> None:
        self._nodes = nodes
        self._url = url
        self._is_started = False
        self._woken = threading.Event()
        self._closed = threading.Event()

    def wake(self, receipts: Receipts | None) -> None:
        self._woken.set()
        if receipts is not None and not self._is_started:
            receipts.wake_sender = self._woken.set
            self._is_started = start_thread(lambda: self._send(receipts))

    def close(self) -> None:
        self._closed.set()
        self._woken.set()

    def _send(self, receipts: Receipts) -> None:
        while not self._closed.is_set() and self._woken.wait():
            self._woken.clear()
            while not self._closed.is_set():
                request = receipts.pending
                if not request:
                    break
                outcome = self._nodes.send(self._url, request)
                self._closed.wait(receipts.pause_s(request, outcome))
