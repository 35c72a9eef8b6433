"""What a node does at SIGHUP."""

import gc
import os
import signal
import sys
from collections.abc import Callable
from unittest import mock

from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConfigError
from onevalue.node import process
from onevalue.node.reloading import Reloader


class StillReactor:
    def __init__(self) -> None:
        self.when_running: list[Callable[[], None]] = []
        self.from_threads: list[Callable[[], None]] = []
        self.stopped = 0

    def callWhenRunning(self, what: Callable[[], None]) -> None:
        self.when_running.append(what)

    def callFromThread(self, what: Callable[[], None]) -> None:
        self.from_threads.append(what)

    def stop(self) -> None:
        self.stopped += 1

    def run(self) -> None:
        for calls in (self.when_running, self.from_threads):
            due, calls[:] = list(calls), []
            for call in due:
                call()


class ReloadingTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.previous_calls = 0
        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, self._former))
        self.reactor = StillReactor()
        self.reloader = Reloader()
        self.reloader.startService()
        self.service = process.ProcessService(self.reactor, self.reloader.reload)
        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        self.addCleanup(gc.unfreeze)
        self.called: list[str] = []

    def _former(self, _number: int, _frame: object) -> None:
        self.previous_calls += 1

    def hang_up(self) -> None:
        os.kill(os.getpid(), signal.SIGHUP)

    def test_steps_run_in_order_in_the_reactor(self) -> None:
        for name in "ab":
            self.reloader.add(lambda name=name: self.called.append(name))
        self.service.startService()
        self.reactor.run()
        self.hang_up()
        assert self.called == []
        self.reactor.run()
        assert self.called == ["a", "b"]
        self.hang_up()
        self.hang_up()
        self.reactor.run()
        assert self.called == ["a", "b"] * 3
        assert self.previous_calls == 0

    def test_a_failing_step_does_not_block_the_next(self) -> None:
        def wrong() -> None:
            raise ConfigError("--token-file: /t is wrong in line 3")

        def faulty() -> None:
            raise ZeroDivisionError

        self.reloader.add(wrong, "the tokens stay as they were")
        for observer in (faulty, lambda: self.called.append("c")):
            self.reloader.add(observer)
        self.service.startService()
        with capturedLogs() as lines:
            self.reloader.reload()
        assert self.called == ["c"]
        assert len(self.reloader.problems("n1")) == 2
        assert len(self.flushLoggedErrors(ZeroDivisionError)) == 1
        [line] = [line for line in lines if line["log_level"] is LogLevel.error]
        assert formatEvent(line) == "the tokens stay as they were: --token-file: /t is wrong in line 3"

    def test_an_error_is_remembered_until_a_reload_succeeds(self) -> None:
        errors = [ConfigError("line 3")]

        def reload_tokens() -> None:
            if errors:
                raise errors.pop()

        self.reloader.add(reload_tokens, "old tokens")
        self.service.startService()
        self.reloader.reload()
        assert self.reloader.errors == ["old tokens: line 3"]
        self.reloader.reload()
        assert self.reloader.errors == []

    def test_the_handler_is_installed_only_while_the_reactor_runs(self) -> None:
        self.service.startService()
        self.hang_up()
        assert self.previous_calls == 1
        self.reactor.run()
        self.hang_up()
        self.service.stopService()
        self.reactor.run()
        self.hang_up()
        assert (self.previous_calls, self.called) == (2, [])
        assert signal.getsignal(signal.SIGHUP) == self._former

    def test_a_terminal_that_was_closed_stops_the_node(self) -> None:
        self.reloader.add(lambda: self.called.append("read"))
        for before, now, stops in [(True, True, 0), (False, False, 0), (True, False, 1)]:
            self.called.clear()
            with mock.patch.object(process, "has_terminal", side_effect=[before, now]):
                self.service.startService()
                self.reactor.run()
                self.hang_up()
                self.reactor.run()
            assert (self.called, self.reactor.stopped) == ([] if stops else ["read"], stops)
            self.service.stopService()
        assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN

    def test_a_node_that_was_started_with_sighup_ignored_outlives_its_terminal(self) -> None:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        self.reloader.add(lambda: self.called.append("read"))
        with mock.patch.object(process, "has_terminal", side_effect=[True, False]):
            self.service.startService()
            self.reactor.run()
            self.hang_up()
            self.reactor.run()
        assert (self.called, self.reactor.stopped) == (["read"], 0)

    def test_stopping_before_the_reactor_runs_installs_no_handler(self) -> None:
        self.service.startService()
        self.service.stopService()
        self.reactor.run()
        assert signal.getsignal(signal.SIGHUP) == self._former

    def test_a_later_handler_is_left_in_place(self) -> None:
        later = process.ProcessService(self.reactor, lambda: self.called.append("later"))
        for each in (self.service, later):
            each.startService()
            self.reactor.run()
        self.service.stopService()
        self.hang_up()
        self.reactor.run()
        assert self.called == ["later"]
        later.stopService()
