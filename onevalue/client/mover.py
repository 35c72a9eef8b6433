"""Move a blocking subscription's stream to a better node. twisted/mover.py does the same with Twisted."""

import threading
from collections.abc import Sequence
from dataclasses import dataclass

from onevalue.client.event_stream import StateFollower
from onevalue.client.moves import (
    DELIVERY_TIME_MAX_S,
    FAREWELL_TIME_MAX_S,
    QUERY_TIME_MAX_S,
    asking_for_fitness,
    move_text,
)
from onevalue.client.stream_attempt import Attempt, Streams, better_urls
from onevalue.client.threads import start_thread
from onevalue.common.fitness import Fitness


@dataclass(frozen=True)
class Moved:
    """The stream has moved to a better node, without an outage. `text` says so for the log."""

    attempt: Attempt
    text: str


class Mover:
    """Looks for the successor of one stream, in a thread of its own. Once it has one, it interrupts that stream.

    Attributes:
        lock: the reader must hold it to feed the follower, and must stop once `moved` is set. The new node compares
            its state with the cursor in the request, so it could undo a state that the program took after that.
    """

    def __init__(self, nodes: Streams, follower: StateFollower, path: str, old: Attempt, urls: Sequence[str]) -> None:
        self.lock = threading.Lock()
        self.moved: Moved | None = None
        self._nodes = nodes
        self._follower = follower
        self._path = path
        self._old = old
        self._other_urls = [url for url in urls if url != old.url]
        self._new: Attempt | None = None
        self._is_searching = False
        self._has_ended = False

    def search(self, fitness: Fitness) -> None:
        """Try each other node once, unless the last search still runs."""
        if self._is_searching:
            return
        self._is_searching = True
        if not start_thread(lambda: self._search(fitness)):
            self._is_searching = False

    def finish(self) -> Moved | None:
        """Wait for a move that has begun, and start no other. The caller must close the result's stream."""
        with self.lock:
            self._has_ended = True
            self._new = None
            return self.moved

    def interrupt(self) -> None:
        """Abandon a move that `finish` has not returned. This takes no lock."""
        self._has_ended = True
        if (new := self._new) is not None:
            new.link.interrupt()

    def _search(self, fitness: Fitness) -> None:
        try:
            for url, address in better_urls(self._nodes, self._other_urls, fitness, QUERY_TIME_MAX_S):
                with self.lock:
                    if self._has_ended:
                        return
                    if new := self._open(url, address):
                        self.moved = Moved(new, move_text(self._old.url, url, fitness))
                        self._leave()
                        return
        finally:
            self._is_searching = False

    def _open(self, url: str, address: str | None) -> Attempt | None:
        """Return a stream that has delivered a state in time."""
        finished = threading.Event()
        new = Attempt(self._nodes, url, lambda _: finished.set())
        new.link.known_address = address  # a lookup could take longer than the whole delivery may
        self._new = new
        new.start_until_delivery(asking_for_fitness(self._follower.requests(self._path)))
        if finished.wait(DELIVERY_TIME_MAX_S) and new.error is None and not self._has_ended:
            return new
        new.close()
        return None

    def _leave(self) -> None:
        if farewell := self._follower.farewell():
            self._nodes.send(self._old.url, farewell, FAREWELL_TIME_MAX_S - self._nodes.timeout_s)
        self._old.link.interrupt()
