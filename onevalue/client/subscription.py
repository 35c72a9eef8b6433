"""Subscribe to a node's event stream with blocking I/O, failing over to the next node."""

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from http.client import HTTPException
from typing import Protocol

from onevalue.client.event_stream import JitteredBackoff, StateFollower
from onevalue.client.http import reason_of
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
            with nodes.stream(url, path, follower.begin()) as stream:
                if isinstance(stream, Response):
                    raise refusal(stream)
                for data in stream:
                    backoff.reset()
                    yield Received(url, follower.receive(data), follower.trouble and f"{url}: {follower.trouble}")
            reason = "the connection was closed"
        except ClientError as error:
            reason = str(error)
            refused = error if (error.status or 0) < 500 else None
        except (OSError, ValueError, HTTPException, RemoteProtocolError) as error:
            reason = reason_of(error)
        yield Disconnected(url, reason, refused)
        sleep(backoff.next_s(follower.retry_s))
