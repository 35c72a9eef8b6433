"""How a reader avoids a node that may be stale, for all clients and without I/O (docs/internals/streams.md#moves)."""

from collections.abc import Sequence
from dataclasses import replace

from onevalue.client import failover
from onevalue.client.failover import Outcome, Plan, Request
from onevalue.client.responses import Response
from onevalue.client.sse import EVENT_SIZE_MAX, EVENTS, EventParser
from onevalue.common.errors import InvalidResponseError
from onevalue.common.fitness import FITNESS_HEADER, FITNESS_REQUIRED, Fitness
from onevalue.common.usage_report import USAGE_HEADER, Declaration

FITNESS_QUERY = Request("HEAD", EVENTS, headers={FITNESS_HEADER: "true"})
"""It opens no stream, so no node of any release counts it as a program."""

QUERY_TIME_MAX_S = 2.0
OPENING_QUERY_TIME_MAX_S = 1.0  # shorter, because the program has no stream meanwhile
BLANK_QUERY_TIME_MAX_S = 4.0  # longer, because a blank node would only give the program its defaults
OPENING_QUERIES_MAX = 3
DELIVERY_TIME_MAX_S = 4.0
"""How long the old stream goes unread, waiting for the first state of the new one.

The program then stays at its node, and tries again.
"""

FAREWELL_TIME_MAX_S = 1.0
DELIVERY_SIZE_MAX = 2 * EVENT_SIZE_MAX  # a state and its cursor


class UnfitNodeError(Exception):
    """A node has declined a request of `requiring_fitness`. `fitness` is None if a proxy has removed the header."""

    def __init__(self, fitness: Fitness | None) -> None:
        super().__init__("the node may lack its cluster's writes")
        self.fitness = fitness


def asking_for_fitness(requests: Sequence[Request]) -> list[Request]:
    """Return the requests for a stream that has `unfit` events."""
    return _with_header(requests, "true")


def requiring_fitness(requests: Sequence[Request]) -> list[Request]:
    """Like `asking_for_fitness`, but a node that is already unfit declines."""
    return _with_header(requests, FITNESS_REQUIRED)


def _with_header(requests: Sequence[Request], text: str) -> list[Request]:
    return [replace(request, headers={**request.headers, FITNESS_HEADER: text}) for request in requests]


def raise_if_declined(request: Request, response: Response) -> None:
    if response.status == 412 and request.headers.get(FITNESS_HEADER) == FITNESS_REQUIRED:
        raise UnfitNodeError(response.fitness)


def alternatives_to(url: str, urls: Sequence[str]) -> Sequence[str]:
    """Return the nodes to query if this one declines a stream. The earlier URLs have had their turn."""
    later = urls[urls.index(url) + 1 :]
    return later[:OPENING_QUERIES_MAX]


def opening_query_time_s(declined: Fitness | None) -> float:
    if declined is not None and declined.is_blank:
        return BLANK_QUERY_TIME_MAX_S
    return OPENING_QUERY_TIME_MAX_S


def is_better(outcome: Outcome, ours: Fitness | None) -> bool:
    """Return whether to read from the node that has responded like this to FITNESS_QUERY."""
    if ours is None or not isinstance(outcome, Response) or outcome.fitness is None:
        return False
    return ours.should_yield_reads_to(outcome.fitness)


def program_read(urls: Sequence[str]) -> Plan:
    """Like `failover.read`, but take a blank node's initial value only if no later node has the document."""
    tried: list[tuple[str, Outcome]] = []
    for index, url in enumerate(urls):
        outcome = yield url
        if not isinstance(outcome, Response) or outcome.status >= 500:
            tried.append((url, outcome))
        elif outcome.fitness is not None and outcome.fitness.is_blank:
            return (yield from _read_past_blank(urls[index:], outcome.fitness))
        else:
            return outcome
    raise failover.unreachable(tried)


def _read_past_blank(urls: Sequence[str], blank: Fitness) -> Plan:
    for url in urls[1:]:
        outcome = yield url
        if isinstance(outcome, Response) and outcome.status < 400 and is_better(outcome, blank):
            return outcome
    return (yield from failover.read(urls))  # again, because a client goes on with the node that it tried last


def program_read_headers(urls: Sequence[str]) -> dict[str, str]:
    headers = {USAGE_HEADER: Declaration.NONE.value}
    if len(urls) > 1:
        headers[FITNESS_HEADER] = "true"
    return headers


def move_text(old_url: str, new_url: str, fitness: Fitness) -> str:
    why = "does not have its cluster's document" if fitness.is_blank else "does not reach a majority of the nodes"
    return f"moved to {new_url}, because {old_url} {why}"


class Delivery:
    """Collects the beginning of a new stream, until it has a whole state."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.is_complete = False
        self._parser = EventParser()

    def receive(self, data: bytes) -> None:
        """Raise RemoteProtocolError if the stream is invalid."""
        self.data += data
        if len(self.data) > DELIVERY_SIZE_MAX:
            raise InvalidResponseError(f"the stream has no state in its first {DELIVERY_SIZE_MAX} bytes")
        if any(event.kind == "cursor" for event in self._parser.receive(data)):
            self.is_complete = True
