"""Find stale switches: booleans that were turned off days ago. The history is read on demand, and the result cached."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice

from twisted.internet.defer import TimeoutError as LateError
from twisted.internet.interfaces import IReactorTime

from onevalue.common.errors import JournalError
from onevalue.document.paths import is_within, path_text
from onevalue.health.document.stale_switches import FalseKeys, SwitchOff, switch_offs
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.journal.journal import Journal
from onevalue.store.state import context_of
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
        self._false_keys = FalseKeys()
        self._known: dict[Stamp, SwitchOff] = {}

    async def serialize(self) -> list[dict[str, object]]:
        """Return the stale switches, most recently changed first."""
        self._false_keys.update(self._store.current)
        stale = self._false_keys.stale_writes(self._wall_clock())
        self._known = {stamp: self._known[stamp] for stamp in stale if stamp in self._known}
        await self._read_history([stamp for stamp in stale if stamp not in self._known])
        return list(islice(self._rows(), REPORTED_MAX))

    async def _read_history(self, unknown: list[Stamp]) -> None:
        end_s = self._clock.seconds() + READ_TIME_MAX_S
        while unknown:
            rest_s = end_s - self._clock.seconds()
            if rest_s <= 0:
                break
            some, unknown = unknown[:WRITES_READ_MAX], unknown[WRITES_READ_MAX:]
            wanted = {stamp: self._false_keys.set_by(stamp) for stamp in some}
            reading = self._journal.read(partial(switch_offs, wanted=wanted))
            try:
                self._known |= await reading.addTimeout(rest_s, self._clock)
            except JournalError, LateError:  # the next request tries again
                break

    def _rows(self) -> Iterator[dict[str, object]]:
        """Skip keys with an override, which expires anyway."""
        overridden = {override.path for override in context_of(self._store.current).overrides}
        switching = [stamp for stamp, off in self._known.items() if off.paths]
        for stamp in sorted(switching, key=lambda stamp: stamp.key, reverse=True):
            off = self._known[stamp]
            write = {**serialize_stamp(stamp), "message": off.message}
            for path in sorted(off.paths & self._false_keys.set_by(stamp)):
                if not is_within(path, overridden):
                    yield {"path": path_text(path), "names": list(path), **write}
