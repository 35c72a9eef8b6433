"""Timers for the SWIM and Serf cores, and a queue that runs long jobs in short slices.

`Timers` keeps one deadline for each key. The caller asks `next_deadline` and calls `run` when that time has come.

`WorkBacklog` does work that would hold up the node, such as merging a push/pull of thousands of members, in slices of a
few milliseconds. Packets and other timers are handled between the slices.
"""

import heapq
from collections import deque
from collections.abc import Callable, Generator
from typing import Final

ACTIONS_PER_RUN_MAX: Final = 200
"""The maximum number of timer actions per run, since thousands of suspicions may be due at once. The rest wait."""

_STALE_MAX: Final = 64  # how many replaced or cancelled timers can stay in the heap, in addition to one per live timer


class Timers:
    """A set of timers, at most one per key. Timers with equal deadlines run in the order in which they were set."""

    def __init__(self) -> None:
        self._live: dict[str, tuple[int, Callable[..., None], tuple[object, ...]]] = {}
        self._heap: list[tuple[float, int, str]] = []
        self._count = 0

    def __len__(self) -> int:
        return len(self._live)

    def set[*Args](self, key: str, at: float, action: Callable[[*Args, float], None], *args: *Args) -> None:
        """Run `action(*args, now)` once, at `at` or soon after; replace the earlier timer of this key."""
        self._count += 1
        self._live[key] = (self._count, action, args)
        heapq.heappush(self._heap, (at, self._count, key))
        if len(self._heap) > 2 * len(self._live) + _STALE_MAX:
            self._heap = [entry for entry in self._heap if self._is_live(entry)]
            heapq.heapify(self._heap)

    def cancel(self, key: str) -> None:
        self._live.pop(key, None)

    def next_deadline(self) -> float | None:
        """Return when the next action is due, in the seconds of `now`; None if no timer is set."""
        while self._heap and not self._is_live(self._heap[0]):
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def run(self, now: float) -> None:
        """Run the actions that are due at `now`, at most ACTIONS_PER_RUN_MAX.

        The number of timers at the start also limits the run, so an action that resets its own timer cannot loop.
        """
        for _ in range(min(len(self._live), ACTIONS_PER_RUN_MAX)):
            at = self.next_deadline()
            if at is None or at > now:
                return
            _, _, key = heapq.heappop(self._heap)
            _, action, args = self._live.pop(key)
            action(*args, now)

    def _is_live(self, entry: tuple[float, int, str]) -> bool:
        _, count, key = entry
        return key in self._live and self._live[key][0] == count


SLICE_COST: Final = 40
"""The work budget of one slice. Merging one push/pull entry costs 1, and takes 50 to 130 microseconds."""

SLICE_PAUSE_S: Final = 0.001  # pause between slices, in which other events are handled

BACKLOG_ENTRIES_MAX: Final = 1 << 16
"""The most entries that may wait. If the backlog is empty, one job of any size is accepted.

A further push/pull is refused.

DEPARTURE (backlog): memberlist merges each push/pull at once, and blocks everything else meanwhile.
"""

BACKLOG_WORKS_MAX: Final = 8
"""The maximum number of queued jobs. No job is larger than a stream, so this bounds the memory.

A further push/pull is refused.
"""

type Work = Generator[float, float]
"""A job: a generator that does a little work, yields its cost, and is resumed with the current time."""


class WorkBacklog:
    """Runs long jobs in order, in short slices. `key` identifies this backlog's timer in `timers`."""

    def __init__(self, timers: Timers, key: str) -> None:
        self._timers = timers
        self._key = key
        self._waiting: deque[tuple[int, Callable[[float], Work]]] = deque()
        self._work: Work | None = None
        self._entries = 0
        self._turn_end = float("-inf")
        self._cost = 0.0

    def __len__(self) -> int:
        """Return the number of entries of all unfinished jobs, including entries that are done."""
        return self._entries

    def has_room(self, entries: int) -> bool:
        if not self._waiting:
            return True
        return len(self._waiting) < BACKLOG_WORKS_MAX and self._entries + entries <= BACKLOG_ENTRIES_MAX

    def add(self, entries: int, begin: Callable[[float], Work], now: float) -> bool:
        """Queue a job. Return False, and drop it, if there is no room.

        If the backlog is empty, the first slice runs before this method returns, which completes a short job.

        Args:
            entries: the job's size, which counts towards BACKLOG_ENTRIES_MAX.
            begin: returns the job. It is called with the current time when the job reaches the front of the queue.
        """
        if not self.has_room(entries):
            return False
        self._waiting.append((entries, begin))
        self._entries += entries
        if len(self._waiting) == 1:
            self._slice(now)
        return True

    def then(self, action: Callable[[float], None], now: float) -> None:
        """Call `action(now)` after all currently queued jobs, or at once if there are none. No queue limit applies."""
        if not self._waiting:
            action(now)
        else:
            self._waiting.append((0, lambda begun: _once(action, begun)))

    def _slice(self, now: float) -> None:
        """Run one slice of work, and schedule the next if any work is left."""
        if now >= self._turn_end:
            self._turn_end = now + SLICE_PAUSE_S
            self._cost = 0.0
        try:
            while self._waiting and self._cost < SLICE_COST:
                self._cost += self._step(now)
        finally:  # a bug in one job must not stop the others
            if self._waiting:
                self._timers.set(self._key, self._turn_end, self._slice)

    def _step(self, now: float) -> float:
        """Run the next step of the first job, and return its cost. Remove the job if it is finished."""
        entries, begin = self._waiting[0]
        try:
            if self._work is None:
                self._work = begin(now)
                return next(self._work)
            return self._work.send(now)
        except StopIteration:
            self._drop_first(entries)
            return 0.0
        except BaseException:
            self._drop_first(entries)
            raise

    def _drop_first(self, entries: int) -> None:
        self._waiting.popleft()
        self._work = None
        self._entries -= entries


def _once(action: Callable[[float], None], now: float) -> Work:
    action(now)
    yield 0.0
