"""How a reader avoids a stale node, for all clients and without I/O (docs/internals/streams.md#moves).

A partitioned node keeps its connections open, so a program would stay there. When the node says that it is unfit, a
`Search` therefore queries the other URLs for their fitness, and the program moves its stream to a better node.

- A program leaves only for a node of its own cluster that has just responded. Otherwise it stays where it is.
- Queries open no stream, so no node counts a searching program twice.
- The new stream must deliver a state before the old one is given up.
- The program then says farewell to the old node, which would otherwise take the move for an exit.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from onevalue.client.node_choice.cluster_names import OUTVOTING_URLS_MIN, ClusterNames
from onevalue.client.plans import Outcome, Request
from onevalue.client.responses import Response
from onevalue.client.streams.delivery import require_own_cluster
from onevalue.client.streams.sse import EVENTS
from onevalue.common.protocol.fitness import (
    FITNESS_HEADER,
    FITNESS_REQUIRED,
    Fitness,
)

FITNESS_QUERY = Request("HEAD", EVENTS, headers={FITNESS_HEADER: "true"})
"""It opens no stream, so no node of any release counts it as a program."""

QUERY_TIME_MAX_S = 2.0
OPENING_QUERY_TIME_MAX_S = 1.0  # shorter, because the program has no stream meanwhile
BLANK_QUERY_TIME_MAX_S = 4.0  # longer, because a blank node would only give the program its defaults
NAME_QUERY_TIME_MAX_S = 0.5  # shorter still, because the program only waits for a second opinion
OPENING_QUERIES_MAX = 3
DELIVERY_TIME_MAX_S = 4.0  # for the first state of a new stream. The program then stays at its node, and tries again

FAREWELL_TIME_MAX_S = 12.0
"""How long the old connection stays open for an unconfirmed farewell. A stalled node would take its end for an exit."""

FAREWELL_RETRY_S = 1.0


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
    return [request.with_header(FITNESS_HEADER, text) for request in requests]


def raise_if_declined(request: Request, response: Response) -> None:
    if response.status == 412 and request.headers.get(FITNESS_HEADER) == FITNESS_REQUIRED:
        raise UnfitNodeError(response.fitness)


def alternatives_to(url: str, urls: Sequence[str]) -> Sequence[str]:
    """Return the nodes to query if this one declines a stream. The earlier URLs have had their turn."""
    later = urls[urls.index(url) + 1 :]
    return later[:OPENING_QUERIES_MAX]


def is_confirmed(farewell: Outcome) -> bool:
    return isinstance(farewell, Response) and farewell.status == 200


class Query(NamedTuple):
    """Send FITNESS_QUERY to `url`, and wait for at most `time_s`."""

    url: str
    time_s: float


class Search:
    """One round of queries for a better node than that at `url`. Iterate, and pass each outcome to `finds_better`.

    Args:
        ours: the fitness of that node; None if it is unknown.
    """

    def __init__(self, names: ClusterNames, url: str, ours: Fitness | None, queries: Iterable[Query]) -> None:
        self._names = names
        self._url = url
        self._ours = ours
        self._queries = queries

    def __iter__(self) -> Iterator[Query]:
        return iter(self._queries)

    def finds_better(self, query: Query, outcome: Outcome) -> bool:
        if not isinstance(outcome, Response) or outcome.fitness is None:
            return False
        self._names.note(query.url, outcome.fitness.cluster_name)
        if self._ours is None:
            return False
        # The client's name decides. It differs from its node's if most of the other URLs have been renamed.
        ours = replace(self._ours, cluster_name=self._names.own)
        return ours.should_yield_reads_to(outcome.fitness)

    def move_text(self, new_url: str) -> str:
        return f"moved to {new_url}, because {self._url} {self._complaint()}"

    def _complaint(self) -> str:
        if self._ours is not None and self._ours.is_blank:
            return "does not have its cluster's document"
        return "does not reach a majority of the nodes"


def search_after_refusal(names: ClusterNames, url: str, alternatives: Sequence[str], ours: Fitness | None) -> Search:
    """Return the search that follows an UnfitNodeError. Raise RemoteProtocolError if that node is foreign."""
    time_s = OPENING_QUERY_TIME_MAX_S
    if ours is not None:
        names.note(url, ours.cluster_name)
        require_own_cluster(names, url)
        if ours.is_blank:
            time_s = BLANK_QUERY_TIME_MAX_S
    return Search(names, url, ours, [Query(other, time_s) for other in alternatives])


def name_check(names: ClusterNames, url: str, urls: Sequence[str]) -> Search:
    """Return a search that only learns cluster names, for a client whose first stream has just given it its own.

    A new program would otherwise stay with staging, if its first URL led there.
    """
    return Search(names, url, None, _until_agreement(names, url, list(dict.fromkeys(urls))))


def _until_agreement(names: ClusterNames, url: str, urls: Sequence[str]) -> Iterator[Query]:
    if not names.own or len(urls) < OUTVOTING_URLS_MIN:
        return
    at = urls.index(url)
    for other in [*urls[at + 1 :], *urls[:at]]:
        yield Query(other, NAME_QUERY_TIME_MAX_S)
        if not names.is_foreign(other):
            return


def search_for_better(names: ClusterNames, url: str, urls: Sequence[str], ours: Fitness) -> Search:
    """Return the search that follows an `unfit` event."""
    return Search(names, url, ours, [Query(other, QUERY_TIME_MAX_S) for other in urls if other != url])
