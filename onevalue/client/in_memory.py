"""The value in the memory of a plain Python program, kept up to date by a thread: what `onevalue.watch()` returns."""

import logging
import math
import os
import secrets
import threading
import time
import weakref
from collections.abc import AsyncIterator, Callable, Generator, Iterator

from onevalue.client.event_stream import StateFollower
from onevalue.client.responses import Reading
from onevalue.client.subscription import Disconnected, Received, Streams, hear
from onevalue.common.errors import UnreachableError
from onevalue.common.signals import Signal
from onevalue.document.values import Value

_LOG = logging.getLogger("onevalue")


class Watched:
    """The newest state that any node has sent, until `stop`.

    The thread starts at the first use, which waits for the first state. From then on reading takes no time, and works
    while no node answers. A server may make and use this object, and fork: in each process the first use waits again.

    The state never goes back, even if the next node is behind. So after a reset of the cluster to lower generations, a
    new Watched is needed. While hosts read different values, it is that of the first node that answered.

    Args:
        nodes: the nodes to hear, one at a time.
        default: the value for as long as no node has ever answered; None if reading shall raise UnreachableError.

    Attributes:
        trouble: why no node is heard now; None if one is, or if the first attempt has not ended.
    """

    def __init__(self, nodes: Streams, default: Value = None) -> None:
        self.trouble: str | None = None
        self._nodes = nodes
        self._default = default
        self._whole: Reading | None = None  # as the nodes hold it
        self._reading: Reading | None = None  # as this host reads it
        self._change: Reading | None = None  # the last one with another value
        self._heard_at = -math.inf
        self._observers: Signal[[Reading]] = Signal(lambda _: _LOG.exception("an observer of the value failed"))
        self._wakers: Signal[[]] = Signal(lambda _: None)  # a waker raises if its asyncio loop has closed
        self._before_first_use()
        _ALL.add(self)

    @property
    def value(self) -> Value:
        """The value. Raise as `reading`, unless there is a default."""
        reading = self._newest()
        if reading is None and self._default is not None:
            return self._default
        return self._demand(reading).value

    @property
    def reading(self) -> Reading:
        """The whole state. Raise UnreachableError if no node has ever answered."""
        return self._demand(self._newest())

    @property
    def staleness_s(self) -> float:
        """Seconds since a node last sent anything, such as its heartbeat every 15 s; infinity before the first time."""
        return time.monotonic() - self._heard_at

    def observe(self, observer: Callable[[Reading], object]) -> Callable[[], None]:
        """Call `observer` with each new value, in the thread, and log its errors. Return a function that ends this."""
        disconnect = self._observers.connect(observer)
        self._begin()
        return disconnect

    def __iter__(self) -> Iterator[Reading]:
        """Yield the present state, and wait for each new value, until `stop`. States in between may be left out."""
        news = threading.Event()
        for reading in self._changes(news.set):
            if reading is None:
                news.wait()
                news.clear()
            else:
                yield reading

    async def __aiter__(self) -> AsyncIterator[Reading]:
        """Do the same for asyncio."""
        import asyncio  # noqa: PLC0415  # most programs that get here have it

        loop, news = asyncio.get_running_loop(), asyncio.Event()
        changes = self._changes(lambda: loop.call_soon_threadsafe(news.set))
        try:
            for reading in changes:
                if reading is None:
                    await news.wait()
                    news.clear()
                else:
                    yield reading
        finally:
            changes.close()

    def stop(self) -> None:
        """Stop watching, and keep the last value. The thread ends when the node sends something: within 15 s."""
        self._stopping.set()
        self._known.set()
        self._wakers.send()

    def _changes(self, wake: Callable[[], object]) -> Generator[Reading | None, None, None]:
        """Yield each newer state, and None when there is none yet. `wake` is called when there is."""
        disconnect = self._wakers.connect(wake)
        shown = None
        try:
            self._begin()
            while not self._stopping.is_set():
                reading = self._change
                yield None if reading is shown else reading
                shown = reading
        finally:
            disconnect()

    def _newest(self) -> Reading | None:
        """Return the newest state. At first, wait until a node has answered, all have failed, or time is up."""
        if self._thread is None:
            self._begin()
        if not self._known.is_set():
            self._known.wait(max(0.0, self._patience_ends - time.monotonic()))
        return self._reading

    def _demand(self, reading: Reading | None) -> Reading:
        if reading is None:
            raise UnreachableError(self.trouble or "no node has answered yet")
        return reading

    def _before_first_use(self) -> None:
        """Make what a forked process needs anew: threads do not live on there, and locks may be held for good."""
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        self._known = threading.Event()
        self._patience_ends = math.inf
        if self._observers:
            self._begin()

    def _begin(self) -> None:
        with self._lock:
            if self._thread is None and not self._stopping.is_set():
                self._patience_ends = time.monotonic() + self._nodes.timeout_s
                self._thread = threading.Thread(target=self._follow, name="onevalue", daemon=True)
                self._thread.start()

    def _follow(self) -> None:
        failures, lasts = 0, False
        for event in hear(self._nodes, StateFollower(), secrets.SystemRandom(), self._stopping.wait):
            if self._stopping.is_set():
                return
            match event:
                case Received():
                    self.trouble = None
                    self._heard_at = time.monotonic()
                    for reading in event.readings:
                        self._receive(reading)
                    if event.readings or lasts:  # the head of a stream alone proves nothing
                        failures = -1  # a stream may end; only if no other begins, nobody is heard
                    lasts = True
                case Disconnected():
                    self.trouble = f"{event.url}: {event.reason}"
                    lasts = False
                    failures += 1
                    if failures == len(self._nodes.urls):
                        self._go_on_alone()

    def _go_on_alone(self) -> None:
        """Let those go on who wait for a state, with what there is. Say so once, until a node is heard again."""
        if self._reading is not None or self._default is not None:
            what = "the default" if self._reading is None else "the last value"
            _LOG.warning("no node is heard, so this program goes on with %s: %s", what, self.trouble)
        self._known.set()

    def _receive(self, reading: Reading) -> None:
        if self._whole is not None and not self._whole.state < reading.state:
            self._known.set()
            return  # what the process knew before it forked
        self._whole, self._reading = reading, self._nodes.place.read(reading)
        self._known.set()
        if self._change is not None and self._change.state.text == self._reading.state.text:
            return
        self._change = reading = self._reading
        self._observers.send(reading)
        self._wakers.send()


_ALL: weakref.WeakSet[Watched] = weakref.WeakSet()


def _after_fork() -> None:
    for watched in list(_ALL):
        if not watched._stopping.is_set():  # noqa: SLF001  # of this module
            watched._before_first_use()  # noqa: SLF001  # likewise


if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(after_in_child=_after_fork)
