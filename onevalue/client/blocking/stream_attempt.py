"""Open one event stream with blocking I/O, in a thread of its own."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from http.client import HTTPException
from itertools import chain
from typing import Protocol

from onevalue.client.blocking.http import Link
from onevalue.client.blocking.threads import start_thread
from onevalue.client.blocking.transports import Deadline
from onevalue.client.node_choice.cluster_names import ClusterNames
from onevalue.client.plans import Outcome, Request
from onevalue.client.responses import HostIdentity, Response, refusal
from onevalue.client.streams import moves
from onevalue.client.streams.delivery import FIRST_EVENT_TIME_MAX_S, HELD_BACK, Delivery, require_own_cluster
from onevalue.common.errors import ClientError, RemoteProtocolError

FAILURES = (ClientError, OSError, ValueError, HTTPException, RemoteProtocolError)


class Streams(Protocol):
    """The subset of `Nodes` that a watch needs. `Nodes` itself imports this module."""

    urls: Sequence[str]
    timeout_s: float
    place: HostIdentity

    @property
    def cluster_names(self) -> ClusterNames:
        """Which URLs lead to the client's cluster."""

    def stream(self, url: str, request: Request, link: Link) -> AbstractContextManager[Response | Iterator[bytes]]:
        """Open a stream from one node."""

    def send(self, url: str, request: Request, more_s: float = 0.0) -> Outcome:
        """Send a request to one node."""


def better_urls(nodes: Streams, search: moves.Search) -> Iterator[tuple[str, str | None]]:
    """Run a search. Yield the URL and IP address of each better node."""
    for query in search:
        outcome = nodes.send(query.url, moves.FITNESS_QUERY, query.time_s - nodes.timeout_s)
        if search.finds_better(query, outcome) and isinstance(outcome, Response):
            yield query.url, outcome.address


class Attempt:
    """Opens one stream in a thread of its own, and then calls `finished` with either `chunks` or `error` set."""

    def __init__(self, nodes: Streams, url: str, finished: "Callable[[Attempt], object]") -> None:
        self.url = url
        self.link = Link()
        self.chunks: Iterator[bytes] = iter(())
        self.error: Exception | None = None
        self._nodes = nodes
        self._names = nodes.cluster_names
        self._finished = finished
        self._connection = ExitStack()
        self._lock = threading.Lock()
        self._is_opening = True
        self._due_s = time.monotonic() + nodes.timeout_s

    @property
    def is_overdue(self) -> bool:
        return time.monotonic() > self._due_s

    def start(self, requests: Sequence[Request], urls: Sequence[str]) -> None:
        """Open the stream. If the node may be stale and a later one of `urls` is better, that becomes `url`."""
        self._start(lambda: self._open_in_own_cluster(requests, urls))

    def start_until_state(self, requests: Sequence[Request]) -> None:
        """Open the stream, and finish only when it has a state."""
        self._start(lambda: self._open(self.url, requests, needs_state=True))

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

    def _open_in_own_cluster(self, requests: Sequence[Request], urls: Sequence[str]) -> Iterator[bytes]:
        knows_name = bool(self._names.own)
        chunks = self._open_best(requests, moves.alternatives_to(self.url, urls))
        if not knows_name:
            list(better_urls(self._nodes, moves.name_check(self._names, self.url, urls)))
            require_own_cluster(self._names, self.url)
        return chunks

    def _open_best(self, requests: Sequence[Request], alternatives: Sequence[str]) -> Iterator[bytes]:
        if not alternatives:
            return self._open(self.url, requests)
        try:
            return self._open(self.url, moves.requiring_fitness(requests))
        except moves.UnfitNodeError as error:
            search = moves.search_after_refusal(self._names, self.url, alternatives, error.fitness)
        for url, _ in better_urls(self._nodes, search):
            with suppress(*FAILURES):
                return self._open(url, requests)
        return self._open(self.url, requests)

    def _open(self, url: str, requests: Sequence[Request], *, needs_state: bool = False) -> Iterator[bytes]:
        self._connection.close()  # that of an earlier request
        request, *fallbacks = requests
        stream = self._connection.enter_context(self._nodes.stream(url, request, self.link))
        if not isinstance(stream, Response):
            chunks = self._after_delivery(stream, Delivery(url, self._names, needs_state=needs_state))
            self.url = url
            return chunks
        self._connection.close()
        moves.raise_if_declined(request, stream)
        if fallbacks and stream.status < 500:
            return self._open(url, fallbacks, needs_state=needs_state)
        raise refusal(stream)

    def _after_delivery(self, chunks: Iterator[bytes], delivery: Delivery) -> Iterator[bytes]:
        """Wait until the delivery is complete, and return the whole stream."""
        deadline = Deadline(FIRST_EVENT_TIME_MAX_S)
        try:
            while not delivery.is_complete:
                self.link.silence_max_s = deadline.left_s()
                data = next(chunks, None)
                if data is None:
                    raise delivery.ending()
                delivery.receive(data)
        except TimeoutError:
            raise ConnectionError(HELD_BACK) from None
        return chain([bytes(delivery.data)], chunks)
