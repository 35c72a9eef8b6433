"""Parse a node's event stream (`GET /v1/watch`), without I/O.

`StateFollower` turns the stream's bytes into states, and `JitteredBackoff` spaces out reconnections. All clients use
both classes. `EventParser` implements server-sent events
(https://html.spec.whatwg.org/multipage/server-sent-events.html, "Interpreting an event stream").
"""

import re
from dataclasses import dataclass

from onevalue.client.receipts import Receipts
from onevalue.client.responses import Reading, decode, reading_of
from onevalue.common.backoff import Backoff
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Rng

SILENCE_MAX_S = 45.0  # Idle timeout of a stream. Nodes send a heartbeat every 15 s.
RETRY_MIN_S = 0.25  # the maximum reconnection delay after the first failure

PAUSE_MAX_S = 2.0
"""Maximum delay after repeated failures. It bounds how long a program misses a change once its node is back."""

RETRY_MAX_S = 15.0  # the longest reconnection delay that a node can request
EVENT_SIZE_MAX = 8 * 1024 * 1024  # maximum size of a line, and of an event's data, in bytes
_LINE_END = re.compile(rb"\r\n|\r|\n")
_BOM = b"\xef\xbb\xbf"


def supersedes(new: Reading, held: Reading, *, is_rebuilt: bool = False) -> bool:
    """Return whether a program that holds one state should move on to another.

    Generations order the states of one cluster, but restart when it is rebuilt. A later write time proves nothing: a
    lagging member may have a write by a fast clock, or a concurrent one. `founded` never decreases from a state to its
    successors, so a state that was founded later cannot precede the held one. Strict states and those of release 0.3
    lack that field. `is_rebuilt` says that the voters of a strict cluster have nothing as new as the held state.
    """
    if held.state.count and not new.state.count:
        return False  # an initial value
    founded, ours = (each if isinstance(each := r.document.get("founded"), float) else 0.0 for r in (new, held))
    if is_rebuilt or 0 < (ours or held.state.time) < founded:
        return True
    is_left_over = 0 < founded < ours and new.state.time <= held.state.time  # on a host that survived the old cluster
    return held.state < new.state and not is_left_over


class StateFollower:
    """Tracks the newest state across successive streams, and drops the older states of a lagging node.

    Attributes:
        reading: the newest state; None before the first. Its initial value may come from before a fork.
        trouble: why the last state of the current stream was dropped; None if it was not.
        has_received: whether any stream has had a state.
        receipts: those of the current stream; None unless there is a `program` name, and the node asks for them.
    """

    def __init__(self, reading: Reading | None = None, program: str | None = None) -> None:
        self.reading = reading
        self.receipts: Receipts | None = None
        self._program = {} if program is None else {"OneValue-Program": _quoted(program[:64])}
        self.trouble: str | None = None
        self.has_received = self._is_rebuilt = False
        self._parser = EventParser()

    def begin(self) -> dict[str, str]:
        """Start a new stream, and return the headers for its request."""
        self._parser, self.trouble, self._is_rebuilt, self.receipts = EventParser(), None, False, None
        names = ("OneValue-Held", "Last-Event-ID") if self.has_received else ("OneValue-Held",)
        known = {} if self.reading is None else dict.fromkeys(names, self.reading.tag)
        return {"Accept": "text/event-stream", "Cache-Control": "no-cache", **self._program, **known}

    def receive(self, data: bytes) -> list[Reading]:
        """Parse `data`, and return the states that supersede all earlier ones, in order.

        Raises:
            RemoteProtocolError: the stream is invalid. The caller must close it.
        """
        newer: list[Reading] = []
        for event in self._parser.receive(data):
            self._is_rebuilt |= event.kind == "rebuilt"
            if event.kind == "receipts" and self.receipts is None:
                self.receipts = Receipts(event.data)
            if event.kind == "message":
                reading, held = reading_of(decode(event.data), event.last_id), self.reading
                self.has_received, self.trouble = True, None
                if held is None or supersedes(reading, held, is_rebuilt=self._is_rebuilt):
                    self.reading, self._is_rebuilt = reading, False
                    newer.append(reading)
                elif reading.state != held.state:
                    what = f"an older state, {reading.tag}" if reading.state.count else "only its initial value"
                    self.trouble = f"the node has {what}; keeping {held.tag}"
            if self.receipts is not None and self.reading is not None:
                self.receipts.hold(self.reading.tag)
        return newer

    @property
    def retry_s(self) -> float:
        """The reconnection delay that the last stream requested, or 0."""
        return (self._parser.retry_ms or 0) / 1000


def _quoted(name: str) -> str:
    return re.sub(rb"[^\w.-]", lambda found: b"%%%02X" % found[0][0], name.encode(errors="replace")).decode()


class JitteredBackoff(Backoff):
    """Exponential backoff with jitter, which keeps many clients from reconnecting at once."""

    def __init__(self, rng: Rng) -> None:
        super().__init__(RETRY_MIN_S, PAUSE_MAX_S)
        self._rng = rng

    def next_s(self, asked_s: float = 0.0) -> float:
        """Return the delay before the next attempt: at least `asked_s`, but capped at RETRY_MAX_S."""
        longest_s = self.failed()
        pause_s = self._rng.uniform(longest_s / 2, longest_s)
        return min(max(pause_s, asked_s), RETRY_MAX_S)


@dataclass(frozen=True)
class ServerSentEvent:
    """`kind` is the `event` field or "message", and `last_id` the stream's latest `id` field or empty."""

    kind: str
    data: str
    last_id: str


class EventParser:
    """An incremental parser for one event stream. `retry_ms` is the stream's latest `retry` field."""

    def __init__(self, size_max: int = EVENT_SIZE_MAX) -> None:
        self._size_max = size_max
        self.retry_ms: int | None = None
        self._line = bytearray()
        self._first = True
        self._after_cr = False
        self._kind = ""
        self._data: list[str] = []
        self._size = 0
        self._last_id = ""

    def receive(self, data: bytes) -> list[ServerSentEvent]:
        """Return the events that `data` completes. An event ends with an empty line.

        Raises:
            RemoteProtocolError: a line or an event is too large. The parser is unusable afterwards.
        """
        if not data:
            return []
        begin = int(self._after_cr and data.startswith(b"\n"))  # the second half of a CRLF
        self._after_cr = data.endswith(b"\r")
        head, *more = _LINE_END.split(data[begin:])
        self._extend(head)
        events: list[ServerSentEvent] = []
        for piece in more:
            line = bytes(self._line)
            self._line.clear()
            event = self._end_line(line)
            if event is not None:
                events.append(event)
            self._extend(piece)
        return events

    def _extend(self, piece: bytes) -> None:
        if len(self._line) + len(piece) > self._size_max:
            raise RemoteProtocolError(f"a line of the event stream exceeds {self._size_max} bytes")
        self._line += piece

    def _end_line(self, line: bytes) -> ServerSentEvent | None:
        if self._first:
            self._first, line = False, line.removeprefix(_BOM)
        if not line:
            return self._end_event()
        name, _, value = line.decode("utf-8", "replace").partition(":")
        value = value.removeprefix(" ")
        match name:  # comments, used as heartbeats, have the name ""
            case "event":
                self._kind = value
            case "data":
                self._size += len(line)
                if self._size > self._size_max:
                    raise RemoteProtocolError(f"an event in the stream exceeds {self._size_max} bytes")
                self._data.append(value)
            case "id" if "\0" not in value:
                self._last_id = value
            case "retry" if value.isascii() and value.isdecimal() and len(value) <= len(str(2**63)):
                self.retry_ms = int(value)
        return None

    def _end_event(self) -> ServerSentEvent | None:
        kind, data = self._kind, self._data
        self._kind, self._data, self._size = "", [], 0
        return ServerSentEvent(kind or "message", "\n".join(data), self._last_id) if data else None
