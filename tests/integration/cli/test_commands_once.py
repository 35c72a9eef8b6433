"""`onevalue once` against scripted responses."""

import json
import os
import signal
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from onevalue.cli.once import process_tree
from onevalue.cli.once import task_runner as task_player
from onevalue.client.plans import Lost, Outcome, Request
from onevalue.client.responses import Response
from onevalue.client.task_attempt import FAILED
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.golden import check_wording

ENDED = {
    "name": "migrate",
    "host": "web-2",
    "run": "1" * 12,
    "began": 1_700_000_000,
    "heard": 1_700_000_090,
    "status": 0,
}


class OnceTests(CommandTestCase):
    """The node grants each task to the first caller."""

    def setUp(self) -> None:
        super().setUp()
        self.requests: list[Any] = []
        self.signal_at_begin = 0
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        self.log = self.directory / "log"
        self.heartbeat_file = self.directory / "heartbeat"

    def program(self, name: str, text: str) -> str:
        path = self.directory / name
        path.write_text(text)
        path.chmod(0o755)
        return str(path)

    def disposition(self, number: int, handler: signal.Handlers) -> None:
        self.addCleanup(signal.signal, number, signal.signal(number, handler))

    def exchange(self, url: str, request: Request, timeout_s: float, ca_file: str | None) -> Outcome:
        if request.body is None or self.script:
            return super().exchange(url, request, timeout_s, ca_file)
        self.requests.append(json.loads(request.body))
        if self.requests[-1]["do"] == "forget":
            return json_response(200, {"task": None})
        if self.requests[-1]["do"] == "live":
            self.heartbeat_file.touch()
        if self.signal_at_begin:
            signal.raise_signal(self.signal_at_begin)
        return json_response(200, {"task": {**ENDED, "run": self.requests[-1]["run"], "status": None}})

    def test_it_exits_with_the_status_of_the_command(self) -> None:
        assert self.run_("once", "migrate", "sh", "-c", "exit 3")[0] == 3
        assert self.run_("once", "migrate", "--", "sh", "-c", "kill -9 $$")[0] == 128 + signal.SIGKILL
        assert [each["status"] for each in self.requests if each["do"] == "end"] == [3, 137]

    def test_a_long_command_sends_heartbeats(self) -> None:
        """Otherwise the other hosts would consider this one lost."""
        await_heartbeat = f"for _ in $(seq 3000); do test -e {self.heartbeat_file} && exit; sleep 0.01; done; exit 1"
        with patch("onevalue.client.task_attempt.LIVE_INTERVAL_S", 0.01):
            assert self.run_("once", "migrate", "sh", "-c", await_heartbeat)[0] == 0
        assert [each["do"] for each in self.requests[:2]] == ["begin", "live"]

    def test_a_signal_is_passed_on_to_the_command(self) -> None:
        line = "trap 'exit 9' TERM; kill -TERM $PPID; while :; do sleep 0.01; done"
        before = signal.getsignal(signal.SIGTERM)
        assert self.run_("once", "migrate", "sh", "-c", line)[0] == 9
        assert signal.getsignal(signal.SIGTERM) == before

    def test_sigterm_reaches_the_children_of_a_script(self) -> None:
        """The end is recorded after theirs, with and without /proc."""
        trap = f"trap 'sleep 0.3; echo cleaned > {self.log}; exit' TERM"
        inner = self.program("inner", f"#!/bin/sh\n{trap}\nsleep 20 &\nkill -TERM {os.getpid()}\nwait\n")
        outer = self.program("outer", f"#!/bin/sh\n{inner}\necho continued > {self.log}\n")
        for proc in (process_tree.PROC, self.directory):
            with patch.object(process_tree, "PROC", proc):
                assert self.run_("once", "migrate", outer)[0] == 128 + signal.SIGTERM
            assert self.log.read_text() == "cleaned\n"
            self.log.unlink()

    def test_ignored_signals_and_descriptors_are_inherited(self) -> None:
        """As under nohup, and with `cat <(echo sql)`."""
        self.disposition(signal.SIGHUP, signal.SIG_IGN)
        with self.log.open("w") as file:
            os.set_inheritable(file.fileno(), True)
            assert self.run_("once", "migrate", "sh", "-c", f"kill -HUP $$; echo ok > /dev/fd/{file.fileno()}")[0] == 0
        assert self.log.read_text() == "ok\n"

    def test_a_failure_is_seen_although_the_caller_ignores_sigchld(self) -> None:
        """The system would discard the exit status."""
        self.disposition(signal.SIGCHLD, signal.SIG_IGN)
        assert self.run_("once", "migrate", "false")[0] == 1

    def test_a_signal_before_the_start_withdraws_the_claim(self) -> None:
        """The voters may have recorded it."""
        self.signal_at_begin = signal.SIGTERM
        assert self.run_("once", "migrate", "touch", str(self.log))[0] == 128 + signal.SIGTERM
        begin, forget = self.requests
        assert (forget["do"], forget["over"], self.log.exists()) == ("forget", begin["run"], False)

    def test_a_command_that_cannot_start_releases_the_task(self) -> None:
        for text, status in (
            ("#!/no/such/shell\n", 127),
            ("#!/usr/bin/env no-such-shell\n", 127),
            ("\x7fELF\0", task_player.CANNOT_RUN),
        ):
            self.requests.clear()
            assert self.run_("once", "migrate", self.program("broken", text))[0] == status
            assert [each["do"] for each in self.requests] == ["begin", "forget"]

    def test_a_failed_release_names_the_remedy(self) -> None:
        """The task would block all hosts."""
        with patch("secrets.token_hex", return_value=ENDED["run"]), patch("onevalue.client.task_attempt.TIMEOUT_S", 0):
            self.script["POST /v1/tasks"] = [json_response(200, {"task": {**ENDED, "status": None}}), Lost("timeout")]
            status, _, err = self.run_("once", "migrate", self.program("broken", "#!/no/such/shell\n"))
        assert (status, "--forget migrate" in err) == (127, True)

    def test_a_script_without_a_shebang_runs_in_the_shell(self) -> None:
        """As with `env`."""
        assert self.run_("once", "migrate", self.program("plain", "exit $1\n"), "4")[0] == 4

    def test_a_name_that_looks_like_a_command_draws_a_warning(self) -> None:
        status, _, err = self.run_("once", "bash", "true")
        assert (status, "warning" in err) == (0, True)

    def test_keep_is_sent_in_seconds(self) -> None:
        self.run_("once", "--keep", "2h", "backup", "true")
        assert self.requests[0]["keep"] == 7200

    def test_only_old_matching_tasks_are_forgotten(self) -> None:
        """A task that still reports stays, however short the age."""
        now = time.time()
        tasks = [
            ENDED,
            {**ENDED, "name": "backup-old"},
            {**ENDED, "name": "backup-new", "heard": now + 60},
            {**ENDED, "name": "backup-running", "heard": now - 5, "status": None},
        ]
        self.script = {
            "GET /v1/tasks": [json_response(200, {"tasks": tasks})],
            "POST /v1/tasks": [json_response(200, {})],
        }
        assert self.run_("once", "--forget", "backup-*", "--older-than", "1s") == (0, "backup-old\n", "")
        assert json.loads(self.asked[1][1].body or b"") == {"do": "forget", "name": "backup-old", "over": ENDED["run"]}

    def test_the_list_shows_host_command_and_outcome(self) -> None:
        tasks = [{**ENDED, "status": None}, {**ENDED, "name": "b", "status": 3}, ENDED]
        self.script["GET /v1/tasks"] = [json_response(200, {"tasks": tasks}), json_response(200, {"tasks": []})]
        status, out, _ = self.run_("once", "--list")
        first, second, third, fourth = out.splitlines()
        assert (status, first.split()) == (0, ["TASK", "HOST", "BEGAN", "ENDED"])
        assert "not ended, last heartbeat " in second
        assert third == "b        web-2  2023-11-14T22:13:20Z  status 3 after 90 s"
        assert fourth == "migrate  web-2  2023-11-14T22:13:20Z  done after 90 s"
        assert self.run_("once", "--list")[1] == "no host has run a task\n"

    def test_a_node_without_task_voters_gets_a_hint(self) -> None:
        nothing = Response(404, None, b"there is nothing at this path")
        self.script = {"POST /v1/tasks": [nothing], "GET /v1/tasks": [nothing]}
        for words, status in ((["migrate", "false"], FAILED), (["--list"], 1)):
            found, _, err = self.run_("once", *words)
            assert (found, "start all nodes with --task-voters" in err) == (status, True)

    def test_usage_errors_are_explained(self) -> None:
        check_wording(self.usage("once"))
        check_wording(self.usage("once", "--list", "migrate", "true"))
        check_wording(self.usage("once", "migrate"))
        assert "onevalue once --again migrate COMMAND" in self.usage("once", "migrate", "--again", "true")
        assert "once NAME sudo" in self.usage("once", "sudo", "-u", "app", "true")
        assert "once NAME sh" in self.usage("once", "sh", "-c", "true")
        assert "--forget" in self.usage("once", "--older-than", "1d", "--list")
        assert "--older-than" in self.usage("once", "--forget", "a*")
        assert "NAME COMMAND" in self.usage("once", "--keep", "1d", "--list")
        check_wording(self.usage("once", "migrate", "no-such-command"))
