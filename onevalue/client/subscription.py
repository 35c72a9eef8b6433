"""Subscribe to a node's event stream with blocking I/O, failing over to the next node."""

import itertools
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import dataclass
from http.client import HTTPException
from typing import Protocol

from onevalue.client.event_stream import JitteredBackoff, StateFollower
from onevalue.client.failover import Outcome, Request
from onevalue.client.http import reason_of
from onevalue.client.receipts import Receipts
from onevalue.client.responses import HostIdentity, Reading, Response, refusal
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.types import Rng

EVENTS = "/v1/watch"

AFTER_FILES = "/v1/watch?files=true"
"""The route whose events are sent only after the value files are updated. Older nodes ignore the parameter."""


class Streams(Protocol):
    """The subset of `Nodes` that a watch needs. `Nodes` itself imports this module."""

    urls: Sequence[str]
    timeout_s: float
    place: HostIdentity

    def stream(
        self, url: str, path: str, headers: Mapping[str, str]
    ) -> AbstractContextManager[Response | Iterator[bytes]]:
        """Open a stream from one node."""

    def send(self, url: str, request: Request) -> Outcome:
        """Send a request to one node."""


@dataclass(frozen=True)
class Received:
    """A node sent data. `readings` are the newer states in it, and `trouble` says why its state is ignored."""

    url: str
    readings: list[Reading]
    trouble: str | None = None


@dataclass(frozen=True)
class Disconnected:
    """A connection failed or was lost. `refusal` is the node's error, if it rejected the request."""

    url: str
    reason: str
    refusal: ClientError | None = None


def subscribe(
    nodes: Streams, follower: StateFollower, rng: Rng, sleep: Callable[[float], object], path: str = EVENTS
) -> Iterator[Received | Disconnected]:
    """Yield events from the nodes indefinitely. `rng` jitters the retries, and `path` is EVENTS or AFTER_FILES."""
    backoff = JitteredBackoff(rng)
    for url in itertools.cycle(nodes.urls):
        refused = None
        try:
            with nodes.stream(url, path, follower.begin()) as stream, closing(_Sender(nodes, url)) as sender:
                if isinstance(stream, Response):
                    raise refusal(stream)
                for data in stream:
                    backoff.reset()
                    readings = follower.receive(data)
                    sender.wake(follower.receipts)
                    yield Received(url, readings, follower.trouble and f"{url}: {follower.trouble}")
            reason = "the connection was closed"
        except ClientError as error:
            reason = str(error)
            refused = error if (error.status or 0) < 500 else None
        except (OSError, ValueError, HTTPException, RemoteProtocolError) as error:
            reason = reason_of(error)
        yield Disconnected(url, reason, refused)
        sleep(backoff.next_s(follower.retry_s))


class _Sender:
    """Sends the receipts of one stream from another thread, so that they never delay it."""

    def __init__(self, nodes: Streams, url: str) -> None:
        self._nodes, self._url = nodes, url
        self._is_started, self._woken, self._closed = False, threading.Event(), threading.Event()

    def wake(self, receipts: Receipts | None) -> None:
        self._woken.set()
        if receipts is not None and not self._is_started:
            with suppress(RuntimeError):  # no more threads can be started
                threading.Thread(target=self._send, args=[receipts], name="onevalue-receipts", daemon=True).start()
                self._is_started = True

    def close(self) -> None:
        self._closed.set()
        self._woken.set()

    def _send(self, receipts: Receipts) -> None:
        while not self._closed.is_set() and self._woken.wait():
            self._woken.clear()
            while not self._closed.is_set() and (request := receipts.pending):
                self._closed.wait(receipts.pause_s(request, self._nodes.send(self._url, request)))
