"""Decide which programs have returned, from the streams of one name and address.

A name is not an identity: workers share one, and every Node.js program is `grpc-node-js`. So the beginnings and ends of
the streams are replayed in order. A new stream first replaces one that its program closed just before, as when a worker
is recycled. Only otherwise does it replace a missing one. In the other order, recycling would hide missing programs.
"""

from bisect import bisect_left
from collections.abc import Collection
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter
from typing import Final, NamedTuple

from onevalue.programs.streams import Ending, Stream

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
    """Return the streams of `ended` that none of `begun` replaces."""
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
    return replay.result()


@dataclass
class _Replay:
    """Each list is in the order of time.

    Attributes:
        additional: the new streams that have replaced none.
        recycled_s: when a new stream last replaced a closed one.
    """

    closed: list[Stream] = field(default_factory=list)
    missing: list[Stream] = field(default_factory=list)
    additional: list[Stream] = field(default_factory=list)
    recycled_s: float = -inf

    def end(self, stream: Stream) -> None:
        if stream.ending is Ending.CLOSED:
            self.closed.append(stream)
        elif stream.process or not self._has_returned_early(stream):
            self.missing.append(stream)

    def begin(self, stream: Stream) -> None:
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
                del self.additional[index]
                return True
        return False

    def result(self) -> list[Unreplaced]:
        result = [Unreplaced(stream) for stream in self.closed]
        for stream in self.missing:
            # A program with a process id would have been recognized.
            is_ambiguous = not stream.process and stream.ended_s <= self.recycled_s
            result.append(Unreplaced(stream, is_ambiguous))
        return result
