"""Base classes for tests of the value file and the value directory."""

import shutil
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast
from unittest import mock

import pytest
from twisted.internet.defer import Deferred, inlineCallbacks
from twisted.internet.threads import deferToThreadPool
from twisted.trial.unittest import TestCase

from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.node.value_file import (
    ValueFile,
)
from onevalue.store.state import State
from onevalue.store.store import Store
from tests.support.store.open_journal import RESPONSE_TIMEOUT_S, HalfClock, Steps


def state(generation: int, value: Value = 0) -> State:
    return State(Generation(generation), value)


class DirectoryTestCase(TestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.path = self.directory / "value"

    def names(self) -> list[str]:
        return sorted(each.name for each in self.directory.iterdir())


class FollowedStoreTestCase(DirectoryTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.clock = HalfClock()
        self.store = Store(state(0, 42))
        self.service = ValueFile(reactor=self.clock, store=self.store, path=self.path)
        self.addCleanup(self.service.stopService)

    def quiet(self) -> Deferred[Any]:
        """Fire when the write in progress has finished."""
        return deferToThreadPool(cast("Any", self.clock), self.service._threads, lambda: None)

    def hang(self) -> Callable[[], None]:
        """Block the disk until the returned function is called."""
        response = threading.Event()
        patch = mock.patch("os.fsync", side_effect=lambda _: response.wait(RESPONSE_TIMEOUT_S))
        patch.start()
        self.addCleanup(patch.stop)
        self.addCleanup(response.set)
        return response.set

    def pauses(self) -> list[float]:
        return [each.getTime() - self.clock.seconds() for each in self.clock.getDelayedCalls()]

    @inlineCallbacks
    def after(self, pause_s: float) -> Steps:
        """Check that the next attempt comes after this pause and no earlier, and wait for it."""
        assert self.pauses() == [pytest.approx(pause_s)]
        self.clock.advance(pause_s + 1e-6)
        yield self.quiet()

    def healthy(self) -> object:
        return self.service.status()["healthy"]
