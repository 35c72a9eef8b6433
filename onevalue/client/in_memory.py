"""The result of `onevalue.watch()`: an in-memory copy of the value, kept up to date by a background thread."""

import logging
import math
import os
import secrets
import threading
import time
import weakref
from collections.abc import AsyncIterator, Callable, Generator, Iterator

from onevalue.client.event_stream import StateFollower
from onevalue.client.flags import FlagReader
from onevalue.client.http import STREAMING
from onevalue.client.responses import Reading
from onevalue.client.subscription import Disconnected, Received, Streams, subscribe
from onevalue.common.errors import UnreachableError
from onevalue.common.signals import Signal
from onevalue.document.values import Value

_LOG = logging.getLogger("onevalue")


class Watched(FlagReader):
    """The newest state received from any node, updated until `stop` is called.

    The first use starts the thread and waits for the first state. After that, reads never block, and work even while no
    node responds. The object is fork-safe: the first use in each process waits again.

    Reads are monotonic, even after failover to a lagging node, but follow a rebuilt cluster from its first write.
    During a rollout, the object holds the value meant for the host of the first node that responded.

    Args:
        nodes: the nodes to subscribe to, one at a time.
        default: the value until a node first responds. If None, reading raises UnreachableError until then.

    Attributes:
        trouble: why there is no connection, or why the node's state is ignored. None during the first attempt.
    """

    def __init__(self, nodes: Streams, default: Value = None, name: str | None = None) -> None:
        super().__init__()
        self.trouble: str | None = None
        self._nodes, self._name = nodes, name
        self._default = default
        self._whole: Reading | None = None  # including any rollout
        self._reading: Reading | None = None  # as this host sees it
        self._change: Reading | None = None  # the last state that changed the value
        self._received_at = -math.inf
        self._observers: Signal[[Reading]] = Signal(lambda _: _LOG.exception("an observer of the value failed"))
        self._wakers: Signal[[]] = Signal(lambda _: None)  # a waker raises if its asyncio loop has closed
        self._reset_thread_state()
        _ALL.add(self)

    @property
    def value(self) -> Value:
        """The value. Raises like `reading`, unless there is a default."""
        reading = self._newest()
        if reading is None and self._default is not None:
            return self._default
        return self._require(reading).value

    @property
    def reading(self) -> Reading:
        """The full state. Raises UnreachableError if no node has ever responded."""
        return self._require(self._newest())

    @property
    def staleness_s(self) -> float:
        """Seconds since a node last sent anything, including its heartbeat every 15 s; infinity if none has."""
        return time.monotonic() - self._received_at

    def observe(self, observer: Callable[[Reading], object]) -> Callable[[], None]:
        """Call `observer` in the background thread for each new value, logging errors. Return an unsubscriber."""
        disconnect = self._observers.connect(observer)
        self._start()
        return disconnect

    def __iter__(self) -> Iterator[Reading]:
        """Yield the current state and then each new value, until `stop`. Intermediate states may be skipped."""
        changed = threading.Event()
        for reading in self._changes(changed.set):
            if reading is None:
                changed.wait()
                changed.clear()
            else:
                yield reading

    async def __aiter__(self) -> AsyncIterator[Reading]:
        """Like `__iter__`, for asyncio."""
        import asyncio  # noqa: PLC0415  # only needed here

        loop, changed = asyncio.get_running_loop(), asyncio.Event()
        changes = self._changes(lambda: loop.call_soon_threadsafe(changed.set))
        try:
            for reading in changes:
                if reading is None:
                    await changed.wait()
                    changed.clear()
                else:
                    yield reading
        finally:
            changes.close()

    def stop(self) -> None:
        """Stop watching, and keep the last value. The thread exits on the node's next message, within 15 s."""
        self._stopping.set()
        self._known.set()
        self._wakers.send()

    def _document(self) -> Value:
        reading = self._reading if self._known.is_set() else self._newest()
        return self._default if reading is None else reading.state.value

    def _changes(self, wake: Callable[[], object]) -> Generator[Reading | None, None, None]:
        """Yield each newer state, or None if there is none yet. `wake` is called when one arrives."""
        disconnect = self._wakers.connect(wake)
        shown = None
        try:
            self._start()
            while not self._stopping.is_set():
                reading = self._change
                yield None if reading is shown else reading
                shown = reading
        finally:
            disconnect()

    def _newest(self) -> Reading | None:
        """Return the newest state. The first call waits until a node responds, all fail, or the timeout expires."""
        if self._thread is None:
            self._start()
        if not self._known.is_set():
            self._known.wait(max(0.0, self._wait_until - time.monotonic()))
        return self._reading

    def _require(self, reading: Reading | None) -> Reading:
        if reading is None:
            raise UnreachableError(self.trouble or "no node has responded yet")
        return reading

    def _reset_thread_state(self) -> None:
        """Create the thread state. Also needed after a fork, which drops threads and can leave locks held."""
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        self._known = threading.Event()
        self._wait_until = math.inf
        if self._observers:
            self._start()

    def _start(self) -> None:
        with self._lock:
            if self._thread is None and not self._stopping.is_set():
                self._wait_until = time.monotonic() + self._nodes.timeout_s
                self._thread = threading.Thread(target=self._follow, name="onevalue", daemon=True)
                self._thread.start()

    def _follow(self) -> None:
        failures, is_streaming, follower = 0, False, StateFollower(self._whole, self._name)
        for event in subscribe(self._nodes, follower, secrets.SystemRandom(), self._stopping.wait):
            if self._stopping.is_set():
                return
            match event:
                case Received():
                    self.trouble = event.trouble
                    self._received_at = time.monotonic()
                    for reading in event.readings:
                        self._receive(reading)
                    if follower.has_received:  # after a fork, the state may be no news
                        self._known.set()
                    if event.readings or is_streaming:  # response headers alone prove nothing
                        failures = -1  # a working stream that ends is not a failure
                    is_streaming = True
                case Disconnected():
                    self.trouble = f"{event.url}: {event.reason}"
                    is_streaming = False
                    failures += 1
                    if failures == len(self._nodes.urls):
                        self._continue_offline()

    def _continue_offline(self) -> None:
        """Unblock readers with whatever value is available. Warn once per outage."""
        if self._reading is not None or self._default is not None:
            what = "the default" if self._reading is None else "the last value"
            _LOG.warning("no node is reachable, continuing with %s: %s", what, self.trouble)
        self._known.set()

    def _receive(self, reading: Reading) -> None:
        self._whole, self._reading = reading, self._nodes.place.read(reading)
        self._known.set()
        if self._change is not None and self._change.state.text == self._reading.state.text:
            return
        self._change = reading = self._reading
        self._observers.send(reading)
        self._wakers.send()


_ALL: weakref.WeakSet[Watched] = weakref.WeakSet()


def _after_fork() -> None:
    for sock in list(STREAMING):  # or the parent's stream would outlive the parent, and look like a frozen program
        sock.close()
    for watched in list(_ALL):
        if not watched._stopping.is_set():  # noqa: SLF001  # same module
            watched._reset_thread_state()  # noqa: SLF001  # same module


if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(after_in_child=_after_fork)
