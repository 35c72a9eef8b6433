"""What streams share: the response message for each selector, and the frames that carry it."""

import json
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from onevalue.features.flags.grpc_messages import encode_response
from onevalue.flags.export import Export, export
from onevalue.store.stage import Place
from onevalue.store.state import State
from onevalue.store.store import Store

CACHED_SIZE_MAX: Final = 64 * 1024 * 1024
_ENTRY_SIZE: Final = 256  # bytes that a cached document takes besides its message and selector

RECENT_WRITES_MAX: Final = 16


class Document(NamedTuple):
    message: bytes
    is_unmatched: bool = False  # there is a selector, and it matches no flag


class Documents:
    """The response messages of one export, by selector."""

    def __init__(self, export: Export) -> None:
        self.export = export
        self._by_selector: dict[str, Document] = {}
        self._size = 0

    def selected_by(self, selector: str) -> Document:
        if (document := self._by_selector.get(selector)) is not None:
            return document
        if self._size > CACHED_SIZE_MAX:
            self._by_selector.clear()
            self._size = 0
        is_unmatched = bool(selector) and not self.export.selected(selector)
        document = Document(encode_response(self.export.flagd_json(selector)), is_unmatched)
        self._by_selector[selector] = document
        self._size += len(document.message) + len(selector) + _ENTRY_SIZE
        return document


class StagedDocuments:
    """The documents of this host's value and, during a rollout, those of the value that this host does not read."""

    def __init__(self, store: Store, own_export: Callable[[], Export]) -> None:
        self._store = store
        self._own_export = own_export
        self._state: State | None = None
        self._is_host_in_stage = False
        self._own = Documents(export({}))
        self._other: Documents | None = None

    def document(self, selector: str, place: Place | None) -> Document:
        state = self._store.current
        stage = state.stage
        if state is not self._state:
            self._own = Documents(self._own_export())
            self._other = None
            self._is_host_in_stage = stage is not None and self._store.host in stage.on
            self._state = state
        if stage is None or place is None or stage.includes(place) == self._is_host_in_stage:
            return self._own.selected_by(selector)
        if self._other is None:
            # Parsing puts the keys in canonical order, so that all nodes serialize a response alike.
            self._other = Documents(export(json.loads(state.at(place).text), self._own.export))
        return self._other.selected_by(selector)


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
