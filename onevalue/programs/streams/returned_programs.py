"""Record in a lost stream that its program has returned, so that no node needs the later stream to know that.

Each node shares only its own streams. A program moves from n2 to n1, and exits. If n1 then loses its disk, a node that
starts afterwards learns only of the stream at n2, and would report the program as missing.
"""

from math import inf
from typing import Final

from onevalue.programs.registry import Programs
from onevalue.programs.streams.copies import SILENT_AFTER_S
from onevalue.programs.streams.records import REFUSED, Ending, Label, Stream

SETTLED_AFTER_S: Final = SILENT_AFTER_S
"""A namesake may turn out to replace another stream, once all members have reported theirs or count as failed."""

DISMISSED_PER_UPDATE_MAX: Final = 2000  # which takes some tens of milliseconds

_ENDED_WITH_MEMBER: Final = frozenset({Ending.STOPPED, Ending.FAILED})
"""A namesake settles only these endings. After another, a rollout must still see that the program has failed."""


class ReturnedPrograms:
    """Dismisses the lost streams of this node once later streams have replaced them. Call `update` regularly."""

    def __init__(self, programs: Programs) -> None:
        self._programs = programs
        self._lost: dict[Stream, float] = {}  # since when no namesake has been missing; infinity while one is
        programs.changed.connect(self._note)

    def _note(self, stream: Stream) -> None:
        if not stream.is_lost or stream.tag == REFUSED:
            self._lost.pop(stream, None)
        else:
            self._lost.setdefault(stream, inf)

    def update(self, now: float) -> None:
        if not self._lost:
            return
        table = self._programs.table
        incomplete = self._labels_with_missing_programs(now)
        returned = []
        for stream, since_s in list(self._lost.items()):
            if table.get(stream.id) is None:
                del self._lost[stream]
            elif table.successor_of(stream) is not None:
                returned.append(stream)
            elif stream.label in incomplete or stream.ending not in _ENDED_WITH_MEMBER:
                self._lost[stream] = inf
            elif now - since_s >= SETTLED_AFTER_S:
                returned.append(stream)
            else:
                self._lost[stream] = min(since_s, now)
        for stream in returned[:DISMISSED_PER_UPDATE_MAX]:
            table.set_ending(stream, Ending.DISMISSED, stream.ended_s, stream.tag)
            self._programs.amend(stream)

    def _labels_with_missing_programs(self, now: float) -> set[Label]:
        """Nodes may disagree about which of several namesakes is missing, so all of their streams must stay lost."""
        return {stream.label for stream, _ in self._programs.table.unreplaced(now) if stream.is_lost}
