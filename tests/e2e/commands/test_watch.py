"""`onevalue watch` with real processes and sockets, against scripted servers."""

import json
import os
import signal
import socket
import threading
from functools import partial

import pytest
import pytest_twisted

from tests.lab.command_process import COMMAND_TIME_MAX_S, NOBODY, ROOT, Command, run
from tests.lab.sandbox import Sandbox
from tests.support.client.scripted_node import STREAM_HEAD, event, raw_response, scripted_node, state_json
from tests.support.waiting import eventually, pause


@pytest_twisted.ensureDeferred
async def test_watch_prints_changes_in_order(sandbox: Sandbox) -> None:
    streams = [event(4, 1) + event(5, 2), b"data: nonsense\n\n", event(3, 9) + b": beat\n\n" + event(6, 3)]
    over = threading.Event()

    def script(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(STREAM_HEAD + streams.pop(0))
        if not streams:
            over.wait(COMMAND_TIME_MAX_S)

    with scripted_node(script) as one, scripted_node(script) as other:
        for number, arguments in [(signal.SIGTERM, []), (signal.SIGINT, ["--json"])]:
            streams[:] = [event(4, 1) + event(5, 2), b"data: nonsense\n\n", event(3, 9) + b": beat\n\n" + event(6, 3)]
            watching = Command(f"{one.url},{other.url}", sandbox.directory, "watch", *arguments)
            await eventually(partial(has_lines, watching, 3), 15, "three changes are printed")
            watching.signal(number.name.removeprefix("SIG"))
            assert await watching.ended() == 0
            if arguments:
                assert [json.loads(line)["generation"] for line in watching.lines] == [4, 5, 6]
            else:
                assert watching.lines[-1] == "6  1970-01-01T00:00:12Z  n1  3"
                assert [line.split()[0] for line in watching.lines] == ["4", "5", "6"]
            assert "retrying" in watching.errors
            assert "Traceback" not in watching.errors
        assert f"last-event-id: {state_json(5, 2)['tag']}".encode() in one.requests[-1].lower()
        over.set()


async def has_lines(command: Command, count: int) -> bool:
    assert command.running, command.errors
    return len(command.lines) >= count


@pytest_twisted.ensureDeferred
async def test_a_watcher_has_the_value_only_while_its_script_succeeds(sandbox: Sandbox) -> None:
    [node] = await sandbox.cluster(1)
    watching = Command(node.url, sandbox.directory, "watch", "--exec", "grep", "true")

    async def status_says(text: str) -> bool:
        _, output, _ = await run(node.url, sandbox, "status", "--json")
        return text in json.loads(output)["programs"]["text"]

    for value, text in [("true", "1 of 1 have the value"), ("false", "failed to apply it")]:
        await run(node.url, sandbox, "set", value)
        await eventually(partial(status_says, text), 30, f"the count says {text!r}")
    watching.signal("TERM")
    assert await watching.ended() == 0


@pytest_twisted.ensureDeferred
async def test_watch_runs_a_command_and_the_latest_state_wins(sandbox: Sandbox) -> None:
    seen, go = sandbox.directory / "seen", sandbox.directory / "go"
    os.mkfifo(go)
    program = f"echo begin $ONEVALUE_GENERATION $(cat) >> {seen}; read a < {go}; echo end >> {seen}; [ $a = good ]"
    more, over = threading.Event(), threading.Event()

    def script(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(STREAM_HEAD + event(1, 10))
        more.wait(COMMAND_TIME_MAX_S)
        connection.sendall(event(2, 20) + event(3, 30) + event(4, {"a": 40}))
        over.wait(COMMAND_TIME_MAX_S)

    async def saw(text: str) -> bool:
        return seen.exists() and seen.read_text() == text

    with scripted_node(script) as node:
        watching = Command(node.url, sandbox.directory, "watch", "--exec", "sh", "-c", program)
        await eventually(lambda: saw("begin 1 10\n"), 10, "the first run has begun")
        more.set()
        await pause(0.3)  # others would begin now, if they did not wait
        assert await saw("begin 1 10\n")
        go.write_text("bad\n")
        last = 'begin 1 10\nend\nbegin 4 {"a": 40}\n'
        await eventually(lambda: saw(last), 5, "the latest state runs, though reports get no response")
        watching.signal("TERM")
        assert await watching.ended() == 0
        assert "failed with status 1" in watching.errors
        assert await saw(last)
        assert "Traceback" not in watching.errors
        over.set()


@pytest_twisted.ensureDeferred
async def test_watch_exits_if_no_node_or_no_command_is_available(sandbox: Sandbox) -> None:
    with scripted_node(
        lambda connection, _: connection.sendall(raw_response(401, {"detail": "a token is wanted"}))
    ) as node:
        for arguments in [[], ["--exec", "cat"]]:
            status, _, err = await run(node.url, sandbox, "watch", *arguments)
            assert (status, "a token is wanted" in err, "Traceback" in err) == (1, True, False)
    assert (await run(NOBODY, sandbox, "watch", "--exec", "/nonexistent"))[0] == 2


@pytest.mark.parametrize("signal_name", ["TERM", "HUP"])
@pytest_twisted.ensureDeferred
async def test_watch_terminates_the_whole_process_group_of_a_run(sandbox: Sandbox, signal_name: str) -> None:
    seen = sandbox.directory / "seen"
    child = f"trap 'echo terminated >> {seen}; exit' TERM; echo begin >> {seen}; while :; do sleep 0.1; done"
    over = threading.Event()

    def script(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(STREAM_HEAD + event(1, 10))
        over.wait(COMMAND_TIME_MAX_S)

    async def begun() -> bool:
        return seen.exists()

    with scripted_node(script) as node:
        parent = 'sh -c "$0" & wait'
        watching = Command(node.url, sandbox.directory, "watch", "--exec", "sh", "-c", parent, child)
        await eventually(begun, 10, "the run has begun")
        watching.signal(signal_name)
        assert await watching.ended() == 0
        assert seen.read_text() == "begin\nterminated\n"
        over.set()


@pytest_twisted.ensureDeferred
async def test_the_sandbox_ends_a_watch_and_its_run_that_a_test_leaves(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    watching = Command(node.url, sandbox.directory, "watch", "--exec", "sh", "-c", "echo $$; exec sleep 600")

    async def has_begun() -> bool:
        return bool(watching.lines)

    await eventually(has_begun, 30, "the run has begun")
    await sandbox.close()
    assert not watching.running
    with pytest.raises(ProcessLookupError):
        os.kill(int(watching.lines[0]), 0)


SLOW_DISK = """
import os, time
import onevalue.node.value_file as value_file

value_file.NOTIFY_DELAY_MAX_S = 60.0
fsync = os.fsync

def slow(descriptor):
    time.sleep(0.1)
    fsync(descriptor)

os.fsync = slow
"""
"""Imported at the start of a node to slow down its value file, but not its journal."""


@pytest_twisted.ensureDeferred
async def test_a_program_finds_the_value_in_the_file_and_the_directory(sandbox: Sandbox) -> None:
    """The program runs only after both are written, also for the first change after a start."""
    (sandbox.directory / "sitecustomize.py").write_text(SLOW_DISK)
    environ = {"PYTHONPATH": f"{sandbox.directory}:{ROOT}"}
    files = ["--value-file", str(sandbox.directory / "value"), "--value-dir", str(sandbox.directory / "members")]
    node = sandbox.node("n", options=files, environ=environ)
    program = 'read heard; echo "$heard $(cat value) $(cat members/release)" >> seen'
    watching = Command(node.url, sandbox.directory, "watch", "--exec", "sh", "-c", program)
    await node.start()
    seen, expected = sandbox.directory / "seen", "42 42 \n"

    async def has_run() -> bool:
        return seen.exists() and seen.read_text().count("\n") == expected.count("\n")

    for release in range(1, 6):
        await eventually(has_run, 40, "the program has run")  # the command may have tried in vain before, and pause
        assert (await node.call("PUT", "/v1/value", json={"release": release})).status == 200
        expected += f'{{"release": {release}}} {{"release":{release}}} {release}\n'
    await eventually(has_run, 20, "the program has run")
    assert seen.read_text() == expected
    watching.signal("TERM")
    assert await watching.ended() == 0


@pytest_twisted.ensureDeferred
async def test_a_program_waits_for_the_file_of_its_node_unless_that_is_frozen(sandbox: Sandbox) -> None:
    """Its standby stream has each change first."""
    (sandbox.directory / "sitecustomize.py").write_text(SLOW_DISK)
    other = await sandbox.node("other").start()
    options = ["--value-file", str(sandbox.directory / "value")]
    own = sandbox.node("own", join=[other], options=options, environ={"PYTHONPATH": f"{sandbox.directory}:{ROOT}"})
    await other.set(1)
    await own.start()
    await own.holds(1)
    program = 'read heard; echo "$heard $(cat value)"'
    watching = Command(f"{own.url},{other.url}", sandbox.directory, "watch", "--exec", "sh", "-c", program)

    async def has_standby() -> bool:
        return "\nonevalue_http_watchers 1" in (await other.call("GET", "/metrics")).text

    await eventually(has_standby, 20, "the standby is open")
    for value in (2, 3):
        await other.set(value)
        await eventually(partial(has_lines, watching, value), 20, "the program has run")
    own.process.signal("STOP")
    await other.set(4)
    await eventually(partial(has_lines, watching, 4), 20, "the program has run")
    assert watching.lines == ["1 1", "2 2", "3 3", "4 3"]
    assert "timed out" not in watching.errors
