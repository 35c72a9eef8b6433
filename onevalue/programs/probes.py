"""Ask programs to confirm their value again, and count for how long each has not responded."""

from collections import deque
from collections.abc import Collection
from math import ceil, inf
from typing import Final, NamedTuple

from onevalue.programs.streams import OwnStream

TICK_S: Final = 1.0
PROBES_PER_TICK: Final = 1000

FREEZE_TICKS: Final = 10
"""A program is frozen if it ignores a probe for this many ticks. Unlike seconds, ticks stop while the node stalls."""


class _Probe(NamedTuple):
    sent_s: float
    tick: int


class Prober:
    """Probes the streams in rounds, so that the interval grows with their number."""

    def __init__(self) -> None:
        self._tick = 0
        self._round: deque[OwnStream] = deque()
        self._unanswered: dict[OwnStream, _Probe] = {}  # the first of each stream

    @property
    def is_in_round(self) -> bool:
        return bool(self._round)

    def tick(self, streams: Collection[OwnStream], now: float) -> None:
        self._tick += 1
        self._unanswered = {
            stream: probe
            for stream, probe in self._unanswered.items()
            if stream.ending is None and stream.responded_s < probe.sent_s
        }
        if not self._round:
            self._round.extend(stream for stream in streams if stream.stage_host and stream.version is not None)
        for _ in range(min(len(self._round), PROBES_PER_TICK)):
            stream = self._round.popleft()
            if stream.probe is not None:
                self._unanswered.setdefault(stream, _Probe(now, self._tick))
                stream.probe()

    def silent_since_s(self, stream: OwnStream) -> float:
        """Return the time of the stream's first unanswered probe; infinity if there is none."""
        probe = self._unanswered.get(stream)
        if probe is None or stream.responded_s >= probe.sent_s:
            return inf
        return probe.sent_s

    def frozen(self) -> set[OwnStream]:
        """Return the streams that were frozen at the last tick."""
        return {stream for stream, probe in self._unanswered.items() if self._tick - probe.tick >= FREEZE_TICKS}


def probe_interval_s(stream_count: int) -> float:
    return TICK_S * max(1, ceil(stream_count / PROBES_PER_TICK))
