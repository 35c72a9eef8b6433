"""Choose the node at which a command plans, writes and confirms a change.

The command's first read goes to one URL after the other, until a node can write and does not lack a majority. In a
healthy cluster, that is the first node. Only reads are repeated, so the choice cannot apply a write twice.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus

from onevalue.client.failover import Outcome, unreachable
from onevalue.client.responses import Response


@dataclass(frozen=True, slots=True)
class Choice:
    """The chosen node's response to the first read.

    Attributes:
        urls: the chosen URL, then those that were not tried, and last those that were skipped.
        partitioned: the skipped nodes that a write at the chosen node will not reach.
        untried: the nodes after the first good one.
    """

    response: Response
    urls: Sequence[str]
    partitioned: Sequence[str]
    untried: Sequence[str]


def choose(urls: Sequence[str], read: Callable[[str], Outcome]) -> Choice:
    """Return the best node, or the first of equally good ones. Raise UnreachableError if no node serves the read."""
    tried: dict[str, Outcome] = {}
    best_url = ""
    best: Response | None = None
    for url in urls:
        outcome = tried[url] = read(url)
        if not isinstance(outcome, Response) or outcome.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            continue
        if best is None or _is_better(outcome, than=best):
            best_url = url
            best = outcome
        if _is_good(best):
            break
    if best is None:
        raise unreachable([*tried.items()])
    others = sorted(urls, key=lambda url: url in tried)
    others.remove(best_url)  # only once: a balancer's URL may be repeated, for a second attempt
    untried = [url for url in urls if url not in tried]
    return Choice(best, [best_url, *others], _partitioned_from(best, tried), untried)


def _is_good(response: Response) -> bool:
    if response.status == HTTPStatus.UNAUTHORIZED:  # a partitioned node lacks the tokens that were created since
        return False
    fitness = response.fitness
    if fitness is None or fitness.is_strict:
        return True
    return fitness.can_write and not fitness.lacks_majority


def _is_better(response: Response, than: Response) -> bool:
    """Compare a node with an earlier node that is not good."""
    earlier = than.fitness
    later = response.fitness
    if earlier is None:  # it refused the token. A node in the minority may only have missed the revocation
        return later is not None and later.has_majority is True and later.has_document
    if later is None:  # a node of 0.9, which may be able to write
        return not earlier.can_write and response.status == HTTPStatus.OK
    if not later.can_write:
        return False
    if earlier.can_write:
        return earlier.should_yield_to(later)
    return earlier.is_replaceable_by(later) or not earlier.has_document


def _partitioned_from(chosen: Response, tried: Mapping[str, Outcome]) -> list[str]:
    if chosen.fitness is None:
        return []
    partitioned = []
    for url, outcome in tried.items():
        if isinstance(outcome, Response) and outcome.fitness and outcome.fitness.should_yield_to(chosen.fitness):
            partitioned.append(url)
    return partitioned
