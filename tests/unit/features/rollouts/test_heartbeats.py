"""How a stuck program reaches the health report."""

import json
from queue import SimpleQueue
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.heartbeat import Heartbeat
from onevalue.client import http as wire
from onevalue.client.failover import Request
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Response
from onevalue.store.heartbeats import FORGOTTEN_AFTER_S, SILENT_AFTER_S, STUCK_AFTER_S, Progress, WatcherMonitor
from tests.support.web_node import WebNode


class HeartbeatTests(SynchronousTestCase):
    """With a clock and a value that the test sets."""

    def setUp(self) -> None:
        self.now, self.tag = 0.0, "old"
        self.progress = Progress(lambda: self.now)
        self.monitor = WatcherMonitor(lambda: self.now, lambda: self.tag)

    def test_a_run_hangs_after_the_limit_unless_one_as_slow_has_succeeded(self) -> None:
        """The default limit adapts."""
        for state in ("hung", "busy"):
            self.progress.begin()
            self.now += STUCK_AFTER_S + 1
            assert self.progress.state == state
            self.progress.end(ok=True)
            assert self.progress.state == "idle"

    def test_retries_do_not_hide_a_failure(self) -> None:
        """The time counts from the first one."""
        for _ in range(3):
            self.progress.begin()
            self.progress.end(ok=False)
            self.now += STUCK_AFTER_S / 2
        assert self.progress.state == "failing"

    def test_a_silent_watcher_is_stuck_once_it_misses_a_value(self) -> None:
        """Until it is forgotten, or restarted."""
        self.monitor.take("1", "a", "idle")
        self.monitor.take("2", "b", "idle")
        self.now += SILENT_AFTER_S + 1
        assert not list(self.monitor.stuck())
        self.tag = "new"
        self.monitor.take("3", "b", "idle")
        assert list(self.monitor.stuck()) == [("a", "silent")]
        self.now = FORGOTTEN_AFTER_S
        assert not list(self.monitor.stuck())

    def test_the_health_report_follows_the_heartbeats(self) -> None:
        """An invalid one changes nothing."""
        node = WebNode()
        for state, status, problems in (("busy", 200, 0), ("hung", 200, 1), ("x", 400, 1), ("stopped", 200, 0)):
            body = json.dumps({"id": "1", "program": "apply.sh", "state": state}).encode()
            assert node.request("POST", "/v1/heartbeat", body, {"Content-Type": "application/json"}).status == status
            assert len(node.get("/v1/status").json["health"]["troubles"]) == problems

    def test_a_watcher_reports_its_state_and_signs_off(self) -> None:
        """From its own thread."""
        sent = SimpleQueue[str]()

        def exchange(_url: str, request: Request, *_: object) -> Response:
            sent.put(json.loads(request.body or b"")["state"])
            return Response(200, None, b"{}")

        with patch.object(wire, "exchange", exchange):
            heartbeat = Heartbeat(Nodes(), "./apply.sh", self.progress)
            heartbeat.connected("http://127.0.0.1:8080")
            assert sent.get(timeout=10) == "idle"
            heartbeat.sign_off()
            assert sent.get(timeout=10) == "stopped"
