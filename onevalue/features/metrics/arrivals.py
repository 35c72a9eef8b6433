"""What the metrics say of the states that come from other nodes."""

from collections.abc import Callable

from onevalue.common.metrics import LATENCIES_S, Histogram
from onevalue.store.store import Change, Source, Store

SPREAD_BOUNDS_S = (*LATENCIES_S, 30.0, 60.0, 300.0, 3600.0)

_FRESH = (Source.EVENT, Source.NOTIFY, Source.ANTI_ENTROPY)
"""Sources whose states were written while this node was up. What a node learns when it joins may be of any age."""


class Arrivals:
    """Measures how states come to this node, from now on.

    Args:
        store: the value.
        wall_clock: seconds since 1970.

    Attributes:
        merges: number of accepted states by source; own writes have `Source.SET`.
        replicator: seconds from a write on another node to its arrival here, by the wall clocks of the two hosts.
    """

    def __init__(self, store: Store, wall_clock: Callable[[], float]) -> None:
        self.merges = dict.fromkeys(Source, 0)
        self.replicator = Histogram(SPREAD_BOUNDS_S)
        self._wall_clock = wall_clock
        store.observe(self._changed)

    def _changed(self, change: Change) -> None:
        self.merges[change.source] += 1
        if change.source in _FRESH and change.new.time:
            self.replicator.observe(max(0.0, self._wall_clock() - change.new.time))  # the other clock may be ahead
