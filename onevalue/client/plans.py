"""Requests to several nodes, described without I/O, so that the blocking and the Twisted client share each decision.

A plan is a generator. It yields a `Wait`, which lists the attempts that should be in flight. Its runner starts the new
attempts, abandons those that the list omits, and sends back the first attempt that finishes. The runners are
`blocking/plan_runner.py` and `twisted/plan_runner.py`.
"""

import math
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from onevalue.client.responses import Response

TIMED_OUT = "timed out"
CLOSED = "the connection was closed without a response"
TRUNCATED = "the connection was closed in the middle of the response"
RESET = "Connection reset by peer"


@dataclass(frozen=True)
class Request:
    """A request that can be sent to any node. `path` starts with a slash and includes the query."""

    method: str
    path: str
    body: bytes | None = None
    headers: Mapping[str, str] = field(default_factory=dict)

    def with_header(self, name: str, text: str) -> Request:
        return replace(self, headers={**self.headers, name: text})


@dataclass(frozen=True)
class NotSent:
    """Outcome: the connection failed, so the node did not receive the request."""

    reason: str
    port_note: str = field(default="", compare=False)  # follows the reason in a message; see `urls.port_note`


@dataclass(frozen=True)
class Lost:
    """Outcome: the node may have received the request, but no complete response arrived."""

    reason: str


type Outcome = Response | NotSent | Lost


def is_disconnect(outcome: Outcome) -> bool:
    """Return whether the request was lost before its timeout, as when a node closes an idle connection just then."""
    return isinstance(outcome, Lost) and outcome.reason != TIMED_OUT


@dataclass(frozen=True, eq=False)
class Attempt:
    """One request to one URL. It finishes within `timeout_s`, apart from the lookup of the URL's name."""

    url: str
    request: Request
    timeout_s: float


class Finished(NamedTuple):
    attempt: Attempt
    outcome: Outcome


@dataclass(frozen=True)
class Wait:
    """Wait until one of these attempts has finished. The result is None if `time_s` passes first.

    A request that is unsafe to repeat must be awaited alone and without a time limit, as `exchange` does. Without any
    attempt, this is a pause, whose reason is `why`.
    """

    attempts: Sequence[Attempt]
    time_s: float = math.inf
    why: str = ""


type Plan[_T] = Generator[Wait, Finished | None, _T]


def exchange(url: str, request: Request, timeout_s: float) -> Plan[Outcome]:
    finished = yield Wait([Attempt(url, request, timeout_s)])
    assert finished is not None, "the wait has no time limit"
    return finished.outcome


def exchange_with_each(
    urls: Iterable[str],
    request: Request,
    time_s: float,
    seconds: Callable[[], float],
    time_left_s: Callable[[Mapping[str, Outcome]], float] = lambda _: math.inf,
) -> Plan[dict[str, Outcome]]:
    """Send a request that is safe to repeat to each distinct URL, concurrently. Return within `time_s`.

    `time_left_s` gets the outcomes so far whenever one arrives, and may shorten the wait for the rest.
    """
    end_s = seconds() + time_s
    timeouts: dict[str, Outcome] = dict.fromkeys(urls, Lost(TIMED_OUT))
    outcomes: dict[str, Outcome] = {}
    attempts = [Attempt(url, request, time_s) for url in timeouts]
    while attempts:
        finished = yield Wait([*attempts], max(0.0, end_s - seconds()))
        if finished is None:
            break
        attempts.remove(finished.attempt)
        outcomes[finished.attempt.url] = finished.outcome
        end_s = min(end_s, seconds() + time_left_s(outcomes))
    return timeouts | outcomes
