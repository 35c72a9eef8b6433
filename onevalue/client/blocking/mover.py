"""Move a blocking subscription's stream to a better node. client/twisted/mover.py does the same with Twisted."""

import threading
import time
from dataclasses import dataclass

from onevalue.client.blocking.stream_attempt import Attempt, Streams, better_urls
from onevalue.client.blocking.threads import start_thread
from onevalue.client.plans import Request
from onevalue.client.streams import moves
from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.moves import MoveTriggers, Search

SEARCH_CHECK_INTERVAL_S = 0.05
"""How often an idle reader checks on a search. Only closing its connection could wake it, and that must stay open."""


@dataclass(frozen=True)
class Moved:
    """The stream has moved to a better node, without an outage. `text` says so for the log."""

    attempt: Attempt
    text: str


class Mover:
    """Looks for the successor of one stream, in a thread of its own. Once it has one, the old stream's read fails.

    Attributes:
        lock: the reader must hold it to feed the follower, and must stop once `moved` is set. The new node compares
            its state with the cursor in the request, so it could undo a state that the program took after that.
    """

    def __init__(
        self, nodes: Streams, follower: StateFollower, path: str, old: Attempt, triggers: MoveTriggers
    ) -> None:
        self.lock = threading.Lock()
        self.moved: Moved | None = None
        self._nodes = nodes
        self._follower = follower
        self._path = path
        self._old = old
        self._triggers = triggers
        self._new: Attempt | None = None
        self._search: Search | None = None  # only the reader's thread sets and clears this
        self._has_searched = False
        self._has_ended = False
        old.link.on_idle = self._on_idle

    def note_data(self) -> None:
        """Record that the old stream has had data. The reader calls this before it takes the lock."""
        self._triggers.note_data()
        if self._search is not None:
            self._search.note_data()

    def prepare_read(self) -> None:
        """Start any search that the last data calls for, and set when the next read counts as idle."""
        self._forget_finished_search()
        if self._search is None and (search := self._triggers.after_data()):
            self._start(search)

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

    def _on_idle(self) -> None:
        if self.moved is not None:
            raise ConnectionAbortedError("the stream has moved")
        if self._search is None:
            self._start(self._triggers.after_silence())
        else:
            self._forget_finished_search()

    def _forget_finished_search(self) -> None:
        if self._has_searched and self.moved is None:
            self._search = None
        if self._search is None:
            self._old.link.idle_s = self._triggers.silence_s

    def _start(self, search: Search) -> None:
        self._has_searched = False
        if start_thread(lambda: self._run(search)):
            self._search = search
            self._old.link.idle_s = SEARCH_CHECK_INTERVAL_S

    def _run(self, search: Search) -> None:
        try:
            for url, address in better_urls(self._nodes, search):
                with self.lock:
                    if self._has_ended or not search.is_needed:
                        return
                    if new := self._open(url, address):
                        self.moved = Moved(new, search.move_text(url))
                        return
        finally:
            self._has_searched = True

    def _open(self, url: str, address: str | None) -> Attempt | None:
        """Return a stream that has delivered a state in time."""
        finished = threading.Event()
        new = Attempt(self._nodes, url, lambda _: finished.set())
        new.link.known_address = address  # a lookup could take longer than the whole delivery may
        self._new = new
        new.start_until_state(moves.asking_for_fitness(self._follower.requests(self._path)))
        if finished.wait(moves.DELIVERY_TIME_MAX_S) and new.error is None and not self._has_ended:
            return new
        new.close()
        return None


def leave(nodes: Streams, old: Attempt, farewell: Request | None) -> None:
    """Close a stream that has moved, in another thread, once its node has confirmed the farewell."""
    if farewell is None or not start_thread(lambda: _say_farewell(nodes, old, farewell)):
        old.close()


def _say_farewell(nodes: Streams, old: Attempt, farewell: Request) -> None:
    end_s = time.monotonic() + moves.FAREWELL_TIME_MAX_S
    try:
        while not old.link.is_interrupted and (left_s := end_s - time.monotonic()) > 0:
            if moves.is_confirmed(nodes.send(old.url, farewell, left_s - nodes.timeout_s)):
                return
            time.sleep(moves.FAREWELL_RETRY_S)
    finally:
        old.close()
