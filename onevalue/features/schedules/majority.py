"""Synchronize with a majority of the nodes, and read their clocks."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from twisted.internet import defer
from twisted.internet.defer import Deferred, DeferredList, DeferredSemaphore
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

SYNC_TIME_MAX_S: Final = 3.0
EXCHANGES_MAX: Final = 32  # at a time


async def synchronized_clocks(
    reactor: IReactorTime,
    synchronize: Callable[[str], Deferred[float | None]],
    peers: Sequence[str],
    is_enough: Callable[[Sequence[float]], bool],
) -> list[float]:
    """Merge the states of peers until their clocks are enough, all have responded, or the time is up."""
    clocks: list[float] = []
    finished: Deferred[None] = Deferred()

    def finish(_: object = None) -> None:
        if not finished.called:
            finished.callback(None)

    def note(clock: float | None) -> None:
        if clock is not None:
            clocks.append(clock)
            if is_enough(clocks):
                finish()

    semaphore = DeferredSemaphore(EXCHANGES_MAX)
    exchanges = [semaphore.run(synchronize, peer).addCallback(note) for peer in peers]
    DeferredList(exchanges, consumeErrors=True).addCallback(finish)

    def cancel_exchanges(result: Failure | None) -> Failure | None:
        for exchange in reversed(exchanges):  # or each cancelled exchange would start one that waits
            exchange.cancel()
        return result

    with suppress(defer.TimeoutError):
        await finished.addTimeout(SYNC_TIME_MAX_S, reactor).addBoth(cancel_exchanges)
    return clocks


def majority_time(clocks: Sequence[float], node_count: int) -> float | None:
    """Return the latest time that more than half of the nodes have reached; None with too few clocks."""
    if 2 * len(clocks) <= node_count:
        return None
    return sorted(clocks, reverse=True)[node_count // 2]
