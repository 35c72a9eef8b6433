"""What streams share: the response message for each selector, and the frames that carry it."""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from onevalue.features.flagd_and_ofrep.flagd_sync.grpc_messages import encode_response
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.flagd_document import FlagdDocument
from onevalue.store.rollout_stage import Place
from onevalue.store.state import State
from onevalue.store.store import Store

CACHED_SIZE_MAX: Final = 64 * 1024 * 1024
"""Bytes of cached documents, one for each selector. An evicted document is built again."""

_ENTRY_SIZE: Final = 256  # bytes that a cached document takes besides its message and selector

RECENT_WRITES_MAX: Final = 16


class Document(NamedTuple):
    flags: FlagdDocument
    message: bytes
    unmatched: tuple[str, ...] = ()  # the selector if it matches no flag, or else those of its items that match none


class Documents:
    """The response messages of one series of exports, by selector. A message lasts until one of its flags changes."""

    def __init__(self) -> None:
        self._by_selector: dict[str, Document] = {}
        self._previous: dict[str, Document] = {}  # those of the last export
        self._export: Export | None = None
        self._size = 0

    def selected_by(self, selector: str, export: Export) -> Document:
        if export is not self._export:
            self._begin(export)
        if (cached := self._by_selector.get(selector)) is not None:
            return cached
        if self._size > CACHED_SIZE_MAX:
            self._by_selector.clear()
            self._size = 0
        flags = export.flagd_document(selector)
        cached = self._previous.pop(selector, None)
        if cached is None or not cached.flags.is_same(flags):
            unmatched = [selector] if selector and not flags.names else export.unmatched(selector)
            cached = Document(flags, encode_response(flags.text), tuple(unmatched))
        self._by_selector[selector] = cached
        self._size += len(cached.message) + len(selector) + _ENTRY_SIZE
        return cached

    def _begin(self, export: Export) -> None:
        self._export = export
        self._previous = self._by_selector
        self._by_selector = {}
        self._size = 0


class StagedDocuments:
    """The documents of this host's value and, during a rollout, those of the value that this host does not read."""

    def __init__(self, store: Store, own_export: Callable[[], Export]) -> None:
        self._store = store
        self._own_export = own_export
        self._state: State | None = None
        self._is_host_in_stage = False
        self._own = Documents()
        self._other = Documents()
        self._other_export: Export | None = None

    def document(self, selector: str, place: Place | None) -> Document:
        state = self._store.current
        stage = state.stage
        if state is not self._state:
            self._other_export = None
            if stage is None:
                self._other = Documents()
            self._is_host_in_stage = stage is not None and self._store.host in stage.on
            self._state = state
        if stage is None or place is None or stage.includes(place) == self._is_host_in_stage:
            return self._own.selected_by(selector, self._own_export())
        if self._other_export is None:
            self._other_export = export(state.at(place).value)
        return self._other.selected_by(selector, self._other_export)


class RecentWrites:
    """Lets the send buffers of connections share one copy of equal output.

    h2 copies a document for each stream, and a transport holds that copy until the next reactor turn. A turn's copies
    add up to megabytes, which the allocator would take from the kernel and return in every turn.
    """

    def __init__(self) -> None:
        self._writes: deque[bytes] = deque(maxlen=RECENT_WRITES_MAX)  # not a dict: comparing is faster than hashing

    def shared(self, data: bytes) -> bytes:
        """Return a recent write that equals `data`, or else `data`."""
        for write in self._writes:
            if write == data:
                return write
        self._writes.appendleft(data)
        return data
