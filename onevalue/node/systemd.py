"""systemd's notification protocol (sd_notify(3)).

`SystemdNotifier` reports readiness, reloads, shutdown and a status line. It pings the watchdog from a reactor timer, so
systemd restarts a node whose reactor has stalled.
"""

import os
import socket
import time
from collections.abc import Callable, Iterator, MutableMapping
from contextlib import contextmanager
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from onevalue.common.monitoring.log_text import shown
from onevalue.common.scheduling.repeating_service import RepeatingService
from onevalue.node.assembly import Parts

READY_TIME_MAX_S = 30.0
"""Time after which a node reports ready even while still syncing, so that systemd does not kill it. Reads work."""

READY_INTERVAL_S = 0.1  # interval between readiness checks
STATUS_INTERVAL_S = 2.0  # interval between checks for a changed status line
VALUE_SHOWN_MAX = 40  # characters of the value in the status line
WATCHDOG_S_MIN = 0.01  # a shorter WATCHDOG_USEC is assumed to be a mistake, and ignored


@dataclass(frozen=True, slots=True)
class NotifySocket:
    """systemd's notification socket.

    Attributes:
        address: a path, or an abstract name that starts with @.
        watchdog_s: the watchdog timeout, or None if there is no watchdog.
    """

    address: str
    watchdog_s: float | None = None

    def send(self, *assignments: str) -> bool:
        """Send the assignments in one datagram, and return whether that worked."""
        address = f"\0{self.address[1:]}" if self.address.startswith("@") else self.address
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)
                sender.sendto("\n".join(assignments).encode("utf-8", "replace"), address)
        except OSError, ValueError:  # no such socket, a full queue, or an invalid address
            return False
        return True


def take_notify_socket(environ: MutableMapping[str, str], pid: int | None = None) -> NotifySocket | None:
    """Return the notification socket from the environment, or None, and remove its variables.

    Removing the variables keeps child processes from notifying on the node's behalf. A watchdog for another process
    (WATCHDOG_PID) is ignored.
    """
    address = environ.pop("NOTIFY_SOCKET", "")
    usec = environ.pop("WATCHDOG_USEC", "")
    watched = environ.pop("WATCHDOG_PID", "")
    if not address.startswith(("/", "@")) or len(address) == 1:
        return None
    mine = watched in {"", str(os.getpid() if pid is None else pid)}
    watchdog_s = int(usec) / 1e6 if mine and usec.isascii() and usec.isdecimal() else 0.0
    return NotifySocket(address, watchdog_s if watchdog_s >= WATCHDOG_S_MIN else None)


class SystemdNotifier(RepeatingService):
    """Reports the node's state to systemd, from startup to shutdown. `monotonic` must be CLOCK_MONOTONIC."""

    name = "systemd notifier"

    def __init__(
        self,
        reactor: IReactorTime,
        manager: NotifySocket,
        parts: Parts,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(reactor, READY_INTERVAL_S)
        self._manager = manager
        self._parts = parts
        self._monotonic = monotonic
        self._watchdog = LoopingCall(self._notify, "WATCHDOG=1")
        self._watchdog.clock = reactor
        self._ready_by = 0.0
        self._is_ready = self._is_stopping = self._is_failing = False
        self._last_status = ""

    def startService(self) -> None:
        """Start pinging the watchdog. Send READY=1 once the node accepts writes, or after READY_TIME_MAX_S."""
        super().startService()
        self._ready_by = self._reactor.seconds() + READY_TIME_MAX_S
        self._is_ready = False
        self._is_stopping = False
        self._interval_s = READY_INTERVAL_S
        if self._manager.watchdog_s is not None:
            self._watchdog.start(self._manager.watchdog_s / 2, now=True)

    def stopping(self) -> None:
        """Report that the node is stopping. Watchdog pings continue until `stopService`."""
        self._is_stopping = True
        self._notify("STOPPING=1", "STATUS=stopping: leaving the cluster")

    def stopService(self) -> None:
        super().stopService()
        if self._watchdog.running:
            self._watchdog.stop()

    @contextmanager
    def reloading(self) -> Iterator[None]:
        if self._is_ready and not self._is_stopping:
            self._notify("RELOADING=1", f"MONOTONIC_USEC={int(self._monotonic() * 1e6)}")
        try:
            yield
        finally:
            if self._is_ready and not self._is_stopping:
                self._notify("READY=1")

    def _tick(self) -> None:
        if self._is_stopping:
            return
        due = self._parts.writer.not_ready is None or self._reactor.seconds() >= self._ready_by
        if not self._is_ready and due:
            status = self._status()
            if self._notify("READY=1", f"STATUS={status}"):  # on failure, the next tick retries
                self._is_ready = True
                self._last_status = status
                self._interval_s = STATUS_INTERVAL_S
        else:
            status = self._status()
            if status != self._last_status and self._notify(f"STATUS={status}"):
                self._last_status = status

    def _status(self) -> str:
        current = self._parts.store.current
        value = shown(current.text[: 4 * VALUE_SHOWN_MAX].decode("utf-8", "replace"))
        value = value if len(value) <= VALUE_SHOWN_MAX else f"{value[: VALUE_SHOWN_MAX - 3]}..."
        health = self._parts.health.health()
        not_ready = self._parts.writer.not_ready
        return "; ".join(
            [
                "ready" if not_ready is None else f"not ready: {not_ready}",
                f"holds {value} at generation {current.generation}",
                f"{health.hosts.up} of {health.hosts.count} hosts up",
                *(shown(problem.text) for problem in health.problems),
            ]
        )

    def _notify(self, *assignments: str) -> bool:
        is_sent = self._manager.send(*assignments)
        if not is_sent and not self._is_failing:
            self._log.error("cannot notify systemd at {address}", address=shown(self._manager.address))
        self._is_failing = not is_sent
        return is_sent
