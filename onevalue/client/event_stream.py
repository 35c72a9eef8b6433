"""Follow the value on a node's event stream (`GET /v1/watch`).

`StateFollower` turns the bytes of a stream into states, and `JitteredBackoff` spaces out the attempts to connect. The
command `onevalue watch` and the Twisted client (`watched_value`) both use them. `EventParser` reads server-sent events
(https://html.spec.whatwg.org/multipage/server-sent-events.html, "Interpreting an event stream").
"""

import re
from dataclasses import dataclass

from onevalue.client.responses import Reading, decode, reading_of
from onevalue.common.backoff import Backoff
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Rng

SILENCE_MAX_S = 45.0
"""A stream that sends nothing for this long is given up. Nodes send a heartbeat every 15 s."""

RETRY_MIN_S = 0.25
"""Longest pause after the first failure."""

PAUSE_MAX_S = 2.0
"""Longest pause after many failures: a program hears so soon of a switch that was thrown while its node was down."""

RETRY_MAX_S = 15.0
"""Longest pause that a node can ask for."""

EVENT_SIZE_MAX = 8 * 1024 * 1024
"""Largest line, and largest data of one event, in bytes."""

_LINE_END = re.compile(rb"\r\n|\r|\n")
_BOM = b"\xef\xbb\xbf"


class StateFollower:
    """The newest state on any number of streams, one after the other.

    The state never goes back: older states, from a node that is behind, are left out. So after a reset of the cluster
    to lower generations, a new Following is needed.

    Attributes:
        reading: the newest state; None before the first.
        behind: the last state of the present stream, if its generation is below that of `reading`; else None.
    """

    def __init__(self) -> None:
        self.reading: Reading | None = None
        self.behind: Reading | None = None
        self._parser = EventParser()

    def begin(self) -> dict[str, str]:
        """Begin a new stream, and return the headers for its request."""
        self._parser = EventParser()
        self.behind = None
        known = {} if self.reading is None else {"Last-Event-ID": self.reading.tag}
        return {"Accept": "text/event-stream", "Cache-Control": "no-cache", **known}

    def receive(self, data: bytes) -> list[Reading]:
        """Return the states in these bytes that are newer than all before, in order.

        Raises:
            RemoteProtocolError: the stream is invalid. The caller must close it.
        """
        newer: list[Reading] = []
        for event in self._parser.receive(data):
            if event.kind == "message":
                reading = reading_of(decode(event.data), event.last_id)
                if self.reading is None or self.reading.state < reading.state:
                    self.reading = reading
                    newer.append(reading)
                self.behind = reading if reading.generation < self.reading.generation else None
        return newer

    @property
    def retry_s(self) -> float:
        """Pause that the last stream asked for before the next attempt; 0 if it asked for none."""
        return (self._parser.retry_ms or 0) / 1000


class JitteredBackoff(Backoff):
    """The delays between attempts to connect. Jitter keeps many clients from reconnecting together."""

    def __init__(self, rng: Rng) -> None:
        super().__init__(RETRY_MIN_S, PAUSE_MAX_S)
        self._rng = rng

    def next_s(self, asked_s: float = 0.0) -> float:
        """Return the seconds until the next attempt: at least `asked_s`, if that is no more than RETRY_MAX_S."""
        longest_s = self.failed()
        pause_s = self._rng.uniform(longest_s / 2, longest_s)
        return min(max(pause_s, asked_s), RETRY_MAX_S)


@dataclass(frozen=True)
class ServerSentEvent:
    """One event.

    Attributes:
        kind: the field `event`; "message" if there is none.
        data: the fields `data`, one on each line.
        last_id: the latest field `id` of the stream; "" if there was none.
    """

    kind: str
    data: str
    last_id: str


class EventParser:
    """Reads the events of one stream.

    Attributes:
        retry_ms: the latest field `retry` of the stream; None if there was none.
    """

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
        """Return the events that these bytes complete. An event ends with an empty line.

        Raises:
            RemoteProtocolError: a line or an event is too large. The parser cannot go on after that.
        """
        if not data:
            return []
        begin = int(self._after_cr and data.startswith(b"\n"))  # the other half of a CRLF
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
            raise RemoteProtocolError(f"a line of the event stream has more than {self._size_max} bytes")
        self._line += piece

    def _end_line(self, line: bytes) -> ServerSentEvent | None:
        if self._first:
            self._first, line = False, line.removeprefix(_BOM)
        if not line:
            return self._end_event()
        name, _, value = line.decode("utf-8", "replace").partition(":")
        value = value.removeprefix(" ")
        match name:  # a comment has the name "", and only shows that the node is alive
            case "event":
                self._kind = value
            case "data":
                self._size += len(line)
                if self._size > self._size_max:
                    raise RemoteProtocolError(f"an event of the stream has more than {self._size_max} bytes")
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
