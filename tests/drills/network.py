"""Separate hosts on this machine: network namespaces attached to a switch that can be partitioned.

Each namespace is held only by a file descriptor of this process, so it disappears however the process ends. The
machine's own network is never touched. Linux only; needs root and the command ip (iproute2).
"""

import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from threading import Thread

from tests.drills.waiting import DrillError
from tests.lab.http_client import Place

SBIN = "/usr/sbin:/sbin"
_OWN = "/proc/thread-self/ns/net"
_CLONE_NEWNET = 0x40000000
_LIBC = ctypes.CDLL(None, use_errno=True)


def ip_command() -> str | None:
    return shutil.which("ip", path=f"{os.environ.get('PATH', '')}:{SBIN}")


def why_not() -> str | None:
    if os.geteuid() != 0:
        return "network namespaces need root"
    if not ip_command():
        return "the command ip is missing (package iproute2)"
    try:
        network = Network()
        network.host()
        network.close()
    except DrillError as error:
        return f"cannot create a network here, even as root: {error}"
    return None


class Namespace:
    """A network namespace that contains only a loopback device, which is down."""

    def __init__(self) -> None:
        self._file = -1
        making = Thread(target=self._make)  # only the thread that makes it enters it, and ends
        making.start()
        making.join()
        if self._file < 0:
            raise DrillError("cannot create a network namespace")

    def _make(self) -> None:
        if _LIBC.unshare(_CLONE_NEWNET) == 0:
            self._file = os.open(_OWN, os.O_RDONLY | os.O_CLOEXEC)

    def inside(self) -> AbstractContextManager[None]:
        """Create this thread's sockets and processes in this namespace."""
        return inside(f"/proc/self/fd/{self._file}")

    def ip(self, arguments: str) -> None:
        """Run the command `ip`. Raise DrillError with its error message if it fails."""
        with self.inside():
            run([ip_command() or "ip", *arguments.split()])

    @property
    def path(self) -> str:
        return f"/proc/{os.getpid()}/fd/{self._file}"

    def close(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1


class Network:
    """Hosts 10.77.0.1, 10.77.0.2, ... on a private switch that can be partitioned."""

    def __init__(self) -> None:
        self._switch = Namespace()
        self._hosts: list[Namespace] = []
        for half in ("left", "right"):
            self._switch.ip(f"link add {half} type bridge")
            self._switch.ip(f"link set {half} up")

    def host(self) -> tuple[str, Place]:
        host, number = Namespace(), len(self._hosts) + 1
        self._hosts.append(host)
        address = f"10.77.0.{number}"
        self._switch.ip(f"link add port{number} type veth peer name eth0 netns {host.path}")
        self._switch.ip(f"link set port{number} master left")
        self._switch.ip(f"link set port{number} up")
        host.ip(f"address add {address}/24 dev eth0")
        host.ip("link set lo up")
        host.ip("link set eth0 up")
        return address, partial(Namespace.inside, host)

    def cut(self, addresses: Sequence[str]) -> None:
        """Partition these hosts from the others, dropping packets silently."""
        self._plug(addresses, "right")

    def heal(self, addresses: Sequence[str]) -> None:
        self._plug(addresses, "left")

    def close(self) -> None:
        for namespace in (*self._hosts, self._switch):
            namespace.close()

    def _plug(self, addresses: Sequence[str], half: str) -> None:
        for address in addresses:
            self._switch.ip(f"link set port{address.rpartition('.')[2]} master {half}")


def run(command: Sequence[str], *, admitted: Sequence[int] = (0,)) -> None:
    """Run the command. Raise DrillError if it ends with another status."""
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode not in admitted:
        violation = (done.stderr.strip() or done.stdout.strip() or f"exit status {done.returncode}").splitlines()[0]
        raise DrillError(f"{Path(command[0]).name}: {violation}")


@contextmanager
def inside(namespace: str) -> Iterator[None]:
    """Move this thread into the network namespace at this path for the duration of the block."""
    home = os.open(_OWN, os.O_RDONLY | os.O_CLOEXEC)
    try:
        enter(namespace)
        try:
            yield
        finally:
            _enter(home)
    finally:
        os.close(home)


def enter(namespace: str) -> None:
    """Move this thread into the network namespace at this path."""
    file = os.open(namespace, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _enter(file)
    finally:
        os.close(file)


def _enter(file: int) -> None:
    if _LIBC.setns(file, _CLONE_NEWNET) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
