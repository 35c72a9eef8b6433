"""The table of streams: those of this node, and copies of those that other members share."""

from collections import Counter, OrderedDict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from itertools import islice
from math import inf
from typing import Final

from onevalue.programs.streams.proxy_disconnects import ProxyDisconnects
from onevalue.programs.streams.reconnections import Unreplaced, unreplaced
from onevalue.programs.streams.records import REFUSED, REMEMBERED_S, UNCONFIRMED, Ending, Label, Stream
from onevalue.programs.streams.unconfirmed import UnconfirmedStreams

CLOSED_MAX: Final = 60_000
LOST_MAX: Final = 120_000
"""Bounds for ended streams, of about 500 bytes each. They are separate, so that exits cannot evict missing programs.

On overflow, the oldest are forgotten, and the count is incomplete.
"""


@dataclass(slots=True)
class _Process:
    """The first and the last stream with one process id."""

    first: Stream
    last: Stream


class StreamTable:
    """Indexes streams by name and address, and remembers which are unreplaced until one of their namesakes changes.

    Attributes:
        overflowed_s: when a bound last evicted a stream before its time.
        closings: how many streams have been closed so far.
    """

    def __init__(self) -> None:
        self.overflowed_s = -inf
        self.closings = 0
        self.proxy_disconnects = ProxyDisconnects()
        self.unconfirmed = UnconfirmedStreams(self.first_and_last_of)
        self._by_id: dict[str, Stream] = {}
        self._by_label: dict[Label, dict[str, Stream]] = {}
        self._processes: dict[tuple[str, str], _Process] = {}  # by name and process id
        self._open_by_address: Counter[str] = Counter()
        self._open_by_name: Counter[str] = Counter()
        self._closed: OrderedDict[str, Stream] = OrderedDict()  # these two are roughly in the order of ending
        self._lost: OrderedDict[str, Stream] = OrderedDict()
        self._unreplaced: dict[Label, list[Unreplaced]] = {}
        self._exited: dict[Label, list[Stream]] = {}  # apart, because a deployment leaves thousands
        self._outdated: set[Label] = set()

    def __iter__(self) -> Iterator[Stream]:
        """Iterate without the placeholders of refused programs, which say nothing about any change."""
        return (stream for stream in self._by_id.values() if stream.tag != REFUSED)

    def with_placeholders(self) -> list[Stream]:
        return list(self._by_id.values())

    def get(self, stream_id: str) -> Stream | None:
        return self._by_id.get(stream_id)

    def namesakes(self, label: Label) -> Collection[Stream]:
        """Return the streams with this name and address, including placeholders."""
        return self._by_label.get(label, {}).values()

    def first_and_last_of(self, name: str, process_id: str) -> tuple[Stream, ...]:
        """Return those confirmed streams of a process; () if it has none."""
        process = self._processes.get((name, process_id))
        return () if process is None else (process.first, process.last)

    def successor_of(self, stream: Stream) -> Stream | None:
        """Return the last stream of the same process, if that is a later stream, and was not refused."""
        process = self._processes.get((stream.name, stream.process))
        if process is None or process.last is stream or process.last.tag == REFUSED:
            return None
        return process.last

    def has_open_stream(self, address: str) -> bool:
        return address in self._open_by_address

    def has_open_stream_named(self, name: str) -> bool:
        return name in self._open_by_name

    @property
    def is_empty(self) -> bool:
        return not self._by_id

    def closed_after(self, closings: int) -> Iterator[Stream]:
        return islice(reversed(self._closed.values()), self.closings - closings)

    def closed_span_s(self, now: float) -> float:
        """Return how far back the table has all closed streams."""
        if len(self._closed) < CLOSED_MAX:
            return REMEMBERED_S
        return min(REMEMBERED_S, now - next(iter(self._closed.values())).ended_s)

    def has_local_streams(self) -> bool:
        return any(not address for _, address in self._by_label)

    def add(self, stream: Stream) -> None:
        """Add a stream with a new id."""
        self._by_id[stream.id] = stream
        self._by_label.setdefault(stream.label, {})[stream.id] = stream
        if stream.process and stream.tag != UNCONFIRMED:
            self._add_to_process(stream)
        self._index(stream)

    def set_ending(self, stream: Stream, ending: Ending | None, ended_s: float, tag: str) -> None:
        """End a stream of this table. With None and infinity, reopen one whose member has come back."""
        self._unindex(stream)
        stream.ending = ending
        stream.ended_s = ended_s
        stream.tag = tag
        self._index(stream)

    def remove(self, stream: Stream) -> None:
        self._unindex(stream)
        del self._by_id[stream.id]
        del self._by_label[stream.label][stream.id]
        if not self._by_label[stream.label]:
            del self._by_label[stream.label]
            self._outdated.discard(stream.label)
            self._unreplaced.pop(stream.label, None)
            self._exited.pop(stream.label, None)
        process = self._processes.get((stream.name, stream.process))
        if process is not None and process.last is stream:
            del self._processes[stream.name, stream.process]

    def prune(self, now: float) -> None:
        for ended, length_max in ((self._closed, CLOSED_MAX), (self._lost, LOST_MAX)):
            while ended:
                oldest = next(iter(ended.values()))
                if now - oldest.ended_s < REMEMBERED_S:
                    if len(ended) <= length_max:
                        break
                    self.overflowed_s = now
                self.remove(oldest)

    def unreplaced(self, now: float) -> list[Unreplaced]:
        """Return the ended streams whose programs may still run, and have not returned to any member."""
        self._refresh(now)
        results = (result for group in self._unreplaced.values() for result in group)
        return [result for result in results if now - result.stream.ended_s < REMEMBERED_S]

    def exited(self, now: float, within_s: float) -> list[Stream]:
        """Return the streams that their own programs have recently closed, and that no later stream has replaced."""
        self._refresh(now)
        return [stream for group in self._exited.values() for stream in group if now - stream.ended_s < within_s]

    def _refresh(self, now: float) -> None:
        self.prune(now)
        for label in list(self._outdated):
            self._replay(label)

    def _replay(self, label: Label) -> None:
        self._outdated.discard(label)
        begun = []
        ended = []
        for stream in self.namesakes(label):
            if stream.tag == UNCONFIRMED:
                continue
            # The streams of one process replace each other, so only its first and its last concern namesakes.
            process = self._processes.get((stream.name, stream.process))
            if stream.tag != REFUSED and (process is None or process.first is stream):
                begun.append(stream)
            if stream.ending is not None and (process is None or process.last is stream):
                ended.append(stream)
        self._unreplaced.pop(label, None)
        self._exited.pop(label, None)
        for result in unreplaced(begun, ended):
            if result.stream.ending is Ending.CLOSED and not self.proxy_disconnects.includes(result.stream):
                self._exited.setdefault(label, []).append(result.stream)
            else:
                self._unreplaced.setdefault(label, []).append(result)

    def _add_to_process(self, stream: Stream) -> None:
        process = self._processes.setdefault((stream.name, stream.process), _Process(stream, stream))
        self._outdated |= {process.first.label, process.last.label}
        # A placeholder replaces no namesake, so it yields to the first real stream.
        if (stream.tag == REFUSED, stream.began_s) < (process.first.tag == REFUSED, process.first.began_s):
            process.first = stream
        if stream.began_s >= process.last.began_s:
            process.last = stream

    def _index(self, stream: Stream) -> None:
        self._outdated |= self.proxy_disconnects.add(stream)
        self.unconfirmed.add(stream)
        self._outdated.add(stream.label)
        if stream.ending is None:
            self._open_by_address[stream.address] += 1
            self._open_by_name[stream.name] += 1
        elif stream.ending is Ending.CLOSED:
            self._closed[stream.id] = stream
            self.closings += 1
        else:
            self._lost[stream.id] = stream

    def _unindex(self, stream: Stream) -> None:
        self._outdated |= self.proxy_disconnects.remove(stream)
        self.unconfirmed.remove(stream)
        self._outdated.add(stream.label)
        self._closed.pop(stream.id, None)
        self._lost.pop(stream.id, None)
        if stream.ending is None:
            _decrement(self._open_by_address, stream.address)
            _decrement(self._open_by_name, stream.name)


def _decrement(counts: Counter[str], key: str) -> None:
    counts[key] -= 1
    if not counts[key]:
        del counts[key]
