"""Follow the nodes without Twisted: one node's event stream, and the next node's when that one fails."""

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
"""The same for programs that read the files of the node. Older nodes ignore the parameter, and tell at once."""


class Streams(Protocol):
    """What a watch needs of `Nodes`, which depends on this module."""

    urls: Sequence[str]
    timeout_s: float
    place: HostIdentity

    def stream(
        self, url: str, path: str, headers: Mapping[str, str]
    ) -> AbstractContextManager[Response | Iterator[bytes]]:
        """Open a stream from one node."""


@dataclass(frozen=True)
class Received:
    """A node has sent something. `readings` are the newer states in it; a heartbeat has none."""

    url: str
    readings: list[Reading]


@dataclass(frozen=True)
class Disconnected:
    """A node cannot be heard, or not any more. `refusal` is the node's own answer, if it refuses."""

    url: str
    reason: str
    refusal: ClientError | None = None


def hear(
    nodes: Streams, following: StateFollower, rng: Rng, sleep: Callable[[float], object], path: str = EVENTS
) -> Iterator[Received | Disconnected]:
    """Yield what the nodes send, without end.

    Args:
        nodes: the nodes to listen to.
        following: keeps the newest state.
        rng: spreads the pauses between attempts.
        sleep: waits for some seconds.
        path: EVENTS or AFTER_FILES.
    """
    backoff = JitteredBackoff(rng)
    for url in itertools.cycle(nodes.urls):
        refused = None
        try:
            with nodes.stream(url, path, following.begin()) as stream:
                if isinstance(stream, Response):
                    raise refusal(stream)
                for data in stream:
                    backoff.reset()
                    yield Received(url, following.receive(data))
            reason = "the connection ended"
        except ClientError as error:
            reason = str(error)
            refused = error if (error.status or 0) < 500 else None
        except (OSError, ValueError, HTTPException, RemoteProtocolError) as error:
            reason = reason_of(error)
        yield Disconnected(url, reason, refused)
        sleep(backoff.next_s(following.retry_s))
