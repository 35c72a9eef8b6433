"""Recognize clients that keep connecting and never confirm, as behind a proxy that buffers their streams.

One unconfirmed stream means little: its program may have crashed, or have chosen a faster node. But a process that
closes one after another is alive, and receives nothing.
"""

from collections.abc import Callable, Collection, Sequence
from math import inf
from operator import attrgetter
from typing import Final

from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.text.wording import first_few
from onevalue.programs.streams.records import UNCONFIRMED, Stream

RETRYING_MIN_S: Final = 5.0  # a client may try all its nodes at once, which is only one attempt
GONE_AFTER_S: Final = 60.0  # longer than a client's timeout and its pause together

_REMEDY: Final = "see its log. A proxy may be buffering the stream: in each nginx on the way, set `proxy_buffering off`"


def keeps_retrying(streams: Collection[Stream]) -> bool:
    """Return whether these streams of one process are repeated attempts, of which none has delivered the value."""
    if not streams or any(stream.tag != UNCONFIRMED for stream in streams):
        return False
    began_s = [stream.began_s for stream in streams]
    return max(began_s) - min(began_s) >= RETRYING_MIN_S


class UnconfirmedStreams:
    """An index of a table's streams that were closed before their first receipt.

    Args:
        confirmed_of: returns confirmed streams of the process with this name and id, including its last one.
    """

    def __init__(self, confirmed_of: Callable[[str, str], Sequence[Stream]]) -> None:
        self._confirmed_of = confirmed_of
        self._by_process: dict[tuple[str, str], set[Stream]] = {}

    def add(self, stream: Stream) -> None:
        if stream.process and stream.tag == UNCONFIRMED:
            self._by_process.setdefault((stream.name, stream.process), set()).add(stream)

    def remove(self, stream: Stream) -> None:
        process = stream.name, stream.process
        if streams := self._by_process.get(process):
            streams.discard(stream)
            if not streams:
                del self._by_process[process]

    def retrying(self, now: float) -> list[Stream]:
        """Return the last stream of each process that keeps retrying, sorted by program."""
        found = []
        for process, streams in self._by_process.items():
            if len(streams) == 1:
                continue  # this is only faster, for the many processes of a crash loop
            served_until_s = max((stream.ended_s for stream in self._confirmed_of(*process)), default=-inf)
            attempts = [stream for stream in streams if stream.began_s >= served_until_s]
            last = max(streams, key=attrgetter("ended_s"))
            if now - last.ended_s < GONE_AFTER_S and keeps_retrying(attempts):
                found.append(last)
        return sorted(found, key=attrgetter("program"))


def unconfirmed_problem(streams: Sequence[Stream], *, here: bool) -> Problem:
    """The node has accepted these programs' tokens, and they probably have no flags, so this fails the health check."""
    programs = list(dict.fromkeys(stream.program for stream in streams))
    text = f"a program keeps connecting, but never confirms the value: {first_few(programs, NAMED_MAX)}"
    return Problem(text, _REMEDY, here)
