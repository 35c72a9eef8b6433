"""Starting and stopping a node: a port in use is a one-line error, and no service can block the stop."""

import os
import re
from typing import Any

import pytest
from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.scheduling.deferreds import Waiters
from onevalue.node.service import STOP_TIME_MAX_S
from tests.support.node.setup import node_of


class Part(Service):
    def __init__(self, name: str, notes: list[str], fault: Exception | None = None) -> None:
        self.label = name
        self.notes = notes
        self.fault = fault

    def startService(self) -> None:
        if self.fault is not None:
            raise self.fault
        super().startService()
        self.notes.append(f"start {self.label}")


class NodeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.notes: list[str] = []

    def noting(self, name: str, result: Any = None) -> Any:
        def stop() -> Any:
            self.notes.append(name)
            if isinstance(result, Exception):
                raise result
            return result

        return stop

    def test_services_start_in_order(self) -> None:
        node = node_of(self.clock, [Part("a", self.notes), Part("b", self.notes)], [])
        node.privilegedStartService()
        node.startService()
        assert self.notes == ["start a", "start b"]

    def test_a_taken_port_ends_the_process_with_status_1(self) -> None:
        fault = CannotListenError("127.0.0.1", 7946, OSError(98, "Address already in use"))
        node = node_of(self.clock, [Part("a", self.notes, fault), Part("b", self.notes)], [])
        with pytest.raises(SystemExit) as ended:
            node.startService()
        assert ended.value.code == 1
        assert isinstance(ended.value, Exception)  # otherwise a daemonized twistd would hang
        assert "127.0.0.1 port 7946" in str(ended.value)
        assert not self.notes

    def test_any_listen_error_is_one_line(self) -> None:
        taken = OSError(98, "Address already in use")
        for fault, words in [
            (CannotListenError(None, b"/run/x", taken), "cannot listen on /run/x: [Errno 98] Address already in use"),
            (CannotListenError("", 80, taken), "cannot listen on all interfaces port 80: [Errno 98]"),
            (FileNotFoundError(2, "No such file or directory", "7", None, b"/x.lock"), "cannot listen: No such file"),
        ]:
            with pytest.raises(SystemExit, match=re.escape(words)) as ended:
                node_of(self.clock, [Part("a", self.notes, fault)], []).startService()
            assert "b'" not in str(ended.value)

    def test_a_listen_error_has_advice(self) -> None:
        for number, words in [(98, "ss -lntup"), (99, "does not have this address"), (13, "needs root")]:
            fault = CannotListenError("10.0.0.1", 80, OSError(number, os.strerror(number)))
            with pytest.raises(SystemExit, match=re.escape(words)):
                node_of(self.clock, [Part("a", self.notes, fault)], []).startService()

    def test_children_outside_the_stop_order_stop_last(self) -> None:
        first: Deferred[None] = Deferred()
        listed, other = Part("listed", self.notes), Part("other", self.notes)
        node = node_of(self.clock, [other, listed], [listed, lambda: first])
        node.startService()
        stopped = node.stopService()
        assert (listed.running, other.running) == (False, True)
        first.callback(None)
        self.successResultOf(stopped)
        assert not other.running

    def test_each_step_waits_for_the_one_before(self) -> None:
        first: Deferred[None] = Deferred()
        stopped = node_of(self.clock, [], [self.noting("a", first), self.noting("b")]).stopService()
        assert self.notes == ["a"]
        first.callback(None)
        self.successResultOf(stopped)
        assert self.notes == ["a", "b"]
        assert not self.clock.getDelayedCalls()

    def test_a_failing_or_hanging_step_does_not_block_the_next(self) -> None:
        hanging: Deferred[None] = Deferred()
        steps = [self.noting("raises", ZeroDivisionError()), self.noting("hangs", hanging), self.noting("last")]
        stopped = node_of(self.clock, [], steps).stopService()
        assert self.notes == ["raises", "hangs"]
        self.clock.advance(STOP_TIME_MAX_S)
        self.successResultOf(stopped)
        assert self.notes[-1] == "last"
        assert len(self.flushLoggedErrors(ZeroDivisionError)) == 1
        hanging.callback(None)  # too late, so it is ignored
        assert not self.clock.getDelayedCalls()

    def test_the_log_names_each_step_that_hangs(self) -> None:
        service = Part("a", self.notes)
        service.stopService = Deferred
        with capturedLogs() as events:
            node_of(self.clock, [], [service, Waiters().wait]).stopService()
            self.clock.pump([STOP_TIME_MAX_S] * 2)
        assert [formatEvent(event).partition("abandoned: ")[2] for event in events] == ["Part", "Waiters.wait"]

    def test_stopping_twice_stops_once(self) -> None:
        first: Deferred[None] = Deferred()
        node = node_of(self.clock, [], [self.noting("a", first)])
        stops = [node.stopService(), node.stopService()]
        assert self.notes == ["a"]
        first.callback(None)
        for stopped in stops:
            self.successResultOf(stopped)
