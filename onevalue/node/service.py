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
"""Time that a part may take to stop beyond its own budget. Then the next part stops all the same."""

REMEDIES = {
    errno.EADDRINUSE: (
        "Another program has it, a node or a Serf agent perhaps (`ss -lntup` tells): end that one, or give this node"
        " another port (`--http 8081`, `--bind 127.0.0.1:7947`)"
    ),
    errno.EADDRNOTAVAIL: "This host does not have this address: correct it, or wait until the network is up",
    errno.EACCES: "A port below 1024 wants root, or a socket of systemd (docs/systemd.md)",
}
"""What to do when the system refuses to listen, by its error number."""


class StartError(SystemExit, Exception):
    """The node cannot start. The process ends with status 1, without a traceback.

    This is an Exception, too: as a daemon, `twistd` would wait without end for a child that raises SystemExit alone.
    """

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.code = 1


class Node(MultiService):
    """A MultiService that stops its children one at a time, each within a deadline.

    Attributes:
        stop_order: the children to stop first, and functions to call between them. The other children stop after
            these, in the order in which they were added. A child's `stop_time_s` extends its deadline.
        parts: the store, the writer and the other components.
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
        """Open ports that only root may open. Raise StartError as startService does."""
        with self._one_clear_line():
            super().privilegedStartService()

    def startService(self) -> None:
        """Start all parts.

        Raises:
            StartError: a port cannot be opened. One line of the log says which, and what to do.
        """
        with self._one_clear_line():
            super().startService()

    def stopService(self) -> Deferred[None]:
        """Stop all parts; the Deferred fires at the end. A part that fails or hangs does not stop the others.

        A second call waits for the same end.
        """
        Service.stopService(self)
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        if len(self._waiters) == 1:
            self._stop_next([*self.stop_order, *(child for child in self if child not in self.stop_order)])
        return waiter

    def _stop_next(self, left: list[Any]) -> None:
        if not left:
            waiters, self._waiters = self._waiters, []
            for waiter in waiters:
                waiter.callback(None)
            return
        step = left.pop(0)
        stopping: Deferred[Any] = maybeDeferred(getattr(step, "stopService", step))
        stopping.addTimeout(getattr(step, "stop_time_s", 0.0) + STOP_TIME_MAX_S, self._clock)
        stopping.addErrback(self._failed).addCallback(lambda _: self._stop_next(left))

    def _failed(self, failure: Failure) -> None:
        if failure.check(TimeoutError):
            self.log.error("a part did not stop in time, and is left: {reason}", reason=failure.getErrorMessage())
        else:
            self.log.failure("a part did not stop cleanly", failure)

    @contextmanager
    def _one_clear_line(self) -> Iterator[None]:
        # To the log, because a daemon has no standard error.
        try:
            yield
        except (CannotListenError, OSError) as error:
            why = _why_not(error)
            self.log.critical("onevalue: {why}", why=why)
            raise StartError(why) from None


def _why_not(error: CannotListenError | OSError) -> str:
    """Return one line that says why the node cannot start, and what to do."""
    if isinstance(error, OSError):  # of an endpoint that is no TCP port
        return f"cannot listen: {error.strerror or error}"
    remedy = REMEDIES.get(getattr(error.socketError, "errno", 0))
    why = f"{error.socketError}. {remedy}" if remedy else f"{error.socketError}"
    if isinstance(error.port, int):
        return f"cannot listen on {error.interface or 'all interfaces'} port {error.port}: {why}"
    return f"cannot listen on {os.fsdecode(error.port)}: {why}"
