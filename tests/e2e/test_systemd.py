"""A real node under what behaves as systemd does: it hears datagrams, and hands over sockets. And the units."""

import os
import re
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.harness import Node, Sandbox
from tests.support.waiting import ensure_deferred, eventually, pause
from tools.loopback import refusing_port

DEPLOY = Path(__file__).parents[2] / "deploy"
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
    """Hears what a node tells its manager."""

    def __init__(self, folder: Path) -> None:
        self.address = str(folder / "notify")
        self.notifications: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._socket.bind(self.address)

    def hear(self) -> list[str]:
        """All assignments until now, in order."""
        while True:
            try:
                self.notifications += self._socket.recv(65536).decode().split("\n")
            except BlockingIOError:
                return self.notifications

    async def until(self, text: str, within_s: float = 15.0) -> None:
        """Wait for an assignment that begins so."""

        async def check() -> bool:
            assert any(each.startswith(text) for each in self.hear()), self.notifications
            return True

        await eventually(check, within_s, f"systemd receives {text}")

    def forget(self) -> None:
        """Forget earlier messages."""
        self.hear()
        self.notifications = []


def watched(sandbox: Sandbox, systemd: Systemd) -> Node:
    """Return a node that knows its manager, and a watchdog."""
    environ = {"NOTIFY_SOCKET": systemd.address, "WATCHDOG_USEC": str(int(WATCHDOG_S * 1e6))}
    return sandbox.node("n1", environ=environ, prefix=AS_MAIN_PROCESS)


def activated(sandbox: Sandbox, host: str, names: str, http: str) -> Node:
    """Start a node with open sockets of these names, which serves HTTP on one of them."""
    launch = [sys.executable, "-c", LAUNCH, host, names]
    return sandbox.node("n1", host=host, prefix=launch, options=["--http", http])


@ensure_deferred
async def test_a_life_under_systemd(sandbox: Sandbox) -> None:
    """Ready, status, a watchdog that is fed while the reactor turns and not while it stands, reload, stopping."""
    systemd = Systemd(sandbox.folder)
    node = watched(sandbox, systemd)
    await node.start()
    await systemd.until("READY=1")
    await systemd.until("STATUS=ready; holds 42 at generation 0; 1 of 1 hosts up")
    await node.set(7)
    await systemd.until("STATUS=ready; holds 7 at generation 1")
    systemd.forget()
    begun = time.monotonic()

    async def is_fed() -> bool:
        return systemd.hear().count("WATCHDOG=1") >= 6

    await eventually(is_fed, 6 * WATCHDOG_S, "the watchdog is fed")
    assert systemd.notifications.count("WATCHDOG=1") <= 2 * (time.monotonic() - begun) / WATCHDOG_S + 2, (
        "twice in its time"
    )
    assert node.process is not None
    node.process.signal("STOP")
    systemd.forget()
    await pause(2 * WATCHDOG_S)
    assert systemd.hear() == []
    node.process.signal("CONT")
    await systemd.until("WATCHDOG=1")
    systemd.forget()
    node.process.signal("HUP")
    await systemd.until("READY=1")
    notifications = [each for each in systemd.hear() if not each.startswith(("WATCHDOG", "STATUS"))]
    assert notifications[0] == "RELOADING=1"
    assert re.fullmatch(r"MONOTONIC_USEC=[0-9]+", notifications[1])
    assert notifications[2:] == ["READY=1"]
    systemd.forget()
    assert await node.stop() in {0, -15}
    notifications = [each for each in systemd.hear() if each != "WATCHDOG=1"]
    assert notifications == ["STOPPING=1", "STATUS=stopping: leaving the cluster"]


@ensure_deferred
async def test_a_node_that_learns_is_not_ready_yet(sandbox: Sandbox) -> None:
    """Its status says so, and it is ready when its join timeout is over."""
    systemd = Systemd(sandbox.folder)
    node = watched(sandbox, systemd)
    node.join = [f"127.0.0.1:{refusing_port()}"]
    node.options = ["--join-timeout", "2"]
    node.spawn()
    await systemd.until("READY=1")
    before = systemd.notifications[: systemd.notifications.index("READY=1")]
    learning = "STATUS=not ready: this node is still learning the cluster's value"
    assert [each for each in before if each.startswith(learning)]
    assert await node.is_ready()


@ensure_deferred
async def test_a_socket_of_systemd_serves_http(sandbox: Sandbox) -> None:
    """Others are told where it is, and reach it; who looks is told what is open; it is left when the node stops."""
    other = await sandbox.node("n2").start()
    node = activated(sandbox, sandbox.node("spare").host, "other:http", "systemd:domain=INET:name=http")
    node.join = [other.host]
    node.spawn()
    await other.sees({"n1": "alive"})
    members = await other.members()
    assert members["n1"]["http"] == f"http://{node.host}:8081"
    await other.set(11)

    async def has_come() -> bool:
        return f"Open http://{node.host}:8081/" in node.output  # the last line of a start

    await eventually(has_come, 15, "n1 has learnt")
    assert "ready for writes: n2 responded" in node.output
    assert await node.stop() in {0, -15}


@ensure_deferred
async def test_a_socket_that_is_not_there_is_one_clear_line(sandbox: Sandbox) -> None:
    """One of another name, of another kind, or one of two: the node ends at once, with status 1."""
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
    """Return what systemd-analyze says. Skip where it is missing; in CI fail."""
    program = shutil.which("systemd-analyze")
    if program is None:
        (pytest.fail if os.environ.get("CI") else pytest.skip)("no systemd-analyze: install Debian's package systemd")
    return subprocess.run([program, *arguments], capture_output=True, text=True, check=False)


def test_the_unit_leaves_little_to_the_service() -> None:
    """`systemd-analyze security` is content."""
    shown = analyze("security", "--offline=true", "--no-pager", str(DEPLOY / "onevalue.service")).stdout
    found = re.search(r"Overall exposure level for onevalue.service: ([0-9.]+)", shown)
    assert found is not None, shown
    assert float(found[1]) <= SECURITY_MAX, shown


def test_the_service_is_tried_for_ever() -> None:
    """A start that fails takes a second: systemd's own limit of five in ten seconds would end it for good."""
    assert "\nStartLimitIntervalSec=0\n" in (DEPLOY / "onevalue.service").read_text().partition("[Service]")[0]


def test_the_service_starts_without_a_key_and_tokens() -> None:
    """Where a file is missing, something must stand in for it: without, systemd does not start the service."""
    unit = (DEPLOY / "onevalue.service").read_text()
    files = re.findall(r"^LoadCredential=(.+?):/etc/", unit, re.MULTILINE)
    assert files == ["onevalue.key", "onevalue.tokens"]
    assert re.findall(r"^SetCredential=(.+):none$", unit, re.MULTILINE) == files


def test_the_units_are_understood() -> None:
    """Every line of them; only what they start need not be here."""
    shown = analyze("verify", str(DEPLOY / "onevalue.service"), str(DEPLOY / "onevalue.socket")).stderr
    ours = [line for line in shown.splitlines() if "onevalue" in line and "/opt/onevalue/bin/onevalue" not in line]
    assert ours == []
