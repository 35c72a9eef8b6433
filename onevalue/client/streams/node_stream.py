"""What the node of one event stream (/v1/watch) has, without I/O. event_stream.py decides what a program takes."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from math import inf
from typing import Any

from onevalue.client.responses import Reading, decode
from onevalue.client.streams.held_state import Held, changed_cursor
from onevalue.client.streams.patching import patched_reading, whole_reading
from onevalue.client.streams.sse import SILENCE_MAX_S, EventParser, ServerSentEvent
from onevalue.common.errors import InvalidResponseError
from onevalue.common.protocol.fitness import FAST_HEARTBEAT_INTERVAL_S
from onevalue.document.paths import Path
from onevalue.store.crdt.causal_parser import table_from_json
from onevalue.store.crdt.registers import patch_from_json
from onevalue.store.crdt.stamps import Stamp

STREAM_HEADERS = {"Accept": "text/event-stream", "Cache-Control": "no-cache"}

HEARTBEAT_MIN_S = 1.0
SILENT_HEARTBEATS_MAX = 2.4  # the idle timeout of a stream with announced heartbeats, in heartbeat intervals


class NodeStream:
    """Follows the node's state.

    Args:
        presented: the state that the request has named. The node omits it, and bases its first patch on it.

    Attributes:
        has_cursors: whether each state is followed by a `cursor` event.
        heartbeat_s: the interval of its most frequent heartbeats.
        state: the node's newest state, once its cursor has arrived too.
        writes: the stamps of the keys that were written since the program last had all of the node's writes. None if
            the node has not said, because it could not compare its state with the program's.
    """

    def __init__(self, presented: Held | None = None) -> None:
        self.parser = EventParser()
        self.has_cursors = False
        self.heartbeat_s = SILENCE_MAX_S / SILENT_HEARTBEATS_MAX
        self.state: Held | None = None
        self.writes: dict[Path, Stamp] | None = {}
        self._presented_until = presented.newest if presented else 0.0
        self._noted_until = 0.0
        self._reading = presented.reading if presented else None
        self._cluster_name = ""

    @property
    def older_until(self) -> float:
        """The time up to which a write at this node may precede one that the program has from elsewhere."""
        return max(self._presented_until, self._noted_until)

    def announce(self, fields: Mapping[str, Any]) -> None:
        """Take the fields of the `cursors` event."""
        # A write by a fast clock must not keep a flag off although someone turns it on from now on.
        self._presented_until = min(self._presented_until, float(fields.get("clock", inf)))
        self.has_cursors = True
        self._cluster_name = str(fields.get("cluster_name", ""))
        self.heartbeat_s = max(HEARTBEAT_MIN_S, float(fields["heartbeat_s"]))
        if "fast_heartbeat_s" in fields:
            self.heartbeat_s = max(FAST_HEARTBEAT_INTERVAL_S, float(fields["fast_heartbeat_s"]))

    def note_other_write(self, time: float) -> None:
        """Record that the program has taken a write from elsewhere since it made the request."""
        self._noted_until = max(self._noted_until, time)

    def note_taken(self) -> None:
        """Record that the program has all writes of `state`."""
        self.writes = {}

    def take_reading(self, event: ServerSentEvent) -> Reading:
        """Take a `message` or a `patch` event."""
        if event.kind == "patch":
            self._reading = patched_reading(decode(event.data), self._reading)
        else:
            self._reading = whole_reading(decode(event.data), event.last_id, self._reading)
        return self._reading

    def take_cursor(self, fields: Mapping[str, Any]) -> Held:
        """Take the fields of a `cursor` event, which complete a state."""
        if self._reading is None:
            raise InvalidResponseError("invalid response: a cursor without a state")
        last = self.state or Held(self._reading)
        hidden = patch_from_json(fields["hidden"]) if "hidden" in fields else last.hidden
        self.state = Held(self._reading, changed_cursor(last.cursor, fields["changes"]), hidden, self._cluster_name)
        if "writes" not in fields:
            self.writes = None
        elif self.writes is not None:
            self.writes.update(table_from_json([fields["writes"]]).flat())
        elif "update" in fields:  # the node's state has just become comparable with the presented cursor
            self.writes = table_from_json([fields["writes"]]).flat()
        return self.state


@contextmanager
def parsing(event: ServerSentEvent) -> Iterator[None]:
    """Turn the errors that a malformed event causes into RemoteProtocolError."""
    try:
        yield
    except AttributeError, LookupError, TypeError, ValueError, RecursionError:
        raise InvalidResponseError(f"invalid response: a malformed {event.kind} event") from None
