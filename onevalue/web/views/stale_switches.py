"""Find stale switches: booleans that were turned off days ago. The history is read on demand, and the result cached."""

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import TimeoutError as LateError
from twisted.internet.interfaces import IReactorTime

from onevalue.common.errors import JournalError
from onevalue.document.paths import path_text
from onevalue.health.stale_switches import SwitchOff, stale_switches_in, switch_offs
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.journal.journal import Journal
from onevalue.store.store import Store
from onevalue.web.views.merges import serialize_stamp

WRITES_READ_MAX = 32
"""The number of writes read from the history per batch. Batches are small because commits wait for the same thread."""

READ_TIME_MAX_S = 1.0
"""The timeout for reading the history, so that the rest of the status is available while the disk hangs."""

REPORTED_MAX = 100


class StaleSwitches:
    """Finds the keys that past writes turned from true to false, and caches the result for each write."""

    def __init__(self, clock: IReactorTime, wall_clock: Callable[[], float], store: Store, journal: Journal) -> None:
        self._clock = clock
        self._wall_clock = wall_clock
        self._store = store
        self._journal = journal
        self._known: dict[Stamp, SwitchOff] = {}

    async def serialize(self) -> list[dict[str, object]]:
        """Return the stale switches, most recently changed first."""
        wanted = stale_switches_in(self._store.current, self._wall_clock())
        self._known = {stamp: off for stamp, off in self._known.items() if stamp in wanted}
        unknown = [stamp for stamp in wanted if stamp not in self._known]
        end_s = self._clock.seconds() + READ_TIME_MAX_S
        while unknown:
            rest_s = end_s - self._clock.seconds()
            if rest_s <= 0:
                break
            some, unknown = unknown[:WRITES_READ_MAX], unknown[WRITES_READ_MAX:]
            reading = self._journal.read(partial(switch_offs, wanted={stamp: wanted[stamp] for stamp in some}))
            try:
                self._known |= await reading.addTimeout(rest_s, self._clock)
            except (JournalError, LateError):  # the next request tries again
                break
        found: list[dict[str, object]] = []
        for stamp in sorted(wanted, key=lambda stamp: stamp.key, reverse=True):
            off = self._known.get(stamp)
            if off is None:
                continue
            for path in sorted(off.paths.intersection(wanted[stamp])):
                key = {"path": path_text(path), "names": list(path)}
                found.append({**key, **serialize_stamp(stamp), "message": off.message})
        return found[:REPORTED_MAX]
