"""How a reader avoids a stale or silent node, for all clients and without I/O (docs/internals/streams.md#moves).

A frozen or partitioned node keeps its connections open, so a program would wait there while a kill switch is thrown
elsewhere. `MoveTriggers` therefore starts a `Search` when heartbeats stop, or when the node says that it is unfit. The
search queries the other URLs for their fitness, and the program moves its stream to a better node.

- A program leaves only for a node of its own cluster that has just responded. Otherwise it stays where it is.
- Queries open no stream, so no node counts a searching program twice.
- The new stream must deliver a state before the old one is given up.
- The program then says farewell to the old node, which would otherwise take the move for an exit.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from math import inf
from typing import NamedTuple

from onevalue.client.node_choice.addresses import RESPONSE_TIME_MAX_S, Addresses
from onevalue.client.node_choice.cluster_names import OUTVOTING_URLS_MIN, ClusterNames
from onevalue.client.plans import TIMED_OUT, Outcome, Request
from onevalue.client.responses import Response
from onevalue.client.streams.delivery import require_own_cluster
from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.held_state import founded_of
from onevalue.client.streams.sse import EVENTS
from onevalue.common.protocol.fitness import (
    FAST_HEARTBEATS_HEADER,
    FASTEST_HEARTBEATS,
    FITNESS_HEADER,
    FITNESS_REQUIRED,
    Fitness,
)
from onevalue.common.types import Rng

FITNESS_QUERY = Request("HEAD", EVENTS, headers={FITNESS_HEADER: "true"})
"""It opens no stream, so no node of any release counts it as a program."""

SILENT_HEARTBEATS = (1.4, 1.8)
"""The silence that starts a search, in fast heartbeats. It is a range, which spreads the moves of many programs."""

SEARCH_PAUSE_MAX_S = (3.0, 5.0)
"""While a stream stays silent, the pause after each search doubles up to a time in this range."""

RECOVERY_HEARTBEATS = 20
"""A node that resumes is busy with the queries that it has missed, so its next heartbeats may be late too.

For this many of them, the client expects only RECOVERY_INTERVAL_S. Quick searches would keep a small node overloaded.
"""

RECOVERY_INTERVAL_S = 1.5

FARTHER_RATIO = 1.5
"""A query that times out has measured the node's distance. If that calls for this much more time, it is repeated."""

QUERY_TIME_MAX_S = 2.0
OPENING_QUERY_TIME_MAX_S = 1.0  # shorter, because the program has no stream meanwhile
BLANK_QUERY_TIME_MAX_S = 4.0  # longer, because a blank node would only give the program its defaults
NAME_QUERY_TIME_MAX_S = 0.5  # shorter still, because the program only waits for a second opinion
OPENING_QUERIES_MAX = 3
DELIVERY_TIME_MAX_S = 4.0
"""How long the old stream goes unread, waiting for the first state of the new one.

The program then stays at its node, and tries again.
"""

FAREWELL_TIME_MAX_S = 12.0
"""How long the old connection stays open for an unconfirmed farewell. A stalled node would take its end for an exit."""

FAREWELL_RETRY_S = 1.0


class UnfitNodeError(Exception):
    """A node has declined a request of `requiring_fitness`. `fitness` is None if a proxy has removed the header."""

    def __init__(self, fitness: Fitness | None) -> None:
        super().__init__("the node may lack its cluster's writes")
        self.fitness = fitness


def asking_for_fitness(requests: Sequence[Request]) -> list[Request]:
    """Return the requests for a stream that has `unfit` events and fast heartbeats."""
    return _with_header(requests, "true")


def requiring_fitness(requests: Sequence[Request]) -> list[Request]:
    """Like `asking_for_fitness`, but a node that is already unfit declines."""
    return _with_header(requests, FITNESS_REQUIRED)


def _with_header(requests: Sequence[Request], text: str) -> list[Request]:
    headers = {FITNESS_HEADER: text, FAST_HEARTBEATS_HEADER: FASTEST_HEARTBEATS}
    return [replace(request, headers={**request.headers, **headers}) for request in requests]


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

    Attributes:
        is_needed: False once the reason for the search has passed. No move may begin then.
    """

    def __init__(self, names: ClusterNames, url: str, ours: Fitness | None, queries: Iterable[Query]) -> None:
        self.is_needed = True
        self._names = names
        self._url = url
        self._ours = ours
        self._queries = queries

    def __iter__(self) -> Iterator[Query]:
        for query in self._queries:
            if self.is_needed:
                yield query

    def note_data(self) -> None:
        """Record that the old stream has had data."""

    def finds_better(self, query: Query, outcome: Outcome) -> bool:
        if not isinstance(outcome, Response) or outcome.fitness is None:
            return False
        self._names.note(query.url, outcome.fitness.cluster_name)
        if self._ours is None or not self.is_needed:
            return False
        # The client's name decides. It differs from its node's if most of the other URLs have been renamed.
        ours = replace(self._ours, cluster_name=self._names.own)
        if ours.should_yield_reads_to(outcome.fitness):
            return True
        return outcome.fitness.lacks_majority and ours.is_replaceable_by(outcome.fitness) and self._settles_for(query)

    def _settles_for(self, _query: Query, /) -> bool:
        """Return whether to move to a node of the same cluster that lacks a majority."""
        return False

    def move_text(self, new_url: str) -> str:
        return f"moved to {new_url}, because {self._url} {self._complaint()}"

    def _complaint(self) -> str:
        if self._ours is not None and self._ours.is_blank:
            return "does not have its cluster's document"
        return "does not reach a majority of the nodes"


class _SilenceSearch(Search):
    """Its first query goes to the silent node. Any sign of life from that node ends the search.

    A node that misses a short query may be farther away than was known, and then gets a longer one at once. Otherwise
    it may only be busy, so it gets a full one after the others.
    A node without a majority is the last resort, and gets a second query after all others. It may be the last survivor,
    at which the operator is about to throw a switch.
    """

    def __init__(
        self, names: ClusterNames, addresses: Addresses, url: str, ours: Fitness, queries: Iterable[Query]
    ) -> None:
        self._addresses = addresses
        self._waiting = deque(queries)
        super().__init__(names, url, ours, self._in_turn())
        self._outnumbered: list[Query] = []
        self._accepts_minority = False

    def _in_turn(self) -> Iterator[Query]:
        while self._waiting:
            yield self._waiting.popleft()
        self._accepts_minority = True
        yield from self._outnumbered

    def note_data(self) -> None:
        self.is_needed = False

    def finds_better(self, query: Query, outcome: Outcome) -> bool:
        if query.url != self._url:
            has_timed_out = not isinstance(outcome, Response) and outcome.reason == TIMED_OUT
            if has_timed_out and query.time_s < QUERY_TIME_MAX_S:
                self._repeat(query)
            return super().finds_better(query, outcome)
        if isinstance(outcome, Response) and outcome.status < 500:  # a proxy reports a dead node with 502 to 504
            self.is_needed = False
        return False

    def _repeat(self, query: Query) -> None:
        time_s = self._addresses.response_time_s(query.url)
        if time_s >= FARTHER_RATIO * query.time_s:
            self._waiting.appendleft(Query(query.url, time_s))
        else:
            self._waiting.append(Query(query.url, QUERY_TIME_MAX_S))

    def _settles_for(self, query: Query, /) -> bool:
        if not self._accepts_minority:
            self._outnumbered.append(Query(query.url, QUERY_TIME_MAX_S))
        return self._accepts_minority

    def _complaint(self) -> str:
        return "does not respond"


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


class MoveTriggers:
    """Says when the client of one stream should search for a better node."""

    def __init__(
        self,
        follower: StateFollower,
        names: ClusterNames,
        addresses: Addresses,
        url: str,
        urls: Sequence[str],
        rng: Rng,
    ) -> None:
        self._follower = follower
        self._addresses = addresses
        self._names = names
        self._url = url
        self._queries = [Query(other, QUERY_TIME_MAX_S) for other in urls if other != url]
        self._silent_heartbeats = rng.uniform(*SILENT_HEARTBEATS)
        self._pause_s = 0.0  # after the last search, unless data has arrived since
        self._pause_max_s = rng.uniform(*SEARCH_PAUSE_MAX_S)
        self._recovery_left = 0  # in heartbeats

    @property
    def silence_s(self) -> float:
        """How long the stream may be silent before `after_silence` applies; infinity without fast heartbeats."""
        if self._follower.fast_heartbeat_s is None or not self._queries:
            return inf
        interval_s = self._follower.fast_heartbeat_s
        if self._recovery_left:
            interval_s = max(interval_s, RECOVERY_INTERVAL_S)
        return max(self._pause_s, self._silent_heartbeats * interval_s)

    def note_data(self) -> None:
        if self._pause_s:
            self._recovery_left = RECOVERY_HEARTBEATS
        elif self._recovery_left:
            self._recovery_left -= 1
        self._pause_s = 0.0

    def after_data(self) -> Search | None:
        """Return a search if the node has just reported that it is unfit."""
        if self._follower.unfit is None:
            return None
        return Search(self._names, self._url, self._follower.unfit, self._queries)

    def after_silence(self) -> Search:
        """Return a search that treats the node like a partitioned one which has the program's document."""
        queries = self._queries_after_silence()
        self._pause_s = min(2 * self.silence_s, self._pause_max_s)
        reading = self._follower.reading
        ours = Fitness(can_write=True, has_majority=False, has_document=False)
        if reading is not None:
            ours = replace(ours, has_document=reading.state.count > 0, founded=founded_of(reading))
        return _SilenceSearch(self._names, self._addresses, self._url, ours, queries)

    def _queries_after_silence(self) -> list[Query]:
        """The first search is quick, because the next URL may be silent too. If it fails, the nodes may be busy."""
        if self._pause_s or self._recovery_left:
            return [Query(self._url, RESPONSE_TIME_MAX_S), *self._queries]
        own_s = self._addresses.response_time_s(self._url)  # also the best guess for a URL of unknown distance
        *earlier, last = self._queries
        quick = [Query(query.url, max(own_s, self._addresses.response_time_s(query.url))) for query in earlier]
        return [Query(self._url, own_s), *quick, last]
