"""What systemd and a node say to each other.

`SystemdNotifier` tells systemd that the node is ready, reloading or stopping, and how it is (sd_notify(3)). It feeds
the watchdog by a timer of the reactor, so systemd restarts a node whose reactor stands still.
"""

import os
import socket
import time
from collections.abc import Callable, Iterator, MutableMapping
from contextlib import contextmanager
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from onevalue.common.logs import shown
from onevalue.common.services import RepeatingService
from onevalue.node.assembly import Parts

READY_TIME_MAX_S = 30.0
"""Time after which a node that still learns is called ready. It serves reads, and systemd would kill it otherwise."""

READY_LOOK_S = 0.1
"""Time between two looks whether the node is ready."""

STATUS_LOOK_S = 2.0
"""Time between two looks at the status line. The line is sent if it has changed."""

VALUE_SHOWN_MAX = 40
"""Characters of the value in the status line."""

WATCHDOG_S_MIN = 0.01
"""A shorter WATCHDOG_USEC is a mistake, and counts as none."""


@dataclass(frozen=True, slots=True)
class NotifySocket:
    """The systemd that started this process.

    Attributes:
        address: of its datagram socket: a path, or an abstract name that begins with @.
        watchdog_s: systemd restarts the node if it hears nothing for this time; None: there is no watchdog.
    """

    address: str
    watchdog_s: float | None = None

    def tell(self, *assignments: str) -> bool:
        """Send these in one datagram; return False if that fails."""
        address = f"\0{self.address[1:]}" if self.address.startswith("@") else self.address
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)
                sender.sendto("\n".join(assignments).encode("utf-8", "replace"), address)
        except (OSError, ValueError):  # no socket there, a full queue, or no address
            return False
        return True


def take_manager(environ: MutableMapping[str, str], pid: int | None = None) -> NotifySocket | None:
    """Return the systemd that the environment names, and remove it there; None if there is none.

    Programs that this process starts cannot speak for the node then. A watchdog of another process (WATCHDOG_PID) does
    not count.
    """
    address = environ.pop("NOTIFY_SOCKET", "")
    usec, watched = environ.pop("WATCHDOG_USEC", ""), environ.pop("WATCHDOG_PID", "")
    if not address.startswith(("/", "@")) or len(address) == 1:
        return None
    mine = watched in {"", str(os.getpid() if pid is None else pid)}
    watchdog_s = int(usec) / 1e6 if mine and usec.isascii() and usec.isdecimal() else 0.0
    return NotifySocket(address, watchdog_s if watchdog_s >= WATCHDOG_S_MIN else None)


class SystemdNotifier(RepeatingService):
    """Tell systemd how the node is, from its start to its stop.

    Args:
        reactor: feeds the watchdog.
        manager: the systemd that started this process.
        parts: of the node, which know how the node is.
        monotonic: seconds of CLOCK_MONOTONIC.
    """

    name = "status for systemd"

    def __init__(
        self,
        reactor: IReactorTime,
        manager: NotifySocket,
        parts: Parts,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(reactor, READY_LOOK_S)
        self._manager = manager
        self._parts = parts
        self._monotonic = monotonic
        self._feeding = LoopingCall(self._tell, "WATCHDOG=1")
        self._feeding.clock = reactor
        self._ready_by = 0.0
        self._is_ready = self._is_stopping = self._is_deaf = False
        self._status_told = ""

    def startService(self) -> None:
        """Begin to feed the watchdog. Send READY=1 when the node takes writes, or after READY_TIME_MAX_S."""
        super().startService()
        self._ready_by = self._reactor.seconds() + READY_TIME_MAX_S
        self._is_ready, self._is_stopping, self._interval_s = False, False, READY_LOOK_S
        if self._manager.watchdog_s is not None:
            self._feeding.start(self._manager.watchdog_s / 2, now=True)

    def stopping(self) -> None:
        """Say that the node stops. The watchdog is fed until `stopService`."""
        self._is_stopping = True
        self._tell("STOPPING=1", "STATUS=stopping: this node leaves its cluster")

    def stopService(self) -> None:
        """Send nothing more."""
        super().stopService()
        if self._feeding.running:
            self._feeding.stop()

    @contextmanager
    def reloading(self) -> Iterator[None]:
        """Say that the node reads its files again, and when that is over."""
        if self._is_ready and not self._is_stopping:
            self._tell("RELOADING=1", f"MONOTONIC_USEC={int(self._monotonic() * 1e6)}")
        try:
            yield
        finally:
            if self._is_ready and not self._is_stopping:
                self._tell("READY=1")

    def _tick(self) -> None:
        """Send what has changed."""
        if self._is_stopping:
            return
        due = self._parts.writer.not_ready is None or self._reactor.seconds() >= self._ready_by
        if not self._is_ready and due:
            status = self._status()
            if self._tell("READY=1", f"STATUS={status}"):  # a datagram that could not be sent is sent again
                self._is_ready, self._status_told, self._interval_s = True, status, STATUS_LOOK_S
        elif (status := self._status()) != self._status_told and self._tell(f"STATUS={status}"):
            self._status_told = status

    def _status(self) -> str:
        """Return how the node is, in one line, for `systemctl status`."""
        current = self._parts.store.current
        value = shown(current.text[: 4 * VALUE_SHOWN_MAX].decode("utf-8", "replace"))
        value = value if len(value) <= VALUE_SHOWN_MAX else f"{value[: VALUE_SHOWN_MAX - 3]}..."
        health, not_ready = self._parts.health.health(), self._parts.writer.not_ready
        return "; ".join(
            [
                "ready" if not_ready is None else f"not ready: {not_ready}",
                f"holds {value} at generation {current.generation}",
                f"{health.hosts.up} of {health.hosts.count} hosts up",
                *(shown(problem.text) for problem in health.problems),
            ]
        )

    def _tell(self, *assignments: str) -> bool:
        told = self._manager.tell(*assignments)
        if not told and not self._is_deaf:
            self._log.error("systemd does not take messages at {address}", address=shown(self._manager.address))
        self._is_deaf = not told
        return told
