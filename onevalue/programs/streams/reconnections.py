"""Decide which programs have returned, from the streams of one name and address.

A name is not an identity: workers share one, and every Node.js program is `grpc-node-js`. So the beginnings and ends of
the streams are replayed in order. A new stream first replaces one that its program closed just before, as when a worker
is recycled. Only otherwise does it replace a missing one. In the other order, recycling would hide missing programs.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import chain
from math import inf
from operator import attrgetter
from typing import Final, NamedTuple

from onevalue.programs.streams.records import Ending, Stream

REPLACEMENT_TIME_MAX_S: Final = 5.0

CLOCK_ERROR_MAX_S: Final = 2.0
"""Times from another member are late by the delay of its message, so a return can seem to precede the loss."""

# The order of events with equal times.
_BEGINS_AND_ENDS: Final = 0
_ENDS: Final = 1
_BEGINS: Final = 2


class Unreplaced(NamedTuple):
    """An ended stream that no later one has replaced.

    Attributes:
        is_ambiguous: whether the program may have returned after all, just as a namesake exited.
    """

    stream: Stream
    is_ambiguous: bool = False


def unreplaced(begun: Collection[Stream], ended: Collection[Stream]) -> list[Unreplaced]:
    """Return the streams of `ended` that none of `begun` replaces. Streams that name the same host match first."""
    ended_by_host = _by_hostname(ended)
    begun_by_host = _by_hostname(begun)
    ambiguous = set()
    for hostname in ended_by_host.keys() & begun_by_host.keys() - {""}:
        replay = _replayed(begun_by_host[hostname], ended_by_host[hostname])
        ambiguous |= {stream for stream, is_ambiguous in replay.result() if is_ambiguous}
        ended_by_host[hostname] = [*replay.closed, *replay.missing]
        begun_by_host[hostname] = [stream for stream in begun_by_host[hostname] if stream not in replay.successors]
    # A pod may return under a new name.
    replay = _replayed([*chain(*begun_by_host.values())], [*chain(*ended_by_host.values())])
    return [Unreplaced(stream, is_ambiguous or stream in ambiguous) for stream, is_ambiguous in replay.result()]


def _by_hostname(streams: Collection[Stream]) -> dict[str, list[Stream]]:
    groups = defaultdict(list)
    for stream in streams:
        groups[stream.traits.hostname].append(stream)
    return groups


def _replayed(begun: Collection[Stream], ended: Collection[Stream]) -> _Replay:
    earliest_s = min((stream.ended_s for stream in ended), default=inf) - CLOCK_ERROR_MAX_S
    events = [(stream.ended_s, _ENDS, stream) for stream in ended]
    for stream in begun:
        if stream.began_s >= earliest_s:
            kind = _BEGINS_AND_ENDS if stream.ended_s <= stream.began_s else _BEGINS
            events.append((stream.began_s, kind, stream))
    events.sort(key=lambda event: event[:2])

    replay = _Replay()
    for _, kind, stream in events:
        if kind == _ENDS:
            replay.end(stream)
        else:
            replay.begin(stream)
    return replay


@dataclass
class _Replay:
    """Each list is in the order of time.

    Attributes:
        additional: the new streams that have replaced none.
        successors: the new streams that have replaced one, even in a slow restart.
        recycled_s: when a new stream last replaced a closed one.
    """

    closed: list[Stream] = field(default_factory=list)
    missing: list[Stream] = field(default_factory=list)
    additional: list[Stream] = field(default_factory=list)
    successors: set[Stream] = field(default_factory=set)
    recycled_s: float = -inf

    def end(self, stream: Stream) -> None:
        if stream.ending is Ending.CLOSED:
            self.closed.append(stream)
        elif stream.process or not self._has_returned_early(stream):
            self.missing.append(stream)

    def begin(self, stream: Stream) -> None:
        if self.closed or self.missing:
            self.successors.add(stream)
        first_recent = bisect_left(self.closed, stream.began_s - REPLACEMENT_TIME_MAX_S, key=attrgetter("ended_s"))
        if first_recent < len(self.closed):
            del self.closed[first_recent]
            self.recycled_s = stream.began_s
        elif self.missing:
            self.missing.pop()  # the latest, or forgetting an old one would change the result for the others
        else:
            self.additional.append(stream)
            if self.closed:
                self.closed.pop()  # a slow restart

    def _has_returned_early(self, lost: Stream) -> bool:
        """Use up an additional stream that another member seems to have got just before this one was lost."""
        for index in reversed(range(len(self.additional))):
            stream = self.additional[index]
            if lost.ended_s - stream.began_s > CLOCK_ERROR_MAX_S:
                break
            if stream.member != lost.member and stream.began_s > lost.began_s:
                self.successors.add(self.additional.pop(index))
                return True
        return False

    def result(self) -> list[Unreplaced]:
        result = [Unreplaced(stream) for stream in self.closed]
        for stream in self.missing:
            # A program with a process id would have been recognized.
            is_ambiguous = not stream.process and stream.ended_s <= self.recycled_s
            result.append(Unreplaced(stream, is_ambiguous))
        return result
