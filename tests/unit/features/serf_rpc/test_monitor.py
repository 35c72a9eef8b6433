"""Tests of the log as `serf monitor` shows it."""

import re
import threading
from typing import Any

import pytest
from twisted.internet.testing import MemoryReactorClock
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import LocalProtocolError
from onevalue.features.serf_rpc.log_monitor import LINE_LENGTH_MAX, LINES_MAX, LogMonitor
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.rpc import ErrorText
from tests.support.features.rpc_node import RpcTestCase


class ThreadReactor(MemoryReactorClock):
    def __init__(self) -> None:
        super().__init__()
        self.wanted: list[tuple[Any, Any]] = []

    def callFromThread(self, call: Any, line: Any) -> None:
        self.wanted.append((call, line))


class MonitorTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.reactor = ThreadReactor()
        self.monitor = LogMonitor(self.reactor)
        self.log = Logger("onevalue.test", observer=self.monitor)
        self.lines: list[str] = []

    def test_lines_use_the_serf_log_format(self) -> None:
        self.monitor.begin("info", self.lines.append)
        self.log.info("two\nlines of {who}", who="me")
        assert re.fullmatch(r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d \[INFO\] onevalue.test: two lines of me", self.lines[0])

    def test_levels_use_the_serf_names(self) -> None:
        for level, count in [("trace", 5), ("Debug", 5), ("INFO", 4), ("warn", 3), ("err", 2)]:
            lines: list[str] = []
            stop = self.monitor.begin(level, lines.append)
            del lines[:]
            for write in (self.log.debug, self.log.info, self.log.warn, self.log.error, self.log.critical):
                write("line")
            stop()
            assert len(lines) == count, level
        for level in ("", "warning", "nix"):
            with pytest.raises(LocalProtocolError, match=f"Unknown log level: {level.upper()}"):
                self.monitor.begin(level, self.lines.append)

    def test_a_failure_is_one_line(self) -> None:
        self.monitor.begin("err", self.lines.append)
        self.log.failure("it failed", Failure(ZeroDivisionError("by nothing")))
        [line] = self.lines
        assert line.endswith("[ERR] onevalue.test: it failed: by nothing")

    def test_the_backlog_is_sent_first(self) -> None:
        for number in range(LINES_MAX + 10):
            self.log.info("line {number}", number=number)
        self.log.debug("not shown")
        stop = self.monitor.begin("info", self.lines.append)
        self.log.info("new")
        stop()
        self.log.info("after the end")
        assert self.lines[0].endswith("line 11")
        assert self.lines[-2:][0].endswith(f"line {LINES_MAX + 9}")
        assert self.lines[-1].endswith("new")
        assert len(self.lines) == LINES_MAX

    def test_a_line_is_bounded(self) -> None:
        self.monitor.begin("info", self.lines.append)
        self.log.info("{text}", text="\x1b[31m" + "x" * 10_000)
        assert len(self.lines[0]) < LINE_LENGTH_MAX + 100
        assert "\x1b" not in self.lines[0]

    def test_a_watcher_that_logs_does_not_loop(self) -> None:
        def observe(line: str) -> None:
            self.lines.append(line)
            self.log.info("nested")

        self.monitor.begin("info", observe)
        self.log.info("first")
        assert self.lines[0].endswith("first")
        assert len(self.lines) == LINES_MAX

    def test_lines_from_other_threads_are_sent_in_the_reactor_thread(self) -> None:
        self.monitor.begin("info", self.lines.append)
        thread = threading.Thread(target=self.log.info, args=("from afar",))
        thread.start()
        thread.join()
        assert self.lines == []
        [(call, line)] = self.reactor.wanted
        call(line)
        assert self.lines[0].endswith("from afar")


class MonitorCommandTests(RpcTestCase):
    log = Logger("onevalue.test")

    def test_a_client_receives_the_log(self) -> None:
        self.log.info("before")
        client = self.client()
        old = [each["Log"] for each in client.call("monitor", 1, rpc.Monitor("info"))[1::2]]
        assert old[-1].endswith("before")
        self.log.info("after")
        header, record = client.more()
        assert (header, record["Log"].endswith("after")) == ({"Error": "", "Seq": 1}, True)
        assert client.call("stop", 2, rpc.Stop(1)) == []
        self.log.info("later")
        assert client.more() == []

    def test_a_connection_has_one_monitor(self) -> None:
        client = self.client()
        [header] = client.call("monitor", 1, rpc.Monitor("nix"))
        assert header["Error"] == "Unknown log level: NIX"
        assert client.call("monitor", 2, rpc.Monitor("err")) == []
        [header] = client.call("monitor", 3, rpc.Monitor("err"))
        assert header["Error"] == ErrorText.MONITOR_EXISTS
        client.call("stop", 4, rpc.Stop(2))
        assert client.call("monitor", 5, rpc.Monitor("err")) == []
        client.lose()
        assert self.rpc._monitor._watchers == {}
