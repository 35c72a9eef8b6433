"""The root service of a node. tap.py adds its children."""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.application.service import IService, MultiService, Service
from twisted.internet.defer import Deferred, TimeoutError, maybeDeferred  # noqa: A004  # Twisted has its own
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.node.assembly import Parts

STOP_TIME_MAX_S = 1.0
"""The grace period for a service to stop, on top of its own `stop_time_s`. Shutdown then continues without it."""

REMEDIES = {
    errno.EADDRINUSE: (
        "Another program is using it, perhaps a node or a Serf agent (see `ss -lntup`). Stop it, or give this node"
        " another port (`--http 8081`, `--bind 127.0.0.1:7947`)"
    ),
    errno.EADDRNOTAVAIL: "This host does not have this address: correct it, or wait until the network is up",
    errno.EACCES: "A port below 1024 needs root, or systemd socket activation (docs/operations/systemd.md)",
}
"""Advice for a failure to listen, by errno."""


class StartError(SystemExit, Exception):
    """The node cannot start. The process exits with status 1, without a traceback.

    The class also derives from Exception, because a daemonizing `twistd` waits indefinitely for a child that raises a
    plain SystemExit.
    """

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.code = 1


class Node(MultiService):
    """A MultiService that stops its children one at a time, each within a deadline.

    Attributes:
        stop_order: the children to stop first, and functions to call between them. The other children stop after
            these, in the order in which they were added. A child's `stop_time_s` extends its deadline.
    """

    log = Logger()
    parts: Parts

    def __init__(self, clock: IReactorTime) -> None:
        super().__init__()
        self._clock = clock
        self._waiters: list[Deferred[None]] = []
        self.stop_order: list[IService | Callable[[], object]] = []

    def add(self, *children: IService) -> None:
        """Add children. They start in this order."""
        for child in children:
            child.setServiceParent(self)

    def privilegedStartService(self) -> None:
        """Open privileged ports. Raise StartError as `startService` does."""
        with self._reporting_listen_errors():
            super().privilegedStartService()

    def startService(self) -> None:
        """Start all services.

        Raises:
            StartError: a port cannot be opened. One log line says which, and what to do.
        """
        with self._reporting_listen_errors():
            super().startService()

    def stopService(self) -> Deferred[None]:
        """Stop all services, even if some fail or hang. The Deferred fires once they have stopped.

        A second call waits for the same shutdown.
        """
        Service.stopService(self)
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        if len(self._waiters) == 1:
            self._stop_next([*self.stop_order, *(child for child in self if child not in self.stop_order)])
        return waiter

    def _stop_next(self, left: list[Any]) -> None:
        if not left:
            waiters = self._waiters
            self._waiters = []
            for waiter in waiters:
                waiter.callback(None)
            return
        step = left.pop(0)
        stopping: Deferred[Any] = maybeDeferred(getattr(step, "stopService", step))
        stopping.addTimeout(getattr(step, "stop_time_s", 0.0) + STOP_TIME_MAX_S, self._clock)
        stopping.addErrback(self._failed).addCallback(lambda _: self._stop_next(left))

    def _failed(self, failure: Failure) -> None:
        if failure.check(TimeoutError):
            self.log.error(
                "a service did not stop in time, and was abandoned: {reason}", reason=failure.getErrorMessage()
            )
        else:
            self.log.failure("a service did not stop cleanly", failure)

    @contextmanager
    def _reporting_listen_errors(self) -> Iterator[None]:
        # Use the log, because a daemon has no standard error.
        try:
            yield
        except (CannotListenError, OSError) as error:
            why = _listen_error(error)
            self.log.critical("onevalue: {why}", why=why)
            raise StartError(why) from None


def _listen_error(error: CannotListenError | OSError) -> str:
    if isinstance(error, OSError):  # from a non-TCP endpoint
        return f"cannot listen: {error.strerror or error}"
    remedy = REMEDIES.get(getattr(error.socketError, "errno", 0))
    why = f"{error.socketError}. {remedy}" if remedy else f"{error.socketError}"
    if isinstance(error.port, int):
        return f"cannot listen on {error.interface or 'all interfaces'} port {error.port}: {why}"
    return f"cannot listen on {os.fsdecode(error.port)}: {why}"
