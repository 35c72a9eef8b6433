"""Which changes `onevalue watch` yields, and how it runs a program for them."""

import json
import os
import random
import signal
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import IncompleteRead
from pathlib import Path
from queue import SimpleQueue
from tempfile import TemporaryDirectory
from typing import cast
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.processes.program_runner import ENVIRONMENT_VALUE_MAX, handling, inherited
from onevalue.cli.watch import command as watch
from onevalue.cli.watch.command import Latest, Reports, Runner, line, paragraph, states
from onevalue.client.blocking import http as wire
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.node_choice.cluster_names import ClusterNames
from onevalue.client.plans import Lost, Outcome, Request
from onevalue.client.responses import HostIdentity, Reading, Response, reading_of
from onevalue.client.streams.reconnection import PAUSE_MAX_S, RETRY_MAX_S, RETRY_MIN_S
from onevalue.common.errors import RefusedError
from tests.support.client.scripted_node import event, state_json
from tests.support.golden import check_wording


class EndError(Exception):
    """The script of a test has ended."""


class ReportsTests(SynchronousTestCase):
    def test_a_failed_report_is_retried(self) -> None:
        refusals: list[Outcome] = [Response(503, None, b""), Lost("no answer in time")]
        sent = SimpleQueue[object]()

        def exchange(_url: str, request: Request, *_: object) -> Outcome:
            sent.put(json.loads(request.body or b""))
            return refusals.pop(0) if refusals else Response(200, None, b"{}")

        reading = reading_of(state_json(7, 42))
        with patch.object(wire, "exchange", exchange), patch.object(watch, "REPORT_PAUSE_S", 0.0):
            reports = Reports(Nodes())
            reports.connected("http://127.0.0.1:8080")
            reports.ended(reading, "sh failed")
            report = {"etag": reading.state.value_tag, "ok": False, "reason": "sh failed"}
            assert [sent.get(timeout=10) for _ in range(3)] == [report] * 3


class ScriptedNodes:
    """Nodes with scripted streams: an error, a response, or chunks."""

    def __init__(self, urls: list[str], *streams: Exception | Response | list[bytes]) -> None:
        self.place = HostIdentity()
        self.urls = urls
        self.timeout_s = Nodes.timeout_s
        self.cluster_names = ClusterNames(urls, time.monotonic)
        self.asked: list[tuple[str, str | None]] = []
        self._streams = list(streams)

    @contextmanager
    def stream(self, url: str, request: Request, _link: object) -> Iterator[Response | Iterator[bytes]]:
        assert request.path == "/v1/watch"
        self.asked.append((url, request.headers.get("Last-Event-ID")))
        if not self._streams:
            raise EndError
        stream = self._streams.pop(0)
        if isinstance(stream, Exception):
            raise stream
        yield stream if isinstance(stream, Response) else iter(stream)


class SubscriptionTests(SynchronousTestCase):
    def subscribe(self, nodes: ScriptedNodes) -> tuple[list[int], list[float], list[str], type[Exception]]:
        """Return generations, pauses, messages, and the error at the end."""
        generations: list[int] = []
        pauses: list[float] = []
        messages: list[str] = []
        try:
            for reading in states(cast("Nodes", nodes), random.Random(1), pauses.append, messages.append):
                generations.append(reading.generation)  # noqa: PERF401  # keep the items before an error
        except (EndError, RefusedError) as error:
            return generations, pauses, messages, type(error)
        raise AssertionError

    def test_it_fails_over_when_a_node_disconnects(self) -> None:
        nodes = ScriptedNodes(
            ["a", "b"],
            [event(4, 1), event(5, 2)],
            ConnectionRefusedError(111, "Connection refused"),
            TimeoutError(),
            Response(503, None, b"{}"),
            [event(3, 0) + event(6, 3)],
        )
        generations, pauses, messages, _ = self.subscribe(nodes)
        assert generations == [4, 5, 6]
        tag = state_json(5, 2)["tag"]
        assert nodes.asked[:5] == [("a", None), *((url, tag) for url in "baba")][:5]
        check_wording("\n".join(messages[:2]))
        assert all(0 < pause <= RETRY_MAX_S for pause in pauses)

    def test_a_first_connection_is_not_called_a_reconnection(self) -> None:
        _, _, messages, _ = self.subscribe(ScriptedNodes(["a"], ConnectionRefusedError(111, "no"), [event(1, 1)]))
        check_wording("\n".join(messages[:2]))
        _, _, messages, _ = self.subscribe(ScriptedNodes(["a"], IncompleteRead(b"")))
        check_wording("\n".join(messages))

    def test_an_ignored_node_is_reported_once_per_connection(self) -> None:
        """Warn of a node that stays at a lower generation, but not of one that catches up."""
        beat = b": beat\n\n"
        for later, is_reported in [
            ([event(0, 42), beat, beat], True),
            ([event(0, 42), event(1, 43), beat], True),
            ([event(4, 1), event(6, 2), beat], False),
            ([event(4, 1), event(5, 2), beat], False),
            ([event(5, 0), beat], True),
            ([event(4, 1)], False),
        ]:
            generations, _, messages, _ = self.subscribe(ScriptedNodes(["a"], [event(5, 2)], later, [beat], later))
            sentences = [each for each in messages if "keeping 5-" in each]
            assert (len(sentences), generations[0]) == (2 * is_reported, 5), later

    def test_the_backoff_resets_after_data(self) -> None:
        bad: list[Exception | Response | list[bytes]] = [OSError("reset") for _ in range(8)]
        _, pauses, _, _ = self.subscribe(ScriptedNodes(["a"], *bad, [event(1, 1)]))
        assert pauses[7] > PAUSE_MAX_S / 2 - 1e-9
        assert pauses[8] <= RETRY_MIN_S

    def test_the_error_names_each_url_and_keeps_a_nodes_401(self) -> None:
        nodes = ScriptedNodes(["a", "b"], Response(404, None, b""), Response(401, None, b'{"detail": "no token"}'))
        with pytest.raises(RefusedError, match="a: 404; b: 401 no token") as raised:
            next(states(cast("Nodes", nodes), random.Random(1), lambda _: None, lambda _: None))
        assert raised.value.status == 401

    def test_it_exits_if_all_nodes_reject_it(self) -> None:
        """Continue while any node accepts the client. Status 503 is not a rejection."""
        refusal = Response(401, None, b"{}")
        unable = Response(503, None, b"{}")
        assert self.subscribe(ScriptedNodes(["a"], refusal))[3] is RefusedError
        assert self.subscribe(ScriptedNodes(["a", "b"], refusal, refusal))[3] is RefusedError
        others: list[Exception | Response | list[bytes]] = [unable, OSError("reset"), [event(1, 1)], [b"data: 5\n\n"]]
        for other in others:
            assert self.subscribe(ScriptedNodes(["a", "b"], refusal, other, refusal))[3] is EndError

    def test_a_state_is_one_line(self) -> None:
        assert line(reading_of(state_json(5, {"a": "b\n"}))) == '5  1970-01-01T00:00:12Z  n1  {"a": "b\\n"}\n'

    def test_a_terminal_shows_who_changed_what(self) -> None:
        first, second = (reading_of({**state_json(5 + n, {"a": n, "b": 0}), "author": "ann"}) for n in (0, 1))
        head = "1970-01-01T00:00:12Z  ann\n"
        assert paragraph(first, None) == f'{first.tag}  {head}    {{\n      "a": 0,\n      "b": 0\n    }}\n'
        assert paragraph(second, first.state) == f"{second.tag}  {head}    .a: 0 -> 1\n"


class LatestTests(SynchronousTestCase):
    def test_a_new_state_replaces_the_waiting_one(self) -> None:
        latest = Latest()
        readings = [reading_of(state_json(number, number)) for number in range(4)]
        for reading in readings[:3]:
            latest.put(reading)
        assert latest.take() is readings[2]
        latest.put(readings[3])
        assert latest.take() is readings[3]
        assert latest._wakeups.empty()  # else the next `take` would not wait

    def test_end_takes_priority_over_a_waiting_state(self) -> None:
        latest = Latest()
        latest.put(reading_of(state_json(1, 1)))
        latest.end()
        assert latest.take() is None
        failed = Latest()
        failed.end(EndError())
        with pytest.raises(EndError):
            failed.take()


CHILD = """
import sys, signal, time
import os
path, test = sys.argv[1], int(sys.argv[2])
def end(*_):
    {end}
signal.signal(signal.SIGTERM, end)
os.kill(test, signal.SIGUSR1)
time.sleep(20)
{late}
"""
"""A child process that notifies the test once it has started, and runs `end` when it is asked to terminate."""

PARENT = "import os, subprocess, sys; subprocess.run([sys.executable, '-c', {child!r}, sys.argv[1], str(os.getppid())])"
"""The program of a run, which starts it."""


class RunnerTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = Path(directory.name) / "seen"
        self.messages: list[str] = []

    def runner(self, program: str, *, all_writes: bool = False) -> Runner:
        command, environ = [sys.executable, "-c", program, str(self.path)], {"PATH": os.environ["PATH"]}
        return Runner(command, self.messages.append, environ, all_writes=all_writes)

    def see(self, reading: Reading) -> tuple[str, dict[str, str]]:
        program = "import json, os, sys; json.dump([sys.stdin.read(), dict(os.environ)], open(sys.argv[1], 'w'))"
        self.runner(program).run(reading)
        assert self.messages == []
        stdin, environ = json.loads(self.path.read_text())
        return stdin, {name: value for name, value in environ.items() if name.startswith("ONEVALUE_")}

    def test_a_run_receives_the_state(self) -> None:
        reading = reading_of({**state_json(5, {"a": "é"}), "author": "ann@web1", "message": "INC-4"})
        assert self.see(reading) == (
            '{"a": "é"}\n',
            {
                "ONEVALUE_VALUE": '{"a": "é"}',
                "ONEVALUE_GENERATION": "5",
                "ONEVALUE_TAG": reading.tag,
                "ONEVALUE_ORIGIN": "n1",
                "ONEVALUE_TIME": "12.5",
                "ONEVALUE_AUTHOR": "ann@web1",
                "ONEVALUE_MESSAGE": "INC-4",
            },
        )

    def test_control_and_bidirectional_characters_are_escaped(self) -> None:
        text = "a\u202eb"
        _, environ = self.see(reading_of({**state_json(5, text), "origin": text, "author": text, "message": text}))
        for name in ("VALUE", "ORIGIN", "AUTHOR", "MESSAGE"):
            assert environ[f"ONEVALUE_{name}"].strip('"') == "a\\u202eb"

    def test_a_large_value_is_on_standard_input_only(self) -> None:
        """Leave a value out of the environment if the system would not take it."""
        for size, there in [(ENVIRONMENT_VALUE_MAX - 2, True), (ENVIRONMENT_VALUE_MAX - 1, False), (1_000_000, False)]:
            stdin, environ = self.see(reading_of(state_json(5, "x" * size)))
            assert (len(stdin), "ONEVALUE_VALUE" in environ) == (size + 3, there)

    def test_a_failed_run_is_only_logged(self) -> None:
        reading = reading_of(state_json(5, "x" * 1_000_000))
        self.runner("import sys; sys.exit(3)").receive(reading)
        self.runner("import os; os.kill(os.getpid(), 9)").receive(reading)
        Runner(["/nonexistent/program"], self.messages.append, {}).receive(reading)
        assert [reading.tag in sentence for sentence in self.messages] == [True] * 3
        check_wording("\n".join(self.messages), sys.executable, reading.tag)

    def test_an_unchanged_value_starts_no_run(self) -> None:
        """Run again if the last run has failed. A value that is back after another is new."""
        runner = self.runner(
            "import sys; value = input(); open(sys.argv[1], 'a').write(value + ' '); sys.exit(value == '13')"
        )
        for generation, value in enumerate([42, 42, 7, 42, 42, 13, 13, 42]):
            runner.receive(reading_of(state_json(generation, value)))
        assert self.path.read_text().split() == ["42", "7", "42", "13", "13", "42"]

    def test_all_writes_runs_for_every_write(self) -> None:
        runner = self.runner("import sys; open(sys.argv[1], 'a').write(input() + ' ')", all_writes=True)
        for generation, value in enumerate([42, 42, 7]):
            runner.receive(reading_of(state_json(generation, value)))
        assert self.path.read_text().split() == ["42", "42", "7"]

    def test_the_end_of_each_run_is_reported(self) -> None:
        """A run that was terminated is not reported, since the program may work with the value."""
        reported: list[tuple[int, str | None]] = []
        program = "import sys; value = input(); sys.exit(value == '13')"
        command = [sys.executable, "-c", program]
        runner = Runner(
            command, self.messages.append, {}, lambda reading, why: reported.append((reading.generation, why))
        )
        runner.receive(reading_of(state_json(5, 42)))
        runner.receive(reading_of(state_json(6, 13)))
        runner.stop()
        runner.receive(reading_of(state_json(7, 42)))
        assert reported == [(5, None), (6, f"{sys.executable} failed with status 1")]

    def test_a_run_that_starts_after_stop_is_terminated(self) -> None:
        runner = self.runner("import time; time.sleep(60)")
        runner.kill()
        runner.stop()
        runner.receive(reading_of(state_json(5, 1)))
        assert "signal 15" in self.messages[0]

    def test_stop_signals_all_processes_of_a_run(self) -> None:
        runner = self.runner(
            PARENT.format(child=CHILD.format(end="time.sleep(0.2); open(path, 'w').close(); sys.exit()", late=""))
        )
        with handling({signal.SIGUSR1: lambda *_: runner.stop()}):
            runner.receive(reading_of(state_json(5, 1)))
        assert self.path.exists()
        assert "signal 15" in self.messages[0]

    def test_kill_leaves_no_process_behind(self) -> None:
        """Kill a child that ignores SIGTERM: the other end of its pipe shows the end."""
        os.mkfifo(self.path)
        child = "import sys; pipe = open(sys.argv[1], 'w')" + CHILD
        child = child.format(end="os.kill(test, signal.SIGUSR2)", late="pipe.write('too late')")
        runner = self.runner(PARENT.format(child=child))
        with handling({signal.SIGUSR1: lambda *_: runner.stop(), signal.SIGUSR2: lambda *_: runner.kill()}):
            reading_end = os.open(self.path, os.O_RDONLY | os.O_NONBLOCK)
            runner.run(reading_of(state_json(5, 1)))
        os.set_blocking(reading_end, True)
        with os.fdopen(reading_end, "rb") as pipe:
            assert pipe.read() == b""

    def test_secrets_and_old_states_are_not_passed_on(self) -> None:
        self.patch(os, "environ", {"ONEVALUE_TOKEN": "secret", "ONEVALUE_VALUE": "1", "ONEVALUE_URL": "u", "A": "b"})
        assert inherited() == {"ONEVALUE_URL": "u", "A": "b"}


class SignalTests(SynchronousTestCase):
    def test_a_signal_that_does_not_interrupt_the_wait_still_ends_it(self) -> None:
        """The kernel may give a signal to any thread, but Python runs the handler only when the main one wakes."""
        latest = Latest()
        has_ended = threading.Event()
        rescued = []

        def signal_this_thread() -> None:
            signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
            if not has_ended.wait(10):
                rescued.append(True)
                latest.end()

        with handling({signal.SIGUSR1: lambda *_: latest.end()}):
            thread = threading.Timer(0.1, signal_this_thread)  # any earlier, and the test would pass without a wait
            thread.start()
            assert latest.take() is None
            has_ended.set()
            thread.join()
        assert not rescued
