"""Pace the documents of one sync stream, so that the last write of a burst always takes effect.

Java's provider queues five documents and drops any further one, although its HTTP/2 library acknowledges them all.
So a stream gets BURST_DOCUMENTS at once, and then one per interval. A busy program can be slower than any interval, so
after a longer burst the newest document is repeated. Nothing shows when the queue has room again, so there are several
repetitions, with growing pauses.
"""

from math import inf
from typing import Final

BURST_DOCUMENTS: Final = 3

PARSED_SIZE_PER_S: Final = 100_000
"""How fast a provider is assumed to parse. Java's is two to three times as fast on an idle machine."""

INTERVAL_MIN_S: Final = 1.0
INTERVAL_MAX_S: Final = 4.0  # less than the time after which `status --check` fails for a program that is behind
QUIET_MIN_S: Final = 3.0  # a burst ends after this long without a document, or later if they are large

REPEAT_PAUSES: Final = (1, 3, 9)
"""The pause before each repetition, as a multiple of the time that ends a burst."""

_LOSSLESS: Final = (b"grpc-python/", b"grpc-node-js/", b"grpc-go/")


def needs_pacing(user_agent: bytes) -> bool:
    """Return False only for the providers that are known to apply every document that they receive."""
    return not user_agent.startswith(_LOSSLESS)


class Pacer:
    """A token bucket for documents.

    Attributes:
        next_s: the earliest time for the next document.
        repeat_s: when to send the last document again, if at all.
    """

    def __init__(self) -> None:
        self.next_s = -inf
        self.repeat_s = inf
        self._refilled_s = -inf  # when the bucket is full again
        self._burst_length = 0
        self._burst_end_s = -inf
        self._quiet_s = QUIET_MIN_S
        self._pauses_left: tuple[int, ...] = ()

    def sent(self, size: int, now: float) -> None:
        """Record a new document."""
        parse_time_s = size / PARSED_SIZE_PER_S
        interval_s = min(max(parse_time_s, INTERVAL_MIN_S), INTERVAL_MAX_S)
        self._refilled_s = max(self._refilled_s, now) + interval_s
        self.next_s = min(self._refilled_s - (BURST_DOCUMENTS - 1) * interval_s, now + interval_s)
        if now >= self._burst_end_s:
            self._burst_length = 0
        self._burst_length += 1
        if self._burst_length > BURST_DOCUMENTS:
            self._pauses_left = REPEAT_PAUSES
        self._quiet_s = max(QUIET_MIN_S, 2 * parse_time_s)
        self._burst_end_s = inf
        self.repeat_s = inf

    def received(self, now: float) -> None:
        """Record that the program has acknowledged all documents. A frozen one begins to parse them only now."""
        self._burst_end_s = now + self._quiet_s
        if self._pauses_left:
            self.repeat_s = now + self._pauses_left[0] * self._quiet_s

    def repeated(self) -> None:
        self._burst_length = 0
        self._pauses_left = self._pauses_left[1:]
        self.repeat_s = inf
