"""A base class for tests of a journal on disk."""

import shutil
import tempfile
import threading
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, inlineCallbacks
from twisted.internet.task import Clock
from twisted.trial.unittest import TestCase

from onevalue.common.types import Generation
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.opening import open_journal
from onevalue.store.journal.records import HISTORY_MAX_DEFAULT
from onevalue.store.state import State

type Steps = Generator[Deferred[Any], Any]
RESPONSE_TIMEOUT_S = 60.0


def state(generation: int, value: int = 0, origin: str = "n1") -> State:
    return State(Generation(generation), value, origin, 1.5)


class HalfClock(Clock):
    """Virtual time, with everything else delegated to the real reactor."""

    def __init__(self) -> None:
        super().__init__()
        from twisted.internet import reactor  # noqa: PLC0415  # never at module level

        self._reactor: Any = reactor

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__dict__["_reactor"], name)


class JournalTestCase(TestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        # A thread that was abandoned may still be tidying up.
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        self.clock = HalfClock()
        self.journal = self.open()

    def open(self, history_max: int = HISTORY_MAX_DEFAULT) -> Journal:
        journal = open_journal(self.directory, self.clock, history_max)
        self.addCleanup(journal.close)
        return journal

    @inlineCallbacks
    def reopen(self) -> Steps:
        yield self.journal.close()
        self.journal = self.open()

    def in_thread(self, call: Callable[[Any], object]) -> Deferred[Any]:
        """Call `call` with the connection, after all earlier requests."""
        return self.journal._storage.read(call)

    def quiet(self) -> Deferred[Any]:
        """Fire when all earlier requests are done."""
        return self.in_thread(lambda _: None)

    def hang(self) -> Callable[[], None]:
        """Block the disk until the returned function is called."""
        response = threading.Event()
        self.addCleanup(response.set)  # before the close, which was added earlier
        self.in_thread(lambda _: response.wait(RESPONSE_TIMEOUT_S))
        return response.set

    def commits(self) -> object:
        return self.journal.status()["commits"]
