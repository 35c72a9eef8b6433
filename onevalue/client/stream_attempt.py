"""Open one event stream with blocking I/O, in a thread of its own."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from http.client import HTTPException
from itertools import chain
from typing import Protocol

from onevalue.client import moves
from onevalue.client.failover import Outcome, Request
from onevalue.client.http import Link
from onevalue.client.responses import HostIdentity, Response, refusal
from onevalue.client.threads import start_thread
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.fitness import Fitness

FAILURES = (ClientError, OSError, ValueError, HTTPException, RemoteProtocolError)


class Streams(Protocol):
    """The subset of `Nodes` that a watch needs. `Nodes` itself imports this module."""

    urls: Sequence[str]
    timeout_s: float
    place: HostIdentity

    def stream(self, url: str, request: Request, link: Link) -> AbstractContextManager[Response | Iterator[bytes]]:
        """Open a stream from one node."""

    def send(self, url: str, request: Request, more_s: float = 0.0) -> Outcome:
        """Send a request to one node."""


def better_urls(
    nodes: Streams, urls: Sequence[str], ours: Fitness | None, time_s: float
) -> Iterator[tuple[str, str | None]]:
    """Query these nodes in turn, for at most `time_s` each. Yield the URL and IP address of each better one."""
    for url in urls:
        outcome = nodes.send(url, moves.FITNESS_QUERY, time_s - nodes.timeout_s)
        if isinstance(outcome, Response) and moves.is_better(outcome, ours):
            yield url, outcome.address


class Attempt:
    """Opens one stream in a thread of its own, and then calls `finished` with either `chunks` or `error` set."""

    def __init__(self, nodes: Streams, url: str, finished: "Callable[[Attempt], object]") -> None:
        self.url = url
        self.link = Link()
        self.chunks: Iterator[bytes] = iter(())
        self.error: Exception | None = None
        self._nodes = nodes
        self._finished = finished
        self._connection = ExitStack()
        self._lock = threading.Lock()
        self._is_opening = True

    def start(self, requests: Sequence[Request], alternatives: Sequence[str]) -> None:
        """Open the stream. If the node may be stale and one of the alternatives is better, that becomes `url`."""
        self._start(lambda: self._open_best(requests, alternatives))

    def start_until_delivery(self, requests: Sequence[Request]) -> None:
        """Open the stream, and finish only when it has a state."""
        self._start(lambda: _after_delivery(self._open(self.url, requests)))

    def _start(self, open_stream: Callable[[], Iterator[bytes]]) -> None:
        if not start_thread(lambda: self._run(open_stream)):
            self.error = OSError("cannot start a thread")
            self._finished(self)

    def close(self) -> None:
        """Close the connection. If the thread still uses it, interrupt the thread, which then closes it."""
        with self._lock:
            self.link.interrupt()
            if not self._is_opening:
                self._connection.close()

    def _run(self, open_stream: Callable[[], Iterator[bytes]]) -> None:
        try:
            self.chunks = open_stream()
        except Exception as error:  # noqa: BLE001  # the subscription reports or raises it
            self.error = error
        with self._lock:
            self._is_opening = False
            if self.link.is_interrupted:
                self._connection.close()
                return
        self._finished(self)

    def _open_best(self, requests: Sequence[Request], alternatives: Sequence[str]) -> Iterator[bytes]:
        if not alternatives:
            return self._open(self.url, requests)
        try:
            return self._open(self.url, moves.requiring_fitness(requests))
        except moves.UnfitNodeError as error:
            fitness = error.fitness
        for url, _ in better_urls(self._nodes, alternatives, fitness, moves.opening_query_time_s(fitness)):
            with suppress(*FAILURES):
                return self._open(url, requests)
        return self._open(self.url, requests)

    def _open(self, url: str, requests: Sequence[Request]) -> Iterator[bytes]:
        request, *fallbacks = requests
        stream = self._connection.enter_context(self._nodes.stream(url, request, self.link))
        if not isinstance(stream, Response):
            self.url = url
            return stream
        self._connection.close()
        moves.raise_if_declined(request, stream)
        if fallbacks and stream.status < 500:
            return self._open(url, fallbacks)
        raise refusal(stream)


def _after_delivery(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Wait for the first state, and return the whole stream."""
    delivery = moves.Delivery()
    for data in chunks:
        delivery.receive(data)
        if delivery.is_complete:
            return chain([bytes(delivery.data)], chunks)
    raise ConnectionError("the connection was closed")
