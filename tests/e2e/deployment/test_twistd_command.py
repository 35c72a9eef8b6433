"""The help, errors and log of `twistd onevalue`."""

import os
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.nodes import TWISTD
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox, free_address, run_twistd
from tests.support.waiting import eventually


@pytest_twisted.ensureDeferred
async def test_help_explains_each_option(tmp_path: Path) -> None:
    status, output = await run_twistd(tmp_path, "--help")
    assert status == 0
    options = "http bind advertise join name tag initial data-dir no-journal members-to-notify broadcast-interval"
    for option in [*options.split(), "debug-interval", "join-timeout", "token-file", "ca-file", "host-names", "rpc"]:
        assert f"--{option}" in output


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("--initial", "forty-two"),
        ("--initial", "9223372036854775808"),
        ("--bind", "127.0.0.1:99999"),
        ("--advertise", "not a host"),
        ("--join", "host:port"),
        ("--name", "a/b"),
        ("--tag", "novalue"),
        ("--members-to-notify", "-1"),
        ("--broadcast-interval", "0"),
        ("--debug-interval", "often"),
        ("--join-timeout", "nan"),
        ("--http", "gopher:70"),
    ],
)
@pytest_twisted.ensureDeferred
async def test_a_wrong_value_is_a_usage_error(tmp_path: Path, option: str, value: str) -> None:
    status, output = await run_twistd(tmp_path, f"{option}={value}", "--no-journal")
    assert status == 1, output
    assert option in output.splitlines()[-1], output
    assert "Traceback" not in output


@pytest_twisted.ensureDeferred
async def test_options_come_from_the_environment(sandbox: Sandbox) -> None:
    host = free_address()
    environ = {"ADVERTISE_ADDR": host, "ONEVALUE_INITIAL": "77", "ONEVALUE_NO_JOURNAL": "1", "ONEVALUE_NAME": "env"}
    node = sandbox.node("env", host=host)
    node.command = lambda: [TWISTD, "--nodaemon", "--pidfile=", "onevalue"]
    node.environ = environ
    await node.start()
    assert await node.get() == "77"
    assert list(await node.members()) == ["env"]


@pytest_twisted.ensureDeferred
async def test_a_port_in_use_gives_a_one_line_error(sandbox: Sandbox, tmp_path: Path) -> None:
    node = await sandbox.node("first").start()
    status, output = await run_twistd(tmp_path, "--advertise", node.host, "--name", "second", "--no-journal")
    assert status == 1, output
    (line,) = [line for line in output.splitlines() if "cannot listen" in line]
    assert node.host in line
    assert "Traceback" not in output


@pytest_twisted.ensureDeferred
async def test_a_daemon_exits_if_its_port_is_in_use(sandbox: Sandbox, tmp_path: Path) -> None:
    node = await sandbox.node("first").start()
    command = [TWISTD, "--pidfile=", "onevalue", "--advertise", node.host, "--name", "second", "--no-journal"]
    process = Process("twistd", command, {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}, tmp_path)
    assert await process.ended(20) == 1
    assert f"cannot listen on {node.host}" in process.output
    log = (tmp_path / "twistd.log").read_text()
    (line,) = [line for line in log.splitlines() if "cannot listen" in line]
    assert node.host in line


@pytest_twisted.ensureDeferred
async def test_a_second_process_on_one_data_dir_is_refused(sandbox: Sandbox) -> None:
    node = await sandbox.node("first").start()
    directory = sandbox.directory / "first"
    status, output = await run_twistd(sandbox.directory, "--advertise", free_address(), "--data-dir", str(directory))
    assert status == 1, output
    assert str(directory) in output
    assert "Traceback" not in output
    assert (await node.set(1)).status == 200


@pytest_twisted.ensureDeferred
async def test_a_damaged_journal_stops_the_start(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    await node.set(5)
    await node.kill()
    path = sandbox.directory / "n" / "journal.sqlite"
    path.write_bytes(b"garbage" * 1000)
    status, output = await run_twistd(
        sandbox.directory, "--advertise", node.host, "--name", "n", "--data-dir", str(sandbox.directory / "n")
    )
    assert status == 1, output
    assert str(path) in output
    assert "Traceback" not in output
    assert path.read_bytes() == b"garbage" * 1000


@pytest_twisted.ensureDeferred
async def test_the_log_is_readable_and_names_no_python_objects(sandbox: Sandbox) -> None:
    late = sandbox.node("late")
    node = await sandbox.node("n", options=["--join", late.host, "--initial", "7"]).start()
    await eventually(lambda: seen(node, f"nobody to join at {late.host} yet"), 5, "the failed join is logged")
    await late.start()
    await eventually(lambda: seen(node, f"joined at {late.host}"), 10, "the join is logged")
    await eventually(lambda: seen(node, f"Open http://{node.host}:8080/"), 10, "the log names the page")
    await node.stop()
    first = f"n, reachable at {node.host}:7946, holds 7 at generation 0, stored in {sandbox.directory / 'n'}"
    joined = f"member joined: late at {late.host}"
    for words in [first, "not accepting writes yet", joined]:
        assert words in node.output
    for words in ["object at 0x", "Address(", "b'", "Traceback"]:
        assert words not in node.output


async def seen(node: Node, words: str) -> bool:
    return words in node.output


@pytest_twisted.ensureDeferred
async def test_the_debug_line_shows_members_and_state(sandbox: Sandbox) -> None:
    node = await sandbox.node("n", options=["--debug-interval", "0.2"]).start()
    await node.set(44)

    async def printed() -> bool:
        return "Members: n@" in node.output and "State: Val: 44 Gen: 1" in node.output

    await eventually(printed, 5, "the lines are printed")
