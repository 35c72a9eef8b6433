"""Record the readers whose checks may be unreported, so that a missing check is never taken for proof.

A client declares in the header `OneValue-Usage` whether its process reports. Otherwise one upgraded replica would vouch
for all programs of its name. A process cannot know that it will end by `os._exit`, so a short stream without a last
report at this node marks its application as partial.

A note lists these readers by name:

- flagd's providers, `watch --exec`, and any program whose reports are turned off or blocked, under the program's name.
- "some replicas of NAME", if its other replicas report.
- "some reads of NAME", if the program reads the raw document, exceeds a limit, or ends early without a last report.
- "browsers", "OFREP clients", "Redis clients" and "readers of files", by the node's options.
- "HTTP clients", once someone has read or streamed the document without a program's name.
"""

from collections.abc import Callable, Collection
from operator import attrgetter
from typing import Final

from onevalue.common.protocol.usage_report import Declaration
from onevalue.features.usage.records import Mark
from onevalue.features.usage.table import APPLICATIONS_MAX, Table
from onevalue.programs.registry import PROGRAMS_MAX, Programs
from onevalue.programs.streams.records import Application, Ending, OwnStream, Stream, UnlistedReader

SCAN_INTERVAL_S: Final = 10

SETTLED_AFTER_S: Final = 5  # a process has reported by then, and most scripts have ended

SHORT_LIFE_S: Final = 15.0
"""A process that ends this early without a last report may have sent none, like a fork that calls `os._exit`."""

LAST_REPORT_DELAY_MAX_S: Final = 3  # between the end of a stream and its process's last report, in either order
PROCESS_ID_LENGTH_MAX: Final = 64

HTTP_CLIENTS: Final = Application("HTTP clients", None)


class Readers:
    """Marks the applications of this node's streams, and its readers that have no stream. Call `tick` each second.

    Attributes:
        oldest_streams: when the oldest open stream of each application began, unless that was just now.
    """

    def __init__(
        self,
        seconds: Callable[[], int],
        table: Table,
        programs: Programs,
        unlisted: Collection[UnlistedReader],
    ) -> None:
        self.oldest_streams: dict[Application, int] = {}
        self._seconds = seconds
        self._table = table
        self._programs = programs
        self._unlisted = unlisted
        self._scan_s = seconds()
        self._unsettled_until_s = seconds()
        self._short_lived: list[OwnStream] = []  # until their last reports are overdue
        self._ended: dict[str, int] = {}  # when each process sent its last report
        programs.changed.connect(self._stream_changed)
        programs.unnamed_read.connect(lambda: table.mark(HTTP_CLIENTS, Mark.SILENT, seconds()))

    def note_last_report(self, process: str) -> None:
        if len(process) <= PROCESS_ID_LENGTH_MAX and len(self._ended) < PROGRAMS_MAX:
            self._ended[process] = self._seconds()

    def tick(self) -> None:
        now_s = self._seconds()
        self._mark_short_lived(now_s)
        if now_s <= self._unsettled_until_s or now_s >= self._scan_s:
            self._find_oldest_streams(now_s)
        if now_s >= self._scan_s:
            self._scan_s = now_s + SCAN_INTERVAL_S
            self._scan(now_s)

    def _stream_changed(self, stream: Stream) -> None:
        if not isinstance(stream, OwnStream):  # it is from an earlier run
            return
        self._table.mark(stream.application, _mark_of(stream), self._seconds())
        self._unsettled_until_s = self._seconds() + SETTLED_AFTER_S + 2
        is_short = stream.ending is Ending.CLOSED and stream.ended_s - stream.began_s < SHORT_LIFE_S
        if is_short and stream.declaration == Declaration.REPORTS:
            self._short_lived.append(stream)

    def _mark_short_lived(self, now_s: int) -> None:
        since_s = now_s - LAST_REPORT_DELAY_MAX_S
        overdue = [stream for stream in self._short_lived if stream.ended_s < since_s]
        self._short_lived = [stream for stream in self._short_lived if stream.ended_s >= since_s]
        for stream in overdue:
            of_process = self._programs.table.first_and_last_of(stream.name, stream.process)
            is_long_lived = any(_shows_long_life(other, now_s) for other in of_process)
            if stream.process not in self._ended and not is_long_lived:
                self._table.mark(stream.application, Mark.PARTIAL, now_s)
        self._ended = {process: at_s for process, at_s in self._ended.items() if now_s - at_s <= 2 * SHORT_LIFE_S}

    def _find_oldest_streams(self, now_s: int) -> None:
        oldest: dict[Application, int] = {}
        for stream in sorted(self._programs.oldest_of_each_kind(), key=attrgetter("began_s")):
            if now_s - stream.began_s >= SETTLED_AFTER_S and len(oldest) < APPLICATIONS_MAX:
                oldest.setdefault(stream.application, int(stream.began_s))
        if oldest != self.oldest_streams:
            self.oldest_streams = oldest
            self._table.announce()

    def _scan(self, now_s: int) -> None:
        for stream in self._programs.oldest_of_each_kind():
            self._table.mark(stream.application, _mark_of(stream), now_s)
        for reader in sorted(self._unlisted, key=lambda reader: reader.name):
            mark = Mark.SILENT_BROWSER if reader.gets_only_browser_flags else Mark.SILENT
            self._table.mark(Application(reader.name, None), mark, now_s)


def _shows_long_life(stream: Stream, now_s: int) -> bool:
    """A process has several streams if it has reconnected, or has tried two nodes at once and kept one."""
    return stream.ending is None or now_s - stream.began_s > 2 * SHORT_LIFE_S


def _mark_of(stream: OwnStream) -> Mark:
    if stream.declaration in {Declaration.REPORTS, Declaration.INHERITED}:
        return Mark.STREAM
    return Mark.SILENT
