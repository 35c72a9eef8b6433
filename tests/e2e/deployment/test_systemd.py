"""A real node under an imitation of systemd (notifications and socket activation), and the unit files."""

import os
import re
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import eventually, pause
from tools.loopback import refusing_port

DEPLOY = Path(__file__).parents[3] / "deploy"
SECURITY_MAX = 1.5
WATCHDOG_S = 1.0
AS_MAIN_PROCESS = ["/bin/sh", "-c", 'WATCHDOG_PID=$$; export WATCHDOG_PID; exec "$@"', "sh"]

LAUNCH = """
import os, socket, sys
host, names, command = sys.argv[1], sys.argv[2].split(":"), sys.argv[3:]
for number, name in enumerate(names, start=3):
    found = socket.create_server((host, 8080 + number - 3))
    moved = os.dup2(found.fileno(), number + 10)
    found.close()
for number in range(3, 3 + len(names)):
    os.dup2(number + 10, number, inheritable=True)
    os.close(number + 10)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS=str(len(names)), LISTEN_FDNAMES=":".join(names))
os.execv(command[0], command)
"""
"""Opens a socket for each name, and hands them over from number 3 on, as systemd does."""


class Systemd:
    """Receives a node's sd_notify messages."""

    def __init__(self, directory: Path) -> None:
        self.address = str(directory / "notify")
        self.notifications: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._socket.bind(self.address)

    def receive(self) -> list[str]:
        while True:
            try:
                self.notifications += self._socket.recv(65536).decode().split("\n")
            except BlockingIOError:
                return self.notifications

    async def until(self, text: str, within_s: float = 15.0) -> None:
        async def check() -> bool:
            assert any(each.startswith(text) for each in self.receive()), self.notifications
            return True

        await eventually(check, within_s, f"systemd receives {text}")

    def forget(self) -> None:
        self.receive()
        self.notifications = []


def watched(sandbox: Sandbox, systemd: Systemd) -> Node:
    environ = {"NOTIFY_SOCKET": systemd.address, "WATCHDOG_USEC": str(int(WATCHDOG_S * 1e6))}
    return sandbox.node("n1", environ=environ, prefix=AS_MAIN_PROCESS)


def activated(sandbox: Sandbox, host: str, names: str, http: str) -> Node:
    launch = [sys.executable, "-c", LAUNCH, host, names]
    return sandbox.node("n1", host=host, prefix=launch, options=["--http", http])


@pytest_twisted.ensureDeferred
async def test_readiness_watchdog_reload_and_stop_are_notified(sandbox: Sandbox) -> None:
    systemd = Systemd(sandbox.directory)
    node = watched(sandbox, systemd)
    await node.start()
    await systemd.until("READY=1")
    await systemd.until("STATUS=ready; holds 42 at generation 0; 1 of 1 hosts up")
    await node.set(7)
    await systemd.until("STATUS=ready; holds 7 at generation 1")
    systemd.forget()
    begun = time.monotonic()

    async def is_fed() -> bool:
        return systemd.receive().count("WATCHDOG=1") >= 6

    await eventually(is_fed, 6 * WATCHDOG_S, "the watchdog is fed")
    assert systemd.notifications.count("WATCHDOG=1") <= 2 * (time.monotonic() - begun) / WATCHDOG_S + 2, (
        "twice in its time"
    )
    assert node.process is not None
    node.process.signal("STOP")
    systemd.forget()
    await pause(2 * WATCHDOG_S)
    assert systemd.receive() == []
    node.process.signal("CONT")
    await systemd.until("WATCHDOG=1")
    systemd.forget()
    node.process.signal("HUP")
    await systemd.until("READY=1")
    notifications = [each for each in systemd.receive() if not each.startswith(("WATCHDOG", "STATUS"))]
    assert notifications[0] == "RELOADING=1"
    assert re.fullmatch(r"MONOTONIC_USEC=[0-9]+", notifications[1])
    assert notifications[2:] == ["READY=1"]
    systemd.forget()
    assert await node.stop() in {0, -15}
    notifications = [each for each in systemd.receive() if each != "WATCHDOG=1"]
    assert notifications == ["STOPPING=1", "STATUS=stopping: leaving the cluster"]


@pytest_twisted.ensureDeferred
async def test_a_node_is_not_ready_during_its_initial_sync(sandbox: Sandbox) -> None:
    systemd = Systemd(sandbox.directory)
    node = watched(sandbox, systemd)
    node.join = [f"127.0.0.1:{refusing_port()}"]
    node.options = ["--join-timeout", "2"]
    node.spawn()
    await systemd.until("READY=1")
    before = systemd.notifications[: systemd.notifications.index("READY=1")]
    learning = "STATUS=not ready: this node is still learning the cluster's document"
    assert [each for each in before if each.startswith(learning)]
    assert await node.is_ready()


@pytest_twisted.ensureDeferred
async def test_http_is_served_on_a_systemd_socket(sandbox: Sandbox) -> None:
    other = await sandbox.node("n2").start()
    node = activated(sandbox, sandbox.node("spare").host, "other:http", "systemd:domain=INET:name=http")
    node.join = [other.host]
    node.spawn()
    await other.sees({"n1": "alive"})
    members = await other.members()
    assert members["n1"]["http"] == f"http://{node.host}:8081"
    await other.set(11)

    async def has_started_up() -> bool:
        return f"Open http://{node.host}:8081/" in node.output  # the last line of a start

    await eventually(has_started_up, 15, "n1 has learnt")
    assert "ready for writes: n2 responded" in node.output
    assert await node.stop() in {0, -15}


@pytest_twisted.ensureDeferred
async def test_a_missing_socket_gives_a_one_line_error(sandbox: Sandbox) -> None:
    host = sandbox.node("spare").host
    for names, http, words in [
        ("gossip", "systemd:domain=INET:name=http", "its .socket unit must be running"),
        ("http", "systemd:domain=INET6:name=http", "use domain=INET"),
        ("http:http", "systemd:domain=INET:name=http", "2 sockets"),
    ]:
        process = activated(sandbox, host, names, http).spawn()
        assert await process.ended() == 1
        [line] = [line for line in process.output.splitlines() if "--http: '" in line]
        assert words in line


def analyze(*arguments: str) -> subprocess.CompletedProcess[str]:
    program = shutil.which("systemd-analyze")
    if program is None:
        (pytest.fail if os.environ.get("CI") else pytest.skip)("no systemd-analyze: install Debian's package systemd")
    return subprocess.run([program, *arguments], capture_output=True, text=True, check=False)


def test_the_unit_passes_the_security_analysis() -> None:
    shown = analyze("security", "--offline=true", "--no-pager", str(DEPLOY / "onevalue.service")).stdout
    found = re.search(r"Overall exposure level for onevalue.service: ([0-9.]+)", shown)
    assert found is not None, shown
    assert float(found[1]) <= SECURITY_MAX, shown


def test_the_service_is_restarted_indefinitely() -> None:
    """A failed start takes a second, so the default limit of five starts in ten seconds would be reached."""
    assert "\nStartLimitIntervalSec=0\n" in (DEPLOY / "onevalue.service").read_text().partition("[Service]")[0]


def test_the_service_starts_without_a_key_and_tokens() -> None:
    """A service does not start if a credential has neither a file nor a fallback."""
    unit = (DEPLOY / "onevalue.service").read_text()
    files = re.findall(r"^LoadCredential=(.+?):/etc/", unit, re.MULTILINE)
    assert files == ["onevalue.key", "onevalue.tokens"]
    assert re.findall(r"^SetCredential=(.+):none$", unit, re.MULTILINE) == files


def test_systemd_accepts_every_line_of_the_units() -> None:
    shown = analyze("verify", str(DEPLOY / "onevalue.service"), str(DEPLOY / "onevalue.socket")).stderr
    ours = [line for line in shown.splitlines() if "onevalue" in line and "/opt/onevalue/bin/onevalue" not in line]
    assert ours == []
